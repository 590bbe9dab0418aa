package peer

import (
	"bytes"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/testcerts"
)

func TestTLSModes(t *testing.T) {
	ca := testcerts.New(t, time.Now)
	for _, tc := range []struct {
		caller, called string
		certified      bool
	}{
		{"require", "require", true},
		{"require", "accept", true},
		{"accept", "require", true},
		{"accept", "accept", true},
		{"accept", "off", false},
		{"off", "accept", false},
	} {
		t.Run(tc.caller+" to "+tc.called, func(t *testing.T) {
			f := &tcpFabric{}
			listen := func(id, mode string) *TCP {
				o := f.options(nodeSpec{id: id, handler: echo})
				if mode != "off" {
					o.TLS, o.AllowPlaintext = ca.Source(id), mode == "accept"
				}
				return f.listen(t, o)
			}
			n1 := listen("n1", tc.caller)
			listen("n2", tc.called)
			if _, err := n1.Call(t.Context(), "n2", read("k")); err != nil {
				t.Fatal(err)
			}
			c, err := n1.link(linkKey{node: "n2"}).connect(t.Context())
			assert.OK(t, err)
			peer := c.nc.stream.(*tls.Conn).ConnectionState().PeerCertificates[0]
			if certified := peer.Subject.CommonName == "n2"; certified != tc.certified {
				t.Errorf("uses the certificate of n2 = %t, want %t", certified, tc.certified)
			}
		})
	}
}

// Each case misconfigures n2. Both nodes must log the cause, whichever of them dials.
func TestTLSFailuresAreLoggedOnBothSides(t *testing.T) {
	for _, tc := range []struct{ name, n1Logs, n2Logs string }{
		{"expired", "certificate expired at", "this node's certificate expired at"},
		{"other CA", "is not a trusted CA", "trusts the CA"},
		{"wrong name", "its certificate does not name node n2", "this node's certificate does not name node n2"},
		{"wrong secret", "secrets of the two nodes differ", "secrets of the two nodes differ"},
		{"no TLS", "tls.peers", "TLS, and this node"},
	} {
		for from, to := range map[string]string{"n1": "n2", "n2": "n1"} {
			t.Run(tc.name+"/from "+from, func(t *testing.T) {
				now := time.Now()
				clock := func() time.Time { return now }
				ca, f := testcerts.New(t, clock), &tcpFabric{}
				o1, o2 := f.options(nodeSpec{id: "n1", handler: echo}), f.options(nodeSpec{id: "n2", handler: echo})
				o2.TLS = ca.Source("n2")
				// A certificate error must not cause a fallback to plaintext.
				o1.AllowPlaintext, o2.AllowPlaintext = true, true
				switch tc.name {
				case "expired":
					now = now.Add(2 * testcerts.Lifetime)
				case "other CA":
					other := testcerts.New(t, clock)
					a, errA := os.ReadFile(ca.File)
					b, errB := os.ReadFile(other.File)
					assert.OK(t, errors.Join(errA, errB, os.WriteFile(other.File, append(a, b...), 0o600)))
					o2.TLS = other.Source("n2")
				case "wrong name":
					o2.TLS = ca.Source("n3")
				case "wrong secret":
					o2.Secret = "other"
				case "no TLS":
					o1.AllowPlaintext, o2.TLS = false, nil
				}
				o1.TLS = ca.Source("n1")
				log1, log2 := &logLines{}, &logLines{}
				o1.Logger, o2.Logger = slog.New(slog.NewTextHandler(log1, nil)), slog.New(slog.NewTextHandler(log2, nil))
				f.listen(t, o1)
				f.listen(t, o2)
				if _, err := f.nodes[from].Call(t.Context(), to, read("k")); !errors.Is(err, ErrUnreachable) {
					t.Fatalf("Call: %v, want ErrUnreachable", err)
				}
				eventually(t, "both nodes log", func() bool { return log1.count("WARN") > 0 && log2.count("WARN") > 0 })
				if log1.count(tc.n1Logs) != 1 || log2.count(tc.n2Logs) != 1 {
					t.Errorf("n1 logged %q\nn2 logged %q", log1.lines, log2.lines)
				}
			})
		}
	}
}

func TestTLSRequiresClientCertificate(t *testing.T) {
	ca, f := testcerts.New(t, time.Now), &tcpFabric{}
	o := f.options(nodeSpec{id: "n1", handler: echo})
	o.TLS = ca.Source("n1")
	c, err := tls.Dial("tcp", f.listen(t, o).Addr().String(), ca.ClientConfig())
	assert.OK(t, err)
	defer c.Close()
	if _, err := c.Read(make([]byte, 1)); err == nil || err.Error() != "remote error: tls: certificate required" {
		t.Errorf("Read: %v", err)
	}
}

func TestProofDependsOnTLSSession(t *testing.T) {
	ca, f := testcerts.New(t, time.Now), &tcpFabric{}
	o := f.options(nodeSpec{id: "n1", handler: echo})
	o.TLS = ca.Source("n1")
	n1 := f.listen(t, o)
	var proofs [2][]byte
	for i := range proofs {
		h := n1.newHandshake(dialRaw(t, n1))
		assert.OK(t, n1.dialTLS(h))
		proofs[i] = h.proof(h.keys[0], "dialler")
	}
	if bytes.Equal(proofs[0], proofs[1]) {
		t.Error("two TLS sessions have the same proof")
	}
}

// Nodes connect if they are at most one step of a rotation apart.
func TestSecretRotation(t *testing.T) {
	steps := [][]string{{"old"}, {"old", "new"}, {"new", "old"}, {"new"}}
	for i, caller := range steps {
		for j, called := range steps {
			f := &tcpFabric{}
			n1, n2 := f.listen(t, f.options(nodeSpec{id: "n1", handler: echo})), f.listen(t, f.options(nodeSpec{id: "n2", handler: echo}))
			n1.SetSecrets(caller[0], caller[1:]...)
			n2.SetSecrets(called[0], called[1:]...)
			if _, err := n1.Call(t.Context(), "n2", read("k")); (err == nil) != (max(i-j, j-i) <= 1) {
				t.Errorf("%v calls %v: %v", caller, called, err)
			}
		}
	}
}
