package coordinator

import (
	"fmt"
	"slices"

	"dynamo/node/cluster/keyspaces"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// requestPlan is the plan of a request, with what the request needs to interpret and to store the key's values.
type requestPlan struct {
	plan.Plan
	Policy conflict.Policy
	// NowMs is the time at which the request evaluates deadlines.
	NowMs uint64
	// Voted is set for a conditional write that a majority of the primaries decides.
	Voted bool
}

// open is the entry of a request for one key or keyspace. It checks that this node may serve requests,
// registers the request and plans it. Unless it fails, the caller must call c.end(p.Generation).
func (c *Coordinator) open(keyspace string, key []byte, o Options) (requestPlan, error) {
	generation, err := c.begin()
	if err != nil {
		return requestPlan{}, err
	}
	p, err := c.plan(generation, keyspace, key, o)
	if err != nil {
		c.end(generation)
	}
	return p, err
}

// anyKey stands for the key in the plan of a request that is about a whole keyspace.
func anyKey() []byte { return []byte{0} }

// plan looks up the keyspace, replicas and quorums of a key, for a request that is registered under
// generation. It treats "local" as "quorum".
func (c *Coordinator) plan(generation uint64, keyspace string, key []byte, o Options) (requestPlan, error) {
	v := c.settings.Members.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return requestPlan{}, keyspaces.Missing(v, keyspace)
	}
	if ks.InRestore {
		return requestPlan{}, &problem.Error{Code: problem.NotReady, Detail: "the keyspace is being restored from a backup", Retryable: true}
	}
	if n := len(key); n == 0 || n > c.settings.Limits.MaxKeyBytes {
		return requestPlan{}, &problem.Error{Code: problem.BadKey, Detail: fmt.Sprintf("a key must have 1 to %d bytes, not %d", c.settings.Limits.MaxKeyBytes, n)}
	}
	p, err := plan.New(v, ks, key, plan.Options{AskedR: plan.Quorum(o.R), AskedW: plan.Quorum(o.W), Sloppy: !o.PrimariesOnly})
	if err != nil {
		return requestPlan{}, err
	}
	p.Generation = generation
	return requestPlan{Plan: p, Policy: replica.PolicyOf(v, ks), NowMs: c.settings.Expiry.ExpiryMs()}, nil
}

// Strict reports whether a read must show every write that its replicas have, and so must not leave out
// deferred siblings. That is so with sloppy=false, and if the client asks for all replicas. It is unrelated
// to the keyspace option strict.
func (p *requestPlan) Strict() bool {
	readsAll := p.AskedR == plan.QuorumAll || (int(p.AskedR) == p.Keyspace.N && p.Keyspace.N > 1)
	return !p.Sloppy || readsAll
}

// Durability returns when a replica may acknowledge the write. A write with a vote is always synced, because
// the acceptors drop its proposal afterwards.
func (p *requestPlan) Durability() store.Durability {
	if p.Keyspace.Durability == config.DurabilityBuffered && !p.Voted {
		return store.Buffered
	}
	return store.Sync
}

// Visible returns o with the values that have expired by p.NowMs replaced by expiry markers. The
// result must not be stored or replicated: each replica stores markers itself, and only while it
// trusts its clock.
func (p *requestPlan) Visible(o causal.Object) causal.Object { return p.Policy.Visible(o, p.NowMs) }

// HasExpired reports whether a merged value has reached its deadline. Its siblings can still be visible, because
// only the merge finds out that the one with the latest deadline is outdated.
func (p *requestPlan) HasExpired(merged causal.Value) bool {
	return merged.ExpiresMs != 0 && merged.ExpiresMs <= p.NowMs
}

// IsFallbackActor reports whether an actor belongs to the disk of a fallback.
func (p *requestPlan) IsFallbackActor(a causal.Actor) bool {
	return slices.Contains(p.Fallbacks(), p.View.OwnerOf(a.Node))
}

// majority returns the smallest majority of the key's replicas.
func (p *requestPlan) majority() int { return quorum.Majority(min(p.Keyspace.N, len(p.Primaries()))) }
