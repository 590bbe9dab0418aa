package coordinator

import (
	"context"
	"fmt"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// KeyState is the result of a read that several watchers share.
type KeyState struct {
	// Response has no Token.
	Response
	// NewToken returns a context for one client. Exact merges and lww need a different one for each.
	NewToken func() string
	// Hash and Bytes are the hash and the size of the object that was read.
	Hash  causal.Hash
	Bytes int
	// object is that object, as a rule without its past.
	object causal.Object
	// ReadInexact is "partial" if the read may have missed writes, even if Response has another mark.
	ReadInexact string
	// AwaitSpread is nil if each later read finds this state or a newer one. Otherwise it waits for that until ctx
	// ends, and reports whether it holds.
	AwaitSpread func(ctx context.Context) bool
}

// ReadChangedSince reads a key for a watch, like a GET with sloppy=false. If reporter is not empty, that
// member has reported a change to an object with the given hash, and the result includes its copy.
// earlier, if not nil, is a previous result for the key, from which replicas may send deltas.
func (c *Coordinator) ReadChangedSince(ctx context.Context, keyspace string, key []byte, reporter string, hash causal.Hash, earlier *KeyState) (KeyState, error) {
	p, err := c.open(keyspace, key, Options{PrimariesOnly: true})
	if err != nil {
		return KeyState{}, err
	}
	defer c.end(p.Generation)
	// With r=local, a zone that is cut off reports its own writes. Otherwise events keep the larger quorum, so that a
	// watch which moves to another zone does not go back in time.
	n := len(c.peers.Reachable(p.Primaries()))
	lacksQuorum := n < min(p.R, len(p.Primaries()))
	if lacksQuorum && p.Keyspace.LocalR {
		self, _ := p.View.Member(c.settings.Self)
		p.Zone = self.Zone
		p.LocalR = p.HasLocalReadQuorum(func(node string) bool { return !c.peers.Unreachable(node) })
	}
	// A snapshot waits for silent primaries, as a GET does. The read of a reported change does not start without
	// enough reachable ones: waiting would delay the events of other keys, and the caller retries anyway.
	if reporter != "" && lacksQuorum && !p.LocalR {
		return KeyState{}, &problem.Error{Code: problem.QuorumUnmet, Detail: fmt.Sprintf("the read needs %d replicas, %d are reachable", p.R, n), Retryable: true}
	}
	q := replicas.Query{Minimal: true, WantsHashes: true}
	if earlier != nil {
		q.Held = earlier.object
	}
	f, err := c.replicas.Read(ctx, &p.Plan, q)
	o := f.Object
	if err == nil && reporter != "" && o.Hash() != hash {
		var theirs causal.Object
		theirs, err = c.replicas.CopyOf(ctx, reporter, &p.Plan, o.Hash(), o)
		o = o.JoinTraced(theirs)
		if !theirs.IsZero() {
			hash = theirs.Hash()
		}
	}
	var a Response
	if err == nil {
		a, o, err = c.viewer.Show(ctx, conflict.PathRead, p, o, false)
	}
	if err != nil {
		return KeyState{}, problems.AsError(err)
	}
	if a.MergeInterrupted() {
		return KeyState{}, &problem.Error{Code: problem.NotReady, Detail: "the key's siblings cannot be merged yet: " + a.ResolverError, Retryable: true}
	}
	a.Inexact = plan.MarkPartial(a.Inexact, f.Partial)
	state := KeyState{
		Response: a, NewToken: func() string { return c.viewer.WithToken(p, o, a).Token }, Hash: o.Hash(), Bytes: causal.SizeOf(o),
		object: o.WithoutPast(), ReadInexact: plan.MarkPartial("", f.Partial),
	}
	var holders []string
	if hash == state.Hash {
		holders = append(holders, reporter)
	}
	for _, a := range f.Answers {
		if f.Hashes[a.Node] == state.Hash {
			holders = append(holders, a.Node)
		}
	}
	state.AwaitSpread = c.spreadWaiter(&p.Plan, state.Hash, holders)
	return state, nil
}

// spreadWaiter returns KeyState.AwaitSpread for the object with a hash, which holders are known to have had.
func (c *Coordinator) spreadWaiter(p *plan.Plan, hash causal.Hash, holders []string) func(context.Context) bool {
	if replicas.IsSpread(p, holders) {
		return nil
	}
	return func(ctx context.Context) bool { return c.replicas.AwaitSpread(ctx, p, hash, holders) }
}

// CheckKeyspace returns the error that any request for the keyspace would get now, or nil.
func (c *Coordinator) CheckKeyspace(keyspace string) error {
	p, err := c.open(keyspace, anyKey(), Options{})
	if err == nil {
		c.end(p.Generation)
	}
	return err
}
