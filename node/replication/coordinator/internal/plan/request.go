package plan

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/cluster/keyspaces"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// A Planner plans the requests of a node.
type Planner struct {
	Self    string
	Members interface{ View() *cluster.View }
	Expiry  interface{ ExpiryMs() uint64 }
	// MaxKeyBytes is the limit max_key_bytes.
	MaxKeyBytes int
	// Unordered is Request.Unordered.
	Unordered bool
}

// Request is the plan of a request, with what the request needs to interpret and to store the key's values.
type Request struct {
	Plan
	Policy conflict.Policy
	// NowMs is the time at which the request evaluates deadlines.
	NowMs uint64
	// QueuesInZone means that the write goes to the queue of its zone, if it needs one; see QueueOrder.
	QueuesInZone bool
	// Voted is set for a conditional write that a majority of the primaries decides.
	Voted bool
	// Unordered leaves out the flag [causal.InTimeOrder].
	Unordered bool
}

// Plan looks up the keyspace, replicas and quorums of a key, for a request that is registered under
// generation. It treats "local" as "quorum".
func (pl *Planner) Plan(generation uint64, keyspace string, key []byte, o kv.Options) (Request, error) {
	v := pl.Members.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return Request{}, keyspaces.Missing(v, keyspace)
	}
	if ks.InRestore {
		return Request{}, &problem.Error{Code: problem.NotReady, Detail: "the keyspace is being restored from a backup", Retryable: true}
	}
	if n := len(key); n == 0 || n > pl.MaxKeyBytes {
		return Request{}, &problem.Error{Code: problem.BadKey, Detail: fmt.Sprintf("a key must have 1 to %d bytes, not %d", pl.MaxKeyBytes, n)}
	}
	p, err := New(v, ks, key, Options{AskedR: o.R, AskedW: o.W, Sloppy: !o.PrimariesOnly})
	if err != nil {
		return Request{}, err
	}
	p.Generation = generation
	return Request{Plan: p, Policy: replica.PolicyOf(v, ks), NowMs: pl.Expiry.ExpiryMs(), Unordered: pl.Unordered}, nil
}

// Strict reports whether a read must show every write that its replicas have, and so must not leave out
// deferred siblings. That is so with sloppy=false, and if the client asks for all replicas. It is unrelated
// to the keyspace option strict.
func (p *Request) Strict() bool {
	readsAll := p.AskedR == kv.QuorumAll || (int(p.AskedR) == p.Keyspace.N && p.Keyspace.N > 1)
	return !p.Sloppy || readsAll
}

// QueueOrder returns the primaries in the order in which they run the queue of a write. That is the same for all writes of
// the key, unless each zone has a queue. The queues then make forks, which are merged in the order of their times.
func (p *Request) QueueOrder() []string {
	if !p.QueuesInZone {
		return p.Primaries()
	}
	isInZone := func(node string) bool {
		m, _ := p.View.Member(node)
		return m.Zone == p.Zone
	}
	return append(slicesx.Filter(p.Primaries(), isInZone), slicesx.Without(p.Primaries(), isInZone)...)
}

// Durability returns when a replica may acknowledge the write. A write with a vote is always synced, because
// the acceptors drop its proposal afterwards.
func (p *Request) Durability() store.Durability {
	if p.Keyspace.Durability == config.DurabilityBuffered && !p.Voted {
		return store.Buffered
	}
	return store.Sync
}

// Visible returns o with the values that have expired by p.NowMs replaced by expiry markers. The
// result must not be stored or replicated: each replica stores markers itself, and only while it
// trusts its clock.
func (p *Request) Visible(o causal.Object) causal.Object { return p.Policy.Visible(o, p.NowMs) }

// Shown is [conflict.Policy.Shown] at p.NowMs.
func (p *Request) Shown(o causal.Object) causal.Object { return p.Policy.Shown(o, p.NowMs) }

// HasValue reports whether a sibling of o has a value that has not expired by p.NowMs.
func (p *Request) HasValue(o causal.Object) bool {
	o = p.Visible(o)
	return o.HasValue() && !o.Deadlines().AllExpired(p.NowMs)
}

// HasExpired reports whether a merged value has reached its deadline. Its siblings can still be visible, because
// only the merge finds out that the one with the latest deadline is outdated.
func (p *Request) HasExpired(merged causal.Value) bool {
	return merged.ExpiresMs != 0 && merged.ExpiresMs <= p.NowMs
}

// IsFallbackActor reports whether an actor belongs to the disk of a fallback.
func (p *Request) IsFallbackActor(a causal.Actor) bool {
	return slices.Contains(p.Fallbacks(), p.View.OwnerOf(a.Node))
}

// Majority returns the smallest majority of the key's replicas.
func (p *Request) Majority() int { return quorum.Majority(min(p.Keyspace.N, len(p.Primaries()))) }

// NeedsHint reports whether a fallback would get a write. Hints cannot be batched. Such a write runs as a
// separate request, so that the client cannot submit writes faster than their hints are sent.
func (p *Request) NeedsHint(unreachable func(node string) bool) bool {
	return len(p.Fallbacks()) > 0 && slices.ContainsFunc(p.Primaries(), unreachable)
}

// PlanRequest plans a client's get, put or delete. Unlike plan, it honors local quorums.
func (pl *Planner) PlanRequest(ctx context.Context, generation uint64, keyspace string, key []byte, o kv.Options) (Request, error) {
	p, err := pl.Plan(generation, keyspace, key, o)
	if err != nil {
		return p, err
	}
	p.LocalR = o.R == kv.QuorumLocal
	p.LocalW = o.W == kv.QuorumLocal
	p.LocalR = p.LocalR || (p.Keyspace.LocalR && o.R == kv.QuorumDefault)
	p.LocalW = p.LocalW || (p.Keyspace.LocalW && o.W == kv.QuorumDefault)
	if !p.LocalR && !p.LocalW {
		return p, nil
	}
	self, _ := p.View.Member(pl.Self)
	p.Zone = self.Zone
	return p, nil
}

// NeedsResolver reports whether o has siblings for a resolver. Each such merge should have its own deadline.
func (p *Request) NeedsResolver(o causal.Object) bool {
	return o.NeedsMerge() && p.Policy.Conflict == config.PolicyResolver
}

// Replan returns p with the current metadata. It fails if this node can no longer run rounds.
func (pl *Planner) Replan(p Request) (Request, error) {
	next, err := pl.PlanForwarded(p.Generation, p.Target, kv.Options{R: p.AskedR, W: p.AskedW, PrimariesOnly: !p.Sloppy})
	if err != nil {
		return p, err
	}
	if !next.IsPrimary(pl.Self) {
		return p, problems.NotPrimary()
	}
	next.Voted = p.Voted
	next.Options = p.Options
	return next, nil
}

// ReplanRound is replan for rounds.Settings.
func (pl *Planner) ReplanRound(p Plan) (Plan, error) {
	next, err := pl.Replan(Request{Plan: p})
	return next.Plan, err
}

// PlanForwarded plans another node's request. This node may not be a primary in its own view.
func (pl *Planner) PlanForwarded(generation uint64, t wire.Target, o kv.Options) (Request, error) {
	p, err := pl.Plan(generation, t.Keyspace, t.Key, o)
	if err == nil && p.Target.KeyspaceID != t.KeyspaceID {
		err = &problem.Error{Code: problem.NotReady, Detail: "the nodes know different generations of the keyspace", Retryable: true}
	}
	return p, StaleMetadata(err)
}

// StaleMetadata makes err retryable if it only means that this node has different keyspace or
// resolver metadata than the forwarding node. The forwarding node then tries another node.
func StaleMetadata(err error) error {
	if e, ok := errors.AsType[*problem.Error](err); ok && (e.Code == problem.KeyspaceUnknown || e.Code == problem.MethodNotAllowed) {
		return &problem.Error{Code: problem.NotReady, Detail: "the nodes disagree about the keyspace: " + e.Detail, Retryable: true}
	}
	return err
}

// NeedsCondition reports whether a write that changes the value of a read must be conditional. Under lww, nothing else
// keeps a concurrent change. But a W that is local or below a majority asks for speed and availability, which a
// condition would cost.
func NeedsCondition(p *Request) bool {
	return p.Policy.Conflict == config.PolicyLWW && !p.LocalW && p.W >= p.Majority()
}

// ChecksContexts reports whether the contexts of the keyspace can be conditions, and therefore have a nonce.
func ChecksContexts(p *Request) bool {
	return p.Policy.Conflict == config.PolicyLWW
}

// VotesByDefault reports whether a majority decides the key's conditional writes that set no quorums.
func VotesByDefault(p *Request) bool { return VotesWith(p, p.Keyspace.W, false) }

// VotesWith reports whether a majority decides a sloppy conditional write with the write quorum w.
func VotesWith(p *Request, w int, localQuorum bool) bool {
	if len(p.List) == 1 {
		return true // in a cluster of one node, a vote costs no availability
	}
	// A majority of fewer than three does not survive the loss of a node.
	tooFewVoters := slices.ContainsFunc(p.Voters(), func(set []string) bool { return len(set) < 3 })
	return !tooFewVoters && !localQuorum && w >= p.Majority()
}
