package coordinator

import (
	"context"

	"dynamo/node/causal"
	"dynamo/node/cluster"
	"dynamo/node/conflict"
	"dynamo/node/internal/replay"
	"dynamo/node/problem"
)

// Snapshot is a key that was read in order to look at its history, or to correct it. It holds up no
// membership change, however long it is used. It is not safe for concurrent use.
type Snapshot struct {
	// Object has markers in place of the values that have expired by NowMs.
	Object causal.Object
	NowMs  uint64
	Policy conflict.Policy
	// Log has the key's earlier versions.
	Log replay.Log

	c       *Coordinator
	p       plan
	request ReadRequest
	stored  causal.Object
}

// ReadSnapshot reads a key of a keyspace with ancestors. The result is valid until ctx ends.
func (c *Coordinator) ReadSnapshot(ctx context.Context, req ReadRequest) (*Snapshot, error) {
	p, err := c.open(req.Keyspace, req.Key, req.Options)
	if err != nil {
		return nil, err
	}
	defer c.end(p.generation)
	if err := checkHistory(p.keyspace); err != nil {
		return nil, err
	}
	readCtx, cancel := context.WithTimeout(ctx, c.settings.Limits.MaxTimeout)
	defer cancel()
	o, err := c.read(readCtx, p)
	if err != nil {
		return nil, AsError(err)
	}
	log := &clusterLog{c: c, ctx: ctx, p: p}
	return &Snapshot{Object: p.visible(o), NowMs: p.nowMs, Policy: p.policy, Log: log, c: c, p: p, request: req, stored: o}, nil
}

// HistoryKeyspace returns a keyspace and the view that has it. It fails if the keyspace keeps no history.
func (c *Coordinator) HistoryKeyspace(name string) (*cluster.View, cluster.Keyspace, error) {
	p, err := c.open(name, anyKey(), Options{})
	if err != nil {
		return nil, cluster.Keyspace{}, err
	}
	c.end(p.generation)
	return p.view, p.keyspace, checkHistory(p.keyspace)
}

func checkHistory(ks cluster.Keyspace) error {
	if ks.Remembers {
		return nil
	}
	return &problem.Error{Code: problem.Conflict, Detail: "keyspace " + ks.Name + " keeps no history, because its option ancestors is off"}
}

// Bindings returns the versions of the keyspace's resolver.
func (s *Snapshot) Bindings() []cluster.Binding { return s.p.view.Bindings(s.p.keyspace.Name) }

// Current returns what a read shows, without a context. It removes the siblings that the read leaves
// out from s.Object.
func (s *Snapshot) Current(ctx context.Context) (Response, error) {
	a, o, err := s.c.show(ctx, conflict.PathConflicts, s.p, s.stored, false)
	if err == nil {
		s.stored, s.Object = o, s.p.visible(o).Without(a.Deferred)
	}
	return a, err
}

// Show applies the keyspace's policy to the siblings of an earlier state. With raw, it does not merge them.
func (s *Snapshot) Show(ctx context.Context, o causal.Object, raw bool) (Response, error) {
	p := s.p
	p.nowMs = 0 // o has its markers
	a := s.c.visibleState(ctx, conflict.PathConflicts, p, o, raw)
	a.ETag, a.ExpiresInMs = "", 0
	if a.MergeInterrupted() {
		return Response{}, stillMerging()
	}
	return a, nil
}

// CorrectionID returns the id of the write that Correct makes under a name. The contexts of clients
// have a random nonce, so their writes have other ids.
func CorrectionID(name string) causal.WriteID {
	return causal.Token{Kind: causal.TokenVersion}.WriteID(name, causal.Value{})
}

// HasReceipt reports whether a receipt shows that the snapshot includes the correction with this name.
// Receipts outlast expiry and trimmed logs, and exist under lww too.
func (s *Snapshot) HasReceipt(ctx context.Context, name string) (bool, error) {
	if !s.c.settings.Format4.Active() {
		return false, nil
	}
	p, err := s.c.open(s.request.Keyspace, s.request.Key, s.request.Options)
	if err != nil {
		return false, err
	}
	defer s.c.end(p.generation)
	id, found := CorrectionID(name), map[causal.WriteID]causal.Receipt{}
	_, err = s.c.lookUpReceipts(&p, []causal.WriteID{id}).wait(ctx, s.stored, found)
	r, ok := found[id]
	return ok && s.stored.Context.Contains(r.Dot), err
}

// Correct writes a value as a client would that has read current. The write therefore merges with
// concurrent ones, and writes with the same name count once, also on nodes of older releases.
func (s *Snapshot) Correct(ctx context.Context, current Response, v causal.Value, name string) error {
	c, req := s.c, s.request
	t := plainToken(s.stored.Basis())
	if c.settings.Format.Available() {
		t = exactToken(s.p.visible(s.stored), current)
	}
	t, err := c.decodeToken(s.p, c.encodeToken(s.p, t, s.stored)) // shortens a long context
	if err != nil {
		return err
	}
	clear(t.Nonce[:])
	ctx, cancel := context.WithTimeout(ctx, c.settings.Limits.MaxTimeout)
	defer cancel()
	_, err = c.Write(ctx, WriteRequest{
		Keyspace: req.Keyspace, Key: req.Key, Options: req.Options, Value: v, hasDeadline: true, IdempotencyKey: name,
		Token: c.settings.Tokens.SealToken(req.Keyspace, req.Key, t, c.settings.ClusterNow()),
	})
	return err
}

// Go runs work that outlives its request. Close cancels the context and waits for f. Go reports false
// after Close.
func (c *Coordinator) Go(f func(context.Context)) bool { return c.spawn(func() { f(c.background) }) }
