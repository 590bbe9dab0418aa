package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/logrepeat"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/tests/memnet"
)

type handlerFunc func(ctx context.Context, from string, m wire.Message) (wire.Message, error)

func (f handlerFunc) Handle(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
	return f(ctx, from, m)
}

// echo replies to each request with the request's contents.
func echo(_ context.Context, from string, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *wire.Read:
		return &wire.ReadReply{Hash: m.Known, Object: []byte(from + " " + string(m.Key))}, nil
	case *wire.Apply:
		return &wire.Ack{}, nil
	case *wire.Change:
		return &wire.ChangeReply{Object: m.Value.Bytes, Result: kv.Result{Token: m.Token}}, nil
	case *wire.Inspect:
		return &wire.InspectReply{Own: m.Key}, nil
	case *wire.Keys:
		return &wire.KeysReply{Keys: []wire.ListedKey{{Key: m.Prefix}}}, nil
	case *wire.MetaSync:
		return &wire.MetaSyncReply{Digest: m.Digest, State: m.State}, nil
	case *wire.ModuleGet:
		return &wire.ModuleReply{Found: true, Module: m.SHA256[:]}, nil
	case *wire.ModulePut:
		return &wire.Ack{}, nil
	}
	return nil, fmt.Errorf("unexpected %s", m.Kind())
}

// nodeSpec configures a test node.
type nodeSpec struct {
	id          string
	cluster     string
	partitions  int
	handler     handlerFunc
	admit       func(Hello) error
	maxInflight int
	// Dials to blocked nodes take this long to fail. Other dials need it only on a busy machine.
	dialTimeout time.Duration
}

func (s nodeSpec) hello() Hello {
	h := Hello{Cluster: "demo", Partitions: 256, Node: s.id, Disk: causal.NodeID{s.id[len(s.id)-1]}, Boot: 1}
	if s.cluster != "" {
		h.Cluster = s.cluster
	}
	if s.partitions != 0 {
		h.Partitions = s.partitions
	}
	return h
}

type testNode interface {
	Transport
	Close() error
	Stats() Stats
}

// fabric abstracts the network so that the conformance tests run on every transport.
type fabric interface {
	start(t *testing.T, s nodeSpec) testNode
	// stop closes a node and leaves its address without a listener.
	stop(t *testing.T, n testNode)
	cut(a, b string)
	heal()
}

type memoryFabric struct {
	n *Network
}

func (f *memoryFabric) start(t *testing.T, s nodeSpec) testNode {
	if f.n == nil {
		f.n = NewNetwork(NetworkOptions{UnreachableAfter: 100 * time.Millisecond, SilenceTimeout: time.Second, MaxInflight: s.maxInflight})
	}
	e := f.n.Attach(s.hello, s.handler, s.admit)
	t.Cleanup(func() { e.Close() })
	return e
}

func (f *memoryFabric) stop(t *testing.T, n testNode) {
	t.Helper()
	assert.OK(t, n.Close())
}

func (f *memoryFabric) cut(a, b string) { f.n.Cut(a, b) }
func (f *memoryFabric) heal()           { f.n.Heal() }

type tcpFabric struct {
	// pipes replaces sockets in tests on virtual time.
	pipes *memnet.Network

	mu    sync.Mutex
	addrs map[string]string
	nodes map[string]*TCP
}

func (f *tcpFabric) newListener(t *testing.T) net.Listener {
	t.Helper()
	if f.pipes != nil {
		return f.pipes.Listen()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	assert.OK(t, err)
	return l
}

func (f *tcpFabric) dial(addr string) (net.Conn, error) {
	if f.pipes != nil {
		return f.pipes.DialContext(context.Background(), "tcp", addr)
	}
	return net.Dial("tcp", addr)
}

func (f *tcpFabric) address(node string) (string, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a, ok := f.addrs[node]
	return a, ok
}

func (f *tcpFabric) options(s nodeSpec) Options {
	setDefault(&s.dialTimeout, time.Minute)
	return Options{
		Addr: "127.0.0.1:0", Hello: s.hello, Secret: "open sesame", Address: f.address, Handler: s.handler, Admit: s.admit,
		MaxInflight: s.maxInflight, DialTimeout: s.dialTimeout, HandshakeTimeout: time.Minute, MinBackoff: 10 * time.Millisecond, MaxBackoff: 50 * time.Millisecond,
		SilenceTimeout: time.Minute, StallTimeout: time.Minute,
	}
}

func (f *tcpFabric) start(t *testing.T, s nodeSpec) testNode { return f.listen(t, f.options(s)) }

func (f *tcpFabric) listen(t *testing.T, o Options) *TCP {
	t.Helper()
	if f.pipes != nil {
		o.Listener, o.Dial = f.pipes.Listen(), f.pipes.DialContext
	}
	tr, err := Listen(o)
	assert.OK(t, err)
	t.Cleanup(func() { tr.Close() })
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.addrs == nil {
		f.addrs, f.nodes = map[string]string{}, map[string]*TCP{}
	}
	f.addrs[tr.self] = tr.Addr().String()
	f.nodes[tr.self] = tr
	return tr
}

// stop redirects callers to a closed port, because another test may reuse the old one.
func (f *tcpFabric) stop(t *testing.T, n testNode) {
	t.Helper()
	assert.OK(t, n.Close())
	f.route(n.(*TCP).self, "127.0.0.1:1")
}

func (f *tcpFabric) cut(a, b string) {
	f.nodes[a].Block([]string{b})
	f.nodes[b].Block([]string{a})
}

func (f *tcpFabric) heal() {
	for _, n := range f.nodes {
		n.Block(nil)
	}
}

// await receives from entered, and fails the test if the call ends first.
func await[T any](t *testing.T, entered <-chan T, ended <-chan error) T {
	t.Helper()
	select {
	case v := <-entered:
		return v
	case err := <-ended:
		t.Fatalf("the call ended before it was handled: %v", err)
		panic("unreachable")
	}
}

// eventually waits for a condition.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	deadline := time.NewTimer(time.Minute)
	defer deadline.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline.C:
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

func read(key string) *wire.Read {
	return &wire.Read{Target: wire.Target{Keyspace: "ks", Key: []byte(key)}}
}

func timeoutContext(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestConformance(t *testing.T) {
	cases := map[string]func(t *testing.T, f fabric){
		"echo":         conformEcho,
		"concurrency":  conformConcurrency,
		"deadline":     conformDeadline,
		"cancellation": conformCancellation,
		"failures":     conformFailures,
		"overload":     conformOverload,
		"polls":        conformPolls,
		"close":        conformClose,
		"unreachable":  conformUnreachable,
		"refusals":     conformRefusals,
		"restart":      conformRestart,
		"cut and heal": conformCut,
	}
	for name, test := range cases {
		t.Run("memory/"+name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, &memoryFabric{}) })
		})
		t.Run("tcp/"+name, func(t *testing.T) {
			t.Parallel()
			if name == "deadline" { // a request must arrive before its short deadline
				synctest.Test(t, func(t *testing.T) { test(t, &tcpFabric{pipes: new(memnet.Network)}) })
				return
			}
			test(t, &tcpFabric{})
		})
	}
}

func conformEcho(t *testing.T, f fabric) {
	n1 := f.start(t, nodeSpec{id: "n1", handler: echo})
	n2 := f.start(t, nodeSpec{id: "n2", handler: echo})
	ctx := timeoutContext(t, time.Minute)
	digest := [32]byte{5}
	for _, c := range []struct{ request, want wire.Message }{
		{&wire.Ping{}, &wire.Ack{}},
		{&wire.Read{Target: wire.Target{Key: []byte("k")}, Known: causal.Hash{1}}, &wire.ReadReply{Hash: causal.Hash{1}, Object: []byte("FROM k")}},
		{&wire.Apply{Object: []byte("o")}, &wire.Ack{}},
		{
			&wire.Change{Write: kv.Write{Value: causal.Value{Bytes: []byte("v")}, Token: "t"}},
			&wire.ChangeReply{Object: []byte("v"), Result: kv.Result{Token: "t"}},
		},
		{&wire.Inspect{Target: wire.Target{Key: []byte("k")}}, &wire.InspectReply{Own: []byte("k")}},
		{&wire.Keys{Prefix: []byte("p")}, &wire.KeysReply{Keys: []wire.ListedKey{{Key: []byte("p")}}}},
		{&wire.MetaSync{Digest: digest, State: []byte("s")}, &wire.MetaSyncReply{Digest: digest, State: []byte("s")}},
		{&wire.ModuleGet{SHA256: digest}, &wire.ModuleReply{Found: true, Module: digest[:]}},
		{&wire.ModulePut{Module: []byte("m")}, &wire.Ack{}},
	} {
		for _, to := range []string{"n1", "n2"} {
			for from, n := range map[string]testNode{"n1": n1, "n2": n2} {
				want := c.want
				if r, ok := want.(*wire.ReadReply); ok {
					want = &wire.ReadReply{Hash: r.Hash, Object: bytes.Replace(r.Object, []byte("FROM"), []byte(from), 1)}
				}
				got, err := n.Call(ctx, to, c.request)
				if err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s to %s: %s gives %+v, %v; want %+v", from, to, c.request.Kind(), got, err, want)
				}
			}
		}
	}
	if s := n1.Stats(); s.Calls != 18 || s.Failures != 0 || s.Requests != 18 || s.BytesIn == 0 || s.BytesOut == 0 {
		t.Errorf("stats %+v", s)
	}
}

func conformConcurrency(t *testing.T, f fabric) {
	n1 := f.start(t, nodeSpec{id: "n1", handler: echo})
	f.start(t, nodeSpec{id: "n2", handler: echo})
	ctx := timeoutContext(t, time.Minute)
	var wg sync.WaitGroup
	for caller := range 64 {
		wg.Go(func() {
			for round := range 4 {
				size := 1 << ((caller + 5*round) % 21)
				payload := bytes.Repeat([]byte{byte(caller)}, size)
				payload[size-1] = byte(round)
				reply, err := n1.Call(ctx, "n2", &wire.Change{Write: kv.Write{Value: causal.Value{Bytes: payload}}})
				if err != nil {
					t.Error(err)
					return
				}
				if !bytes.Equal(reply.(*wire.ChangeReply).Object, payload) {
					t.Errorf("caller %d got the answer to another call", caller)
				}
			}
		})
	}
	wg.Wait()
}

func conformDeadline(t *testing.T, f fabric) {
	entered := make(chan time.Duration, 1)
	handler := func(ctx context.Context, _ string, m wire.Message) (wire.Message, error) {
		d, _ := ctx.Deadline()
		entered <- time.Until(d)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	n1 := f.start(t, nodeSpec{id: "n1", handler: handler})
	f.start(t, nodeSpec{id: "n2", handler: handler})
	// Connect first, so that dialling does not use up the deadline.
	if _, err := n1.Call(timeoutContext(t, time.Minute), "n2", &wire.Ping{}); err != nil {
		t.Fatal(err)
	}
	for _, to := range []string{"n1", "n2"} {
		_, err := n1.Call(timeoutContext(t, 500*time.Millisecond), to, read("k"))
		var pe *problem.Error
		if !errors.Is(err, context.DeadlineExceeded) && !(errors.As(err, &pe) && pe.Code == problem.Timeout) {
			t.Errorf("to %s: %v", to, err)
		}
		if left := <-entered; left <= 0 || left > 501*time.Millisecond {
			t.Errorf("to %s: the handler's deadline was %v away, want at most 500ms", to, left)
		}
		over, cancel := context.WithTimeout(t.Context(), -1)
		defer cancel()
		if _, err := n1.Call(over, to, read("k")); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("to %s after the deadline: got %v, want context.DeadlineExceeded", to, err)
		}
	}
}

func conformCancellation(t *testing.T, f fabric) {
	entered, release := make(chan context.Context, 1), make(chan struct{})
	handler := func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
		if string(m.(*wire.Read).Key) == "wait" {
			entered <- ctx
			<-release
		}
		return echo(ctx, from, m)
	}
	n1 := f.start(t, nodeSpec{id: "n1", handler: handler})
	f.start(t, nodeSpec{id: "n2", handler: handler})
	for _, to := range []string{"n1", "n2"} {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			_, err := n1.Call(ctx, to, read("wait"))
			done <- err
		}()
		inHandler := await(t, entered, done)
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("to %s: got %v, want context.Canceled", to, err)
		}
		if inHandler.Err() != nil {
			t.Errorf("to %s: the handler was interrupted: %v", to, inHandler.Err())
		}
		// The late answer must not reach the next call.
		release <- struct{}{}
		for i := range 20 {
			key := fmt.Sprint("next", i)
			reply, err := n1.Call(timeoutContext(t, time.Minute), to, read(key))
			if err != nil || string(reply.(*wire.ReadReply).Object) != "n1 "+key {
				t.Fatalf("to %s: the call after a cancelled one: %+v, %v", to, reply, err)
			}
		}
	}
}

func conformFailures(t *testing.T, f fabric) {
	want := &problem.Error{Code: "conflict", Detail: "no", Retryable: true, MaybeStored: true}
	handler := func(ctx context.Context, _ string, m wire.Message) (wire.Message, error) {
		switch string(m.(*wire.Read).Key) {
		case "typed":
			return nil, fmt.Errorf("wrapped: %w", want)
		case "plain":
			return nil, errors.New("disk on fire")
		case "panic":
			panic("bug")
		case "nothing":
			return nil, nil
		}
		return &wire.Ack{}, nil
	}
	n1 := f.start(t, nodeSpec{id: "n1", handler: handler})
	f.start(t, nodeSpec{id: "n2", handler: handler})
	for _, to := range []string{"n1", "n2"} {
		for key, code := range map[string]problem.Code{
			"typed": "conflict", "plain": problem.Internal, "panic": problem.Internal, "nothing": problem.Internal, "other kind": problem.Internal,
		} {
			reply, err := n1.Call(timeoutContext(t, time.Minute), to, read(key))
			got, ok := errors.AsType[*problem.Error](err)
			if !ok || got.Code != code || reply != nil {
				t.Errorf("to %s, %s: %v, %v", to, key, reply, err)
				continue
			}
			if key == "typed" && *got != *want {
				t.Errorf("to %s: got %+v, want %+v", to, got, want)
			}
			if key == "plain" && !strings.Contains(got.Detail, "disk on fire") {
				t.Errorf("to %s: %+v", to, got)
			}
			if errors.Is(err, ErrUnreachable) {
				t.Errorf("to %s: handler error matches ErrUnreachable", to)
			}
		}
	}
	// A reply sent as a request is rejected before it reaches the handler.
	if _, err := n1.Call(timeoutContext(t, time.Minute), "n2", &wire.Ack{}); err == nil || !strings.Contains(err.Error(), string(problem.BadRequest)) {
		t.Errorf("reply sent as a request: got %v, want bad_request", err)
	}
}

func conformOverload(t *testing.T, f fabric) {
	const limit = 8
	var running atomic.Int64
	release := make(chan struct{})
	handler := func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
		running.Add(1)
		<-release
		return echo(ctx, from, m)
	}
	n1 := f.start(t, nodeSpec{id: "n1", handler: handler, maxInflight: limit})
	f.start(t, nodeSpec{id: "n2", handler: handler, maxInflight: limit})
	for _, to := range []string{"n1", "n2"} {
		running.Store(0)
		errs := make(chan error, limit)
		for range limit {
			go func() {
				_, err := n1.Call(t.Context(), to, read("k"))
				errs <- err
			}()
		}
		eventually(t, "all are running", func() bool { return running.Load() == limit })
		_, err := n1.Call(timeoutContext(t, time.Minute), to, read("k"))
		pe, ok := errors.AsType[*problem.Error](err)
		if !ok || pe.Code != problem.Overloaded || !pe.Retryable || pe.MaybeStored {
			t.Errorf("to %s over the limit: got %v, want a retryable overloaded error", to, err)
		}
		for range limit {
			release <- struct{}{}
		}
		for range limit {
			if err := <-errs; err != nil {
				t.Errorf("to %s within the limit: %v", to, err)
			}
		}
	}
	if n1.Stats().Overloaded == 0 {
		t.Error("overload is not counted")
	}
}

// Held polls leave the slots of other requests free, up to a limit of their own.
func conformPolls(t *testing.T, f fabric) {
	const limit, polls = 2, 2 * pollsPerRequest
	var running atomic.Int64
	release := make(chan struct{})
	handler := func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
		if m.Kind() != wire.KindPoll {
			return echo(ctx, from, m)
		}
		running.Add(1)
		select {
		case <-release:
		case <-ctx.Done():
		}
		return &wire.PollReply{}, nil
	}
	n1 := f.start(t, nodeSpec{id: "n1", handler: handler, maxInflight: limit})
	f.start(t, nodeSpec{id: "n2", handler: handler, maxInflight: limit})
	for _, to := range []string{"n1", "n2"} {
		running.Store(0)
		errs := make(chan error, polls)
		for range polls {
			go func() {
				_, err := n1.Call(t.Context(), to, &wire.Poll{})
				errs <- err
			}()
		}
		eventually(t, "all polls are held", func() bool { return running.Load() == polls })
		_, err := n1.Call(timeoutContext(t, time.Minute), to, &wire.Poll{})
		if pe, ok := errors.AsType[*problem.Error](err); !ok || pe.Code != problem.Overloaded {
			t.Errorf("a poll to %s over the limit: got %v, want overloaded", to, err)
		}
		if _, err := n1.Call(t.Context(), to, read("k")); err != nil {
			t.Errorf("a read from %s beside the polls: %v", to, err)
		}
		for range polls {
			release <- struct{}{}
			assert.OK(t, <-errs)
		}
		go func() { release <- struct{}{} }()
		eventually(t, "a poll has a slot again", func() bool {
			_, err := n1.Call(t.Context(), to, &wire.Poll{})
			return err == nil
		})
	}
}

func conformClose(t *testing.T, f fabric) {
	entered := make(chan struct{}, 3)
	var ended atomic.Int64
	handler := func(ctx context.Context, _ string, m wire.Message) (wire.Message, error) {
		entered <- struct{}{}
		<-ctx.Done()
		ended.Add(1)
		return nil, ctx.Err()
	}
	n1 := f.start(t, nodeSpec{id: "n1", handler: handler})
	n2 := f.start(t, nodeSpec{id: "n2", handler: handler})
	n3 := f.start(t, nodeSpec{id: "n3", handler: handler})
	errs := make(chan error, 3)
	call := func(n testNode, to string) {
		go func() {
			_, err := n.Call(t.Context(), to, read("k"))
			errs <- err
		}()
		await(t, entered, errs)
	}
	call(n1, "n2")
	call(n2, "n2")
	call(n2, "n3")
	if err := n2.Close(); err != nil {
		t.Error(err)
	}
	if got := ended.Load(); got != 2 {
		t.Errorf("got %d handlers finished when Close returned, want 2", got)
	}
	for range 3 {
		err := <-errs
		u, ok := errors.AsType[*UnreachableError](err)
		if !ok || !errors.Is(err, ErrUnreachable) || !u.MaybeSent {
			t.Errorf("a call pending at Close: %v", err)
		}
	}
	for _, to := range []string{"n2", "n3"} {
		if _, err := n2.Call(t.Context(), to, read("k")); !errors.Is(err, ErrUnreachable) || !errors.Is(err, ErrClosed) {
			t.Errorf("a call to %s after Close: got %v, want ErrUnreachable and ErrClosed", to, err)
		}
	}
	if err := n2.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
	if err := n3.Close(); err != nil {
		t.Error(err)
	}
}

func conformUnreachable(t *testing.T, f fabric) {
	n1 := f.start(t, nodeSpec{id: "n1", handler: echo})
	n2 := f.start(t, nodeSpec{id: "n2", handler: echo})
	f.stop(t, n2)
	for _, to := range []string{"n2", "nobody"} {
		for range 2 {
			_, err := n1.Call(timeoutContext(t, time.Minute), to, read("k"))
			u, ok := errors.AsType[*UnreachableError](err)
			if !ok || !errors.Is(err, ErrUnreachable) || u.MaybeSent || u.Node != to {
				t.Errorf("%s: %v", to, err)
			}
		}
	}
	if s := n1.Stats(); s.Failures != 4 {
		t.Errorf("stats %+v", s)
	}
}

type outsiderError struct{}

func (outsiderError) Error() string  { return "this directory is an old copy" }
func (outsiderError) Outsider() bool { return true }

func conformRefusals(t *testing.T, f fabric) {
	admit := func(h Hello) error {
		switch h.Node {
		case "n5":
			return fmt.Errorf("admission: %w", outsiderError{})
		case "n6":
			return errors.New("never heard of it")
		}
		return nil
	}
	handled := func(context.Context, string, wire.Message) (wire.Message, error) {
		t.Error("a refused node was served")
		return &wire.Ack{}, nil
	}
	f.start(t, nodeSpec{id: "n1", handler: handled, admit: admit})
	for _, c := range []struct {
		s        nodeSpec
		reason   string
		outsider bool
	}{
		{nodeSpec{id: "n3", cluster: "other"}, `it belongs to cluster "demo", this node to "other"`, false},
		{nodeSpec{id: "n4", partitions: 64}, "its ring has 256 partitions, this node's has 64", false},
		{nodeSpec{id: "n5"}, "old copy", true},
		{nodeSpec{id: "n6"}, "never heard of it", false},
		{nodeSpec{id: "n7", admit: func(Hello) error { return errors.New("not with you") }}, "not with you", false},
	} {
		c.s.handler = handled
		n := f.start(t, c.s)
		for range 2 {
			_, err := n.Call(timeoutContext(t, time.Minute), "n1", read("k"))
			r, ok := errors.AsType[*Refused](err)
			if !ok || !errors.Is(err, ErrUnreachable) || !strings.Contains(r.Reason, c.reason) || r.Outsider != c.outsider || r.Node != "n1" || r.ByPeer != (c.s.id != "n7") {
				t.Errorf("%s: %v (%+v)", c.s.id, err, r)
			}
		}
		if n.Stats().Refused == 0 {
			t.Errorf("%s: the refusal is not counted", c.s.id)
		}
	}
}

func conformRestart(t *testing.T, f fabric) {
	n1 := f.start(t, nodeSpec{id: "n1", handler: echo})
	n2 := f.start(t, nodeSpec{id: "n2", handler: echo})
	ctx := timeoutContext(t, time.Minute)
	for range 3 {
		if _, err := n1.Call(ctx, "n2", read("k")); err != nil {
			t.Fatal(err)
		}
		f.stop(t, n2)
		if _, err := n1.Call(ctx, "n2", read("k")); !errors.Is(err, ErrUnreachable) {
			t.Fatalf("call to a stopped node: got %v, want ErrUnreachable", err)
		}
		n2 = f.start(t, nodeSpec{id: "n2", handler: echo})
		eventually(t, "the restarted node answers", func() bool {
			_, err := n1.Call(ctx, "n2", read("k"))
			return err == nil
		})
		if _, err := n2.Call(ctx, "n1", read("k")); err != nil {
			t.Fatal(err)
		}
	}
}

func conformCut(t *testing.T, f fabric) {
	release := make(chan struct{})
	entered := make(chan struct{}, 1)
	handler := func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
		if string(m.(*wire.Read).Key) == "wait" {
			entered <- struct{}{}
			<-release
		}
		return echo(ctx, from, m)
	}
	n1 := f.start(t, nodeSpec{id: "n1", handler: handler, dialTimeout: 200 * time.Millisecond})
	n2 := f.start(t, nodeSpec{id: "n2", handler: handler, dialTimeout: 200 * time.Millisecond})
	n3 := f.start(t, nodeSpec{id: "n3", handler: handler, dialTimeout: 200 * time.Millisecond})
	for from, to := range map[testNode]string{n1: "n2", n2: "n1", n3: "n2"} {
		eventually(t, "connected", func() bool {
			_, err := from.Call(timeoutContext(t, time.Minute), to, &wire.Ping{})
			return err == nil
		})
	}
	pending := make(chan error, 1)
	go func() {
		_, err := n1.Call(t.Context(), "n2", read("wait"))
		pending <- err
	}()
	await(t, entered, pending)
	f.cut("n1", "n2")
	close(release)
	if err := <-pending; !errors.Is(err, ErrUnreachable) {
		t.Errorf("call in flight when the partition began: got %v, want ErrUnreachable", err)
	}
	for range 2 {
		if _, err := n1.Call(timeoutContext(t, time.Minute), "n2", read("k")); !errors.Is(err, ErrUnreachable) {
			t.Errorf("n1 to n2 across the partition: got %v, want ErrUnreachable", err)
		}
		if _, err := n2.Call(timeoutContext(t, time.Minute), "n1", read("k")); !errors.Is(err, ErrUnreachable) {
			t.Errorf("n2 to n1 across the partition: got %v, want ErrUnreachable", err)
		}
	}
	if _, err := n1.Call(timeoutContext(t, 10*time.Microsecond), "n2", read("k")); err == nil {
		t.Error("across the partition with a short deadline: no error")
	}
	eventually(t, "call on an unaffected link", func() bool {
		_, err := n1.Call(timeoutContext(t, time.Minute), "n3", read("k"))
		return err == nil
	})
	if _, err := n3.Call(timeoutContext(t, time.Minute), "n2", read("k")); err != nil {
		t.Errorf("call on an unaffected link: %v", err)
	}
	f.heal()
	eventually(t, "both ways work again", func() bool {
		_, err1 := n1.Call(timeoutContext(t, time.Minute), "n2", read("k"))
		_, err2 := n2.Call(timeoutContext(t, time.Minute), "n1", read("k"))
		return err1 == nil && err2 == nil
	})
}

// logLines captures log output.
type logLines struct {
	mu    sync.Mutex
	lines []string
}

func (l *logLines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(p))
	return len(p), nil
}

func (l *logLines) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for _, s := range l.lines {
		if strings.Contains(s, part) {
			n++
		}
	}
	return n
}

func (l *logLines) logger() *slog.Logger {
	return slog.New(logrepeat.NewHandler(slog.NewTextHandler(l, nil)))
}

func dialRaw(t *testing.T, tr *TCP) net.Conn {
	t.Helper()
	nc, err := tr.opts.Dial(t.Context(), "tcp", tr.Addr().String())
	assert.OK(t, err)
	t.Cleanup(func() { nc.Close() })
	return nc
}
