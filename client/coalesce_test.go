package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/schema"
)

// callsNode is a fake node that takes coalesced requests. Each value is its key.
type callsNode struct {
	t       *testing.T
	client  *Client
	started time.Time
	// onCheck and onCalls answer coalesced requests without and with calls.
	onCheck http.HandlerFunc
	onCalls func(w http.ResponseWriter, r *http.Request, keys []string)
	checks  atomic.Int64

	mu    sync.Mutex
	alone []string
}

func startCallsNode(t *testing.T, o Options) *callsNode {
	n := &callsNode{t: t, started: time.Now()}
	n.onCheck = func(w http.ResponseWriter, _ *http.Request) { n.send(w, "\n") }
	server := httptest.NewServer(n)
	t.Cleanup(server.Close)
	o.Endpoints, o.RetryTimeout = []string{server.URL}, -1
	var err error
	n.client, err = New(o)
	assert.OK(t, err)
	return n
}

func (n *callsNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Content-Type") != schema.MediaCalls {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.alone = append(n.alone, path.Base(r.URL.Path))
		w.Header().Set(HeaderNode, "n1")
		fmt.Fprint(w, path.Base(r.URL.Path))
		return
	}
	var keys []string
	for body := bufio.NewReader(r.Body); ; {
		call, err := http.ReadRequest(body)
		if err != nil {
			break
		}
		_, _ = io.Copy(io.Discard, call.Body)
		keys = append(keys, path.Base(call.URL.Path))
	}
	if len(keys) == 0 {
		n.checks.Add(1)
		n.onCheck(w, r)
		return
	}
	n.onCalls(w, r, keys)
}

func (n *callsNode) clock() int64 { return time.Since(n.started).Milliseconds() }

// send sends a piece of the response to a coalesced request.
func (n *callsNode) send(w http.ResponseWriter, text string) {
	w.Header().Set("Content-Type", schema.MediaCalls)
	w.Header().Set(HeaderNode, "n1")
	w.Header().Set(schema.HeaderClock, fmt.Sprint("c=", n.clock()))
	fmt.Fprint(w, text)
	_ = http.NewResponseController(w).Flush()
}

func frameOf(keys []string, key string) string {
	message := fmt.Sprintf("HTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\nContent-Length: %d\r\n\r\n%s", len(key), key)
	return fmt.Sprintf("%d %d\n%s", slices.Index(keys, key), len(message), message)
}

// wantAlone compares the keys that have come in requests of their own.
func (n *callsNode) wantAlone(keys ...string) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	slices.Sort(n.alone)
	if !slices.Equal(n.alone, keys) {
		n.t.Errorf("got %q alone, want %q", n.alone, keys)
	}
}

// lane returns the lane of reads, and gives it the writes too, so that one request can test both.
func (n *callsNode) lane() *lane {
	r := Request{Path: Path("kv", "ks", "k"), isTyped: true}
	p := n.client.pools.forRequest(n.t.Context(), n.client.opts.Endpoints[0], r)
	l := p.laneFor(r, "")
	if l != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.lanes[laneKey{keyspace: "ks"}] = l
	}
	return l
}

// await waits for a condition on the lane, whose lock is held meanwhile.
func (n *callsNode) await(l *lane, condition func() bool) {
	n.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for time.Now().Before(deadline) {
		l.mu.Lock()
		holds := condition()
		l.mu.Unlock()
		if holds {
			return
		}
		<-time.After(time.Millisecond)
	}
	n.t.Fatal("the lane has not reached the expected state")
}

// gather makes the lane busy, and starts calls. They wait in one request until send is called.
func (n *callsNode) gather(calls ...func() error) (results []chan error, send func()) {
	l := n.lane()
	n.await(l, func() bool {
		l.mu.checkAt = time.Time{} // a check may fail on a busy machine
		return l.isOpenLocked(time.Now())
	})
	c, err := l.pool.dial(n.t.Context())
	assert.OK(n.t, err)
	l.pool.put(c)
	q := &coalescedRequest{lane: l}
	q.due = time.AfterFunc(time.Hour, q.run)
	n.await(l, func() bool {
		l.mu.calls, l.mu.next = minCoalescedCalls, q
		return true
	})
	var wg sync.WaitGroup
	n.t.Cleanup(wg.Wait)
	for i, call := range calls {
		result := make(chan error, 1)
		results = append(results, result)
		wg.Go(func() { result <- call() })
		n.await(l, func() bool { return len(q.calls) > i })
	}
	return results, q.hasten
}

func (n *callsNode) get(ctx context.Context, key string) func() error {
	return func() error {
		v, err := n.client.Get(ctx, "ks", key, CallOptions{})
		if err == nil && string(v.Bytes) != key {
			return fmt.Errorf("got the value %q for %s", v.Bytes, key)
		}
		return err
	}
}

func (n *callsNode) put(ctx context.Context, key string) func() error {
	return func() error {
		_, err := n.client.Put(ctx, "ks", key, []byte("value"), CallOptions{})
		return err
	}
}

func TestSlowCallDelaysNoOther(t *testing.T) {
	n := startCallsNode(t, Options{})
	release := make(chan struct{})
	n.onCalls = func(w http.ResponseWriter, _ *http.Request, keys []string) {
		n.send(w, frameOf(keys, "c")+frameOf(keys, "b"))
		<-release
		n.send(w, frameOf(keys, "slow"))
	}
	results, send := n.gather(n.put(t.Context(), "slow"), n.get(t.Context(), "b"), n.get(t.Context(), "c"))
	send()
	assert.OK(t, errors.Join(<-results[1], <-results[2]))
	close(release)
	assert.OK(t, <-results[0])
	n.wantAlone()
}

func TestCallDoesNotWaitForASilentRequest(t *testing.T) {
	n := startCallsNode(t, Options{})
	arrived, release := make(chan struct{}), make(chan struct{})
	n.onCalls = func(w http.ResponseWriter, _ *http.Request, keys []string) {
		close(arrived)
		<-release
		n.send(w, frameOf(keys, "a")+frameOf(keys, "b"))
	}
	results, send := n.gather(n.put(t.Context(), "a"), n.put(t.Context(), "b"))
	send()
	<-arrived
	assert.OK(t, n.put(t.Context(), "next")())
	close(release)
	assert.OK(t, errors.Join(<-results[0], <-results[1]))
}

// The case of reset.go: the request reaches the node only after a caller has given up its write.
func TestAbandonedWriteDoesNotStartLate(t *testing.T) {
	n := startCallsNode(t, Options{})
	ctx, giveUp := context.WithCancel(t.Context())
	recovered := make(chan struct{})
	n.onCalls = func(w http.ResponseWriter, r *http.Request, keys []string) {
		giveUp()
		<-recovered
		var startBy int64
		if _, err := fmt.Sscanf(r.Header.Get(schema.HeaderStartBy), "c=%d", &startBy); err != nil || n.clock() < startBy {
			t.Errorf("the call has returned at %d, but its write may start until %d (%v)", n.clock(), startBy, err)
		}
		n.send(w, "0 0\n1 0\n"+frameOf(keys, "read"))
	}
	results, send := n.gather(n.put(ctx, "paid"), n.put(t.Context(), "other"), n.get(t.Context(), "read"))
	send()
	if err := <-results[0]; !errors.Is(err, context.Canceled) || !MaybeStored(err) {
		t.Errorf("got %v, want a canceled write that may be stored", err)
	}
	close(recovered)
	assert.OK(t, errors.Join(<-results[1], <-results[2]))
	n.wantAlone("other")
}

func TestCallThatIsGivenUpWhileItWaitsIsNotSent(t *testing.T) {
	n := startCallsNode(t, Options{})
	n.onCalls = func(w http.ResponseWriter, _ *http.Request, keys []string) {
		if !slices.Equal(keys, []string{"b", "c"}) {
			t.Errorf("got the calls %q", keys)
		}
		n.send(w, frameOf(keys, "b")+frameOf(keys, "c"))
	}
	ctx, giveUp := context.WithCancel(t.Context())
	results, send := n.gather(n.put(ctx, "a"), n.put(t.Context(), "b"), n.put(t.Context(), "c"))
	giveUp()
	if err := <-results[0]; !errors.Is(err, context.Canceled) || MaybeStored(err) {
		t.Errorf("got %v, want a canceled write that is not stored", err)
	}
	send()
	assert.OK(t, errors.Join(<-results[1], <-results[2]))
	n.wantAlone()
}

func TestRequestEndsWhenNoCallerWaits(t *testing.T) {
	n := startCallsNode(t, Options{})
	ctx, giveUp := context.WithCancel(t.Context())
	ended := make(chan struct{})
	n.onCalls = func(w http.ResponseWriter, r *http.Request, keys []string) {
		giveUp()
		n.send(w, frameOf(keys, "b"))
		<-r.Context().Done()
		close(ended)
	}
	results, send := n.gather(n.get(ctx, "a"), n.put(t.Context(), "b"))
	send()
	<-ended
	if a, b := <-results[0], <-results[1]; !errors.Is(a, context.Canceled) || b != nil {
		t.Errorf("got %v and %v", a, b)
	}
}

func TestFailedCoalescedRequest(t *testing.T) {
	status := func(status int, problem string) func(*callsNode, http.ResponseWriter) {
		return func(_ *callsNode, w http.ResponseWriter) {
			if problem != "" {
				w.Header().Set(HeaderNode, "n1")
				w.Header().Set("Content-Type", "application/problem+json")
			}
			w.WriteHeader(status)
			fmt.Fprint(w, problem)
		}
	}
	frames := func(text string) func(*callsNode, http.ResponseWriter) {
		return func(n *callsNode, w http.ResponseWriter) { n.send(w, text) }
	}
	for name, tc := range map[string]struct {
		respond     func(*callsNode, http.ResponseWriter)
		maybeStored bool
	}{
		"previous release":  {status(415, `{"code":"unsupported_media"}`), false},
		"overload":          {status(503, `{"code":"overloaded","maybe_stored":false}`), false},
		"proxy refuses":     {status(403, ""), false},
		"proxy redirects":   {status(307, ""), false},
		"handed back":       {frames("1 0\n0 0\n"), false},
		"proxy loses node":  {status(502, ""), true},
		"other server":      {status(200, ""), true},
		"broken connection": {func(*callsNode, http.ResponseWriter) { panic(http.ErrAbortHandler) }, true},
		"missing frame":     {frames("0 0\n"), true},
		"repeated frame":    {frames("0 0\n0 0\n"), true},
		"unknown index":     {frames("2 0\n"), true},
		"cut-off frame":     {frames("1 100\nHTTP/1.1 204 No Content\r\n\r\n"), true},
		"enormous frame":    {frames("1 4000000000\n"), true},
		"not HTTP":          {frames("1 2\nok"), true},
	} {
		t.Run(name, func(t *testing.T) {
			n := startCallsNode(t, Options{})
			n.onCalls = func(w http.ResponseWriter, _ *http.Request, _ []string) { tc.respond(n, w) }
			results, send := n.gather(n.get(t.Context(), "read"), n.put(t.Context(), "write"))
			send()
			assert.OK(t, <-results[0])
			if err := <-results[1]; (err != nil) != tc.maybeStored || MaybeStored(err) != tc.maybeStored {
				t.Errorf("the write has got %v", err)
			}
			if tc.maybeStored {
				n.wantAlone("read")
			} else {
				n.wantAlone("read", "write")
			}
			l := n.lane()
			n.await(l, func() bool { return l.mu.openSince.IsZero() })
		})
	}
}

func TestUnsuitableEndpointFailsTheCheck(t *testing.T) {
	for name, respond := range map[string]func(*callsNode, http.ResponseWriter){
		"previous release": func(_ *callsNode, w http.ResponseWriter) {
			w.Header().Set(HeaderNode, "n1")
			w.Header().Set("Content-Type", "application/x-ndjson")
		},
		"refusing proxy": func(_ *callsNode, w http.ResponseWriter) { w.WriteHeader(http.StatusBadGateway) },
		"distant node, or buffering proxy": func(n *callsNode, w http.ResponseWriter) {
			<-time.After(maxRoundTrip)
			n.send(w, "\n")
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startCallsNode(t, Options{})
			n.onCheck = func(w http.ResponseWriter, _ *http.Request) { respond(n, w) }
			l := n.lane()
			n.await(l, func() bool { return l.isOpenLocked(time.Now()) || l.mu.pause >= 2*minLanePause })
			if checks := n.checks.Load(); !l.mu.openSince.IsZero() || checks > 2 {
				t.Errorf("the lane is open since %v, after %d checks", l.mu.openSince, checks)
			}
		})
	}
}

// A node that has just answered a call quickly is near. If its check is slow, it is only busy, unless a proxy buffers.
func TestSlowCheckOfNearEndpoint(t *testing.T) {
	for delay, wantOpen := range map[time.Duration]bool{maxRoundTrip: true, schema.EmptyCallsPause: false} {
		n := startCallsNode(t, Options{})
		n.onCheck = func(w http.ResponseWriter, _ *http.Request) {
			<-time.After(delay)
			n.send(w, "\n")
		}
		l := n.lane()
		for isNear := false; !isNear; { // a call can be slow on a busy machine
			assert.OK(t, n.put(t.Context(), "k")())
			isNear = l.isNear()
		}
		n.await(l, func() bool { return l.isOpenLocked(time.Now()) || (!wantOpen && l.mu.pause > 0) })
		if isOpen := !l.mu.openSince.IsZero(); isOpen != wantOpen {
			t.Errorf("after a check of %v, got an open lane: %v, want %v", delay, isOpen, wantOpen)
		}
	}
}

func TestCallsThatGoAlone(t *testing.T) {
	n := startCallsNode(t, Options{})
	for range 2 * minCoalescedCalls {
		assert.OK(t, n.put(t.Context(), "k")())
	}
	if l := n.lane(); l.mu.isChecking || n.checks.Load() > 0 {
		t.Error("calls that follow each other have caused a check")
	}

	n.gather() // a call that joins this request would never end
	ctx := t.Context()
	_, err := n.client.Put(ctx, "ks", "k", make([]byte, maxCallBytes), CallOptions{})
	assert.OK(t, err)
	_, err = n.client.Put(ctx, "ks", "k", nil, CallOptions{ReturnValue: true})
	assert.OK(t, err)
	_, err = n.client.Do(ctx, Request{Path: Path("kv", "ks", "k")})
	assert.OK(t, err)
	_, err = n.client.Do(ctx, Request{Path: Path("kv", "ks", "k"), Query: map[string][]string{"wait": {"1s"}}, isTyped: true})
	assert.OK(t, err)
	urgent := &attemptLimit{deadline: time.Now().Add(startWindow)}
	if n.lane().join(ctx, urgent, Request{Method: http.MethodPut}) != nil {
		t.Error("a write is coalesced, although it could start after its deadline")
	}
	if startCallsNode(t, Options{DisableCoalescing: true}).lane() != nil {
		t.Error("a client with DisableCoalescing has a lane")
	}
}

func TestNodeClocks(t *testing.T) {
	var clocks nodeClocks
	start := time.Now()
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	for _, step := range []struct {
		ms           int
		node, header string
		want         string // for 10 ms later, less the drift
	}{
		{0, "n1", "a=1000", "a=1009"},
		{100, "n1", "a=1050", "a=1109"}, // it was slow to arrive
		{200, "n1", "a=1205", "a=1214"},
		{300, "n2", "b=7", "a=1314,b=16"},
		{400, "n1", "c=0", "b=116,c=9"}, // after a restart
		{500, "n1", "c=-1", "b=216,c=109"},
		{2000, "n1", "c=5", "b=1715,c=14"}, // its clock was set back
	} {
		clocks.observe(step.node, step.header, at(step.ms))
		if got := clocks.readingsAt(at(step.ms + 10)); got != step.want {
			t.Errorf("after %s: got %s, want %s", step.header, got, step.want)
		}
	}
	for i := range 2 * maxNodeClocks {
		clocks.observe(fmt.Sprint(i), "x=1", start)
	}
	if len(clocks) != maxNodeClocks || clocks.isStale(start) || !clocks.isStale(start.Add(staleReadingAge)) {
		t.Errorf("got %v", clocks)
	}
}

func FuzzFrames(f *testing.F) {
	f.Add([]byte(frameOf([]string{"k"}, "k") + "1 0\n"))
	closing := "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}"
	f.Add(fmt.Appendf(nil, "0 %d\n%s", len(closing), closing))
	f.Add([]byte(strings.Repeat("9", 30) + " 1\nx"))
	f.Fuzz(func(t *testing.T, body []byte) {
		for reader := bufio.NewReader(bytes.NewReader(body)); ; {
			index, message, err := readFrame(reader)
			if err != nil {
				return
			}
			resp, err := parseFrame(message)
			if err != nil {
				continue
			}
			if content, err := readBody(resp, nil); err != nil || index < 0 || len(content) > len(message) {
				t.Errorf("call %d has %q, %v from %q", index, content, err, message)
			}
		}
	})
}
