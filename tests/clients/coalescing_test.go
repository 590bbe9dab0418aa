package clients

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

func TestCoalescing(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := startCluster(t, testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 3)})
	defer c.Close()
	t.Run("Proxies", func(t *testing.T) { coalesceThroughProxies(t, c) })
	t.Run("LossyLink", func(t *testing.T) { giveUpOnLossyLink(t, c) })

	endpoints := c.URLs()
	defer startJSCallers(t, c, "faults", endpoints...)()
	callers := c.StartCallers("faults", endpoints...)
	c.AwaitCoalescing("n1")
	c.Node("n1").Kill()
	callers.Continue()
	c.Start("n1")
	c.WaitReady("n1")

	c.AwaitCoalescing("n2")
	assert.OK(t, c.Node("n2").Pause())
	<-time.After(2 * time.Second)
	assert.OK(t, c.Node("n2").Signal(syscall.SIGCONT))

	c.AwaitCoalescing("n3")
	c.Stop("n3")
	c.Start("n3")
	for _, id := range c.IDs() {
		c.WaitReady(id)
		c.AwaitCoalescing(id)
	}
	callers.Check()
}

// startJSCallers starts testdata/callers.mjs, and waits until it coalesces. No other client may do that meanwhile.
// Its keys begin with prefix. Without the flag -js, it does nothing.
func startJSCallers(t *testing.T, c *testcluster.Cluster, prefix string, endpoints ...string) (check func()) {
	if *jsFlag == "" {
		return func() {}
	}
	cmd := exec.CommandContext(t.Context(), "node", append([]string{"testdata/callers.mjs", prefix}, endpoints...)...)
	var output bytes.Buffer
	cmd.Env, cmd.Stderr = append(cmd.Environ(), "DYNAMO_TOKEN="+token), &output
	input, err := cmd.StdinPipe()
	before := c.TotalMetric(testcluster.CoalescedCalls)
	assert.OK(t, errors.Join(err, cmd.Start()))
	testcluster.Eventually(t, "coalesced calls of the TypeScript client", func() error {
		if calls := c.TotalMetric(testcluster.CoalescedCalls) - before; calls < 500 {
			return fmt.Errorf("there are %v", calls)
		}
		return nil
	})
	return func() {
		if err := errors.Join(input.Close(), cmd.Wait()); err != nil {
			t.Errorf("callers.mjs: %v\n%s", err, &output)
		}
	}
}

// coalesceThroughProxies sends each request to the next node.
func coalesceThroughProxies(t *testing.T, c *testcluster.Cluster) {
	var turn atomic.Int64
	transport := &http.Transport{MaxIdleConnsPerHost: 64}
	defer transport.CloseIdleConnections()
	forward := &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: c.Nodes[int(turn.Add(1))%len(c.Nodes)].HTTP})
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if r.Context().Err() == nil {
				t.Logf("failed to forward %s %s: %v", r.Method, r.URL.Path, err)
			}
			w.WriteHeader(http.StatusBadGateway)
		},
	}
	for name, onCalls := range map[string]http.HandlerFunc{
		"streaming": forward.ServeHTTP,
		"refusing":  func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
		"dropping":  func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"buffering": func(w http.ResponseWriter, r *http.Request) {
			whole := httptest.NewRecorder()
			forward.ServeHTTP(whole, r)
			maps.Copy(w.Header(), whole.Header())
			w.WriteHeader(whole.Code)
			_, _ = whole.Body.WriteTo(w)
		},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			bufferBody(r)
			if r.Header.Get("Content-Type") == schema.MediaCalls {
				onCalls(w, r)
			} else {
				forward.ServeHTTP(w, r)
			}
		}))
		before := c.TotalMetric(testcluster.CoalescedCalls)
		callers := c.StartCallers(name, server.URL)
		callers.Continue()
		if name == "streaming" {
			c.AwaitCoalescing("n1")
		}
		undecided := callers.Check()
		server.Close()
		coalesced := c.TotalMetric(testcluster.CoalescedCalls) - before
		if undecided > 0 || (coalesced > 0) != (name == "streaming") {
			t.Errorf("%s proxy: %v calls are coalesced, and %d puts are undecided", name, coalesced, undecided)
		}
	}
}

// lossyLink leads to a node. It holds back the first coalesced request with a put of "paid", as a kernel does while it
// retransmits.
type lossyLink struct {
	hasHeld   atomic.Bool
	recovered chan struct{}
	// key gets the key of that put.
	key chan string
}

func (l *lossyLink) relay(from, to net.Conn) {
	defer to.Close()
	for buffer := make([]byte, 64<<10); ; {
		n, err := from.Read(buffer)
		before, _, hasPut := bytes.Cut(buffer[:n], []byte("\r\n\r\npaid"))
		hasOthers := bytes.Count(buffer[:n], []byte("PUT ")) > 1
		if hasPut && hasOthers && l.hasHeld.CompareAndSwap(false, true) {
			var key string
			_, _ = fmt.Sscanf(string(before[bytes.LastIndex(before, []byte("PUT ")):]), "PUT /v1/kv/go-lww/%s", &key)
			l.key <- key
			<-l.recovered
		}
		if _, writeErr := to.Write(buffer[:n]); err != nil || writeErr != nil {
			return
		}
	}
}

// giveUpOnLossyLink is the case of client/reset.go. The link delivers the request whatever the client does.
func giveUpOnLossyLink(t *testing.T, c *testcluster.Cluster) {
	link := &lossyLink{recovered: make(chan struct{}), key: make(chan string, 1)}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	assert.OK(t, err)
	defer listener.Close()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			node, err := net.Dial("tcp", c.Node("n1").HTTP)
			if err != nil {
				conn.Close()
				continue
			}
			go link.relay(conn, node)
			go func() {
				_, _ = io.Copy(conn, node)
				conn.Close()
			}()
		}
	}()
	viaLink, err := client.New(client.Options{Endpoints: []string{"http://" + listener.Addr().String()}, Token: token, FailFast: true})
	assert.OK(t, err)

	type caller struct {
		giveUp context.CancelFunc
		result chan error
	}
	callers := map[string]caller{}
	var wg sync.WaitGroup
	defer wg.Wait()
	recoverLink := sync.OnceFunc(func() { close(link.recovered) })
	defer recoverLink()
	for i := range 64 {
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		key, result := fmt.Sprint("order", i), make(chan error, 1)
		callers[key] = caller{giveUp, result}
		wg.Go(func() {
			var err error
			for err == nil && !link.hasHeld.Load() {
				_, err = viaLink.Put(ctx, "go-lww", key, []byte("paid"), client.CallOptions{})
			}
			result <- err
		})
	}
	var key string
	select {
	case key = <-link.key:
	case <-time.After(testcluster.Timeout):
		t.Fatal("no puts were coalesced")
	}
	callers[key].giveUp()
	if err := <-callers[key].result; !errors.Is(err, context.Canceled) {
		t.Fatalf("the put has ended with %v", err)
	}
	delete(callers, key)
	c.Put("n2", "go-lww", key, "shipped", client.CallOptions{})
	recoverLink()
	for other, caller := range callers {
		if err := <-caller.result; err != nil {
			t.Errorf("the put of %s has failed: %v", other, err)
		}
	}
	if v := c.Get("n3", "go-lww", key, client.CallOptions{R: "all"}); string(v.Bytes) != "shipped" {
		t.Errorf("got %q, want shipped", v.Bytes)
	}
}
