package peer

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/cluster/certs"
	"dynamo/node/model/wire"
	"dynamo/tests/memnet"
	"dynamo/tests/testcerts"
)

// A rotation in three steps replaces the connections, and fails no request.
func TestRotationFailsNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &tcpFabric{pipes: new(memnet.Network)}
		slow := func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
			time.Sleep(1200 * time.Millisecond)
			return echo(ctx, from, m)
		}
		n1, n2 := f.listen(t, f.options(nodeSpec{id: "n1", handler: echo})), f.listen(t, f.options(nodeSpec{id: "n2", handler: slow}))
		var calls sync.WaitGroup
		for _, step := range [][]string{{"open sesame"}, {"open sesame", "new"}, {"new", "open sesame"}, {"new"}} {
			for _, n := range []*TCP{n2, n1} {
				n.SetSecrets(step[0], step[1:]...)
				for range 30 {
					calls.Go(func() {
						if _, err := n1.Call(t.Context(), "n2", read("k")); err != nil {
							t.Errorf("secrets %q: %v", step, err)
						}
					})
					time.Sleep(100 * time.Millisecond)
				}
			}
		}
		calls.Wait()
		time.Sleep(2 * rekeyInterval)
		if open := n1.counters.connsOut.Load(); open != 1 {
			t.Errorf("%d connections are open, want 1", open)
		}
	})
}

func TestRemovedCredentialsCloseConnections(t *testing.T) {
	for _, removed := range []string{"secret", "CA"} {
		for _, caller := range []string{"n1", "n2"} {
			t.Run(removed+"/from "+caller, func(t *testing.T) {
				t.Parallel()
				f, ca := &tcpFabric{}, testcerts.New(t, time.Now)
				o1, o2 := f.options(nodeSpec{id: "n1", handler: echo}), f.options(nodeSpec{id: "n2", handler: echo})
				files := testcerts.New(t, time.Now).Issue("n1")
				install := func(from *testcerts.CA) {
					issued := from.Issue("n1")
					for to, from := range map[string]string{files.CA: issued.CA, files.Cert: issued.Cert, files.Key: issued.Key} {
						b, err := os.ReadFile(from)
						if err = errors.Join(err, os.WriteFile(to, b, 0o600)); err != nil {
							t.Fatal(err)
						}
					}
				}
				install(ca)
				var err error
				if o1.TLS, err = certs.Load(files); err != nil {
					t.Fatal(err)
				}
				o2.TLS = ca.Source("n2")
				n1, n2 := f.listen(t, o1), f.listen(t, o2)
				from, to := n1, "n2"
				if caller == "n2" {
					from, to = n2, "n1"
				}
				if _, err := from.Call(t.Context(), to, read("k")); err != nil {
					t.Fatal(err)
				}

				if removed == "secret" {
					n1.SetSecrets("new")
				} else {
					install(testcerts.New(t, time.Now))
					if _, err := o1.TLS.Reload(); err != nil {
						t.Fatal(err)
					}
				}
				eventually(t, "the connection is closed", func() bool { return from.counters.connsOut.Load() == 0 })
				if _, err := from.Call(t.Context(), to, read("k")); err == nil {
					t.Error("a request has succeeded with removed credentials")
				}
			})
		}
	}
}

func TestDialLastIP(t *testing.T) {
	for _, fault := range []string{"no record", "no answer", "another node"} {
		t.Run(fault, func(t *testing.T) {
			f := &tcpFabric{}
			n2, n3 := f.listen(t, f.options(nodeSpec{id: "n2", handler: echo})), f.listen(t, f.options(nodeSpec{id: "n3", handler: echo}))
			_, port, _ := net.SplitHostPort(n2.Addr().String())
			var seen sync.Map
			o := f.options(nodeSpec{id: "n1", handler: echo})
			o.Address = func(string) (string, bool) { return "n2.invalid:" + port, true }
			o.OnConnected = func(node, ip string) { seen.Store(node, ip) }
			o.LastIP = func(node string) string {
				ip, _ := seen.LoadOrStore(node, "")
				return ip.(string)
			}
			o.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
				switch {
				case address == n2.Addr().String():
					return f.dial(address)
				case fault == "another node":
					return f.dial(n3.Addr().String())
				case fault == "no answer":
					return nil, context.DeadlineExceeded
				}
				return nil, &net.DNSError{Err: "no such host", IsNotFound: true}
			}
			o.Greet = func(Hello, Hello, bool) Greeting {
				return Greeting{Admit: func([]byte) (context.Context, error) { return t.Context(), nil }}
			}
			n1 := f.listen(t, o)
			if _, err := n1.Call(t.Context(), "n2", read("k")); err == nil {
				t.Fatal("n2 was reached before it had connected")
			}
			if _, err := n2.Call(t.Context(), "n1", read("k")); err != nil {
				t.Fatal(err)
			}
			if _, err := n1.Call(t.Context(), "n2", read("k")); err != nil {
				t.Error(err)
			}
		})
	}
}
