package coordinator

import (
	"context"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// Snapshot is a key that was read in order to look at its history, or to correct it. It does not delay
// membership changes, however long it is used. It is not safe for concurrent use.
type Snapshot struct {
	// Object has markers in place of the values that have expired by NowMs.
	Object causal.Object
	NowMs  uint64
	Policy conflict.Policy
	// Log has the key's earlier versions.
	Log replay.Log

	c       *Coordinator
	p       plan.Request
	request ReadRequest
	// stored is the object as the replicas have it, without the markers of Object.
	stored  causal.Object
	partial bool
	// condition is set by Require.
	condition Condition
}

// ReadSnapshot reads a key of a keyspace with ancestors. The result is valid until ctx ends.
// Versions that do not fit into req.Memory count as unreachable, so the caller must check its Err.
func (c *Coordinator) ReadSnapshot(ctx context.Context, req ReadRequest) (*Snapshot, error) {
	p, err := c.open(req.Keyspace, req.Key, req.Options)
	if err != nil {
		return nil, err
	}
	defer c.end(p.Generation)
	if err := checkHistory(p.Keyspace); err != nil {
		return nil, err
	}
	readCtx, cancel := context.WithTimeout(ctx, c.settings.Limits.MaxTimeout)
	defer cancel()
	f, err := c.replicas.Read(readCtx, &p.Plan, replicas.Query{Memory: req.Memory})
	if err != nil {
		return nil, problems.AsError(err)
	}
	log := c.replicas.NewLog(ctx, &p.Plan)
	log.Memory = req.Memory
	return &Snapshot{
		Object: p.Shown(f.Object), NowMs: p.NowMs, Policy: p.Policy, Log: log,
		c: c, p: p, request: req, stored: f.Object, partial: f.Partial,
	}, nil
}

// HistoryKeyspace returns a keyspace and the view that has it. It fails if the keyspace keeps no history.
func (c *Coordinator) HistoryKeyspace(name string) (*cluster.View, cluster.Keyspace, error) {
	p, err := c.open(name, anyKey(), Options{})
	if err != nil {
		return nil, cluster.Keyspace{}, err
	}
	c.end(p.Generation)
	return p.View, p.Keyspace, checkHistory(p.Keyspace)
}

func checkHistory(ks cluster.Keyspace) error {
	if ks.Remembers {
		return nil
	}
	return &problem.Error{Code: problem.Conflict, Detail: "keyspace " + ks.Name + " keeps no history, because its option ancestors is off"}
}

// Bindings returns the versions of the keyspace's resolver.
func (s *Snapshot) Bindings() []cluster.Binding { return s.p.View.Bindings(s.p.Keyspace.Name) }

// Current returns what a read shows, without a context. It removes the siblings that the read leaves
// out from s.Object.
func (s *Snapshot) Current(ctx context.Context) (Response, error) {
	resp, o, err := s.c.viewer.Show(ctx, conflict.PathConflicts, s.p, s.stored, false)
	if err == nil {
		s.stored = o
		s.Object = s.p.Shown(o).Without(resp.Deferred)
	}
	return resp, err
}

// Show applies the keyspace's policy to the siblings of an earlier state. With raw, it does not merge them.
func (s *Snapshot) Show(ctx context.Context, o causal.Object, raw bool) (Response, error) {
	p := s.p
	p.NowMs = 0 // nothing has expired at time 0, and o already has the expiry markers of its own time
	resp := s.c.viewer.VisibleState(ctx, conflict.PathConflicts, p, o, raw)
	resp.ETag = ""
	resp.ExpiresInMs = 0
	if resp.MergeInterrupted() {
		return Response{}, problems.StillMerging()
	}
	return resp, nil
}

// Mark marks a response that was made from the snapshot as partial, if its read has needed fallbacks or full disks.
func (s *Snapshot) Mark(resp Response) Response {
	resp.Inexact = plan.MarkPartial(resp.Inexact, s.partial)
	return resp
}

// Inexact returns the mark of the snapshot's read, or "".
func (s *Snapshot) Inexact() string { return plan.MarkPartial("", s.partial) }

// Go runs work that outlives its request. Close cancels the context and waits for f. Go reports false
// after Close.
func (c *Coordinator) Go(f func(context.Context)) bool {
	return c.work.Spawn(func() { f(c.work.Context()) })
}
