// Package classify decides what a write is, from its request, its context and its keyspace. It only computes. A [Change]
// is a write together with that decision; receipt.go tells how its attempts recognize each other.
package classify

// Classify is a pure function of the request and its keyspace, and the other packages of the
// coordinator ask its result, the write's class. Every node that gets the write classifies it again.
//
//	kind             request                      reads before it is stored  stored                    path
//	---------------  ---------------------------  -------------------------  ------------------------  ------------
//	KindDirect       a put, or a delete with a    no quorum                  directly; in the queue    direct/direct.go
//	                 context                                                 if the key is busy
//	KindDelete       a delete without a context   R replicas                 directly; if exact, as a  coordinator/delete.go
//	                                                                         rule in the queue
//	KindCreate       a put without a context      R replicas and a majority  in the queue, if the key  queue/creation.go
//	                 that must not meet a value                              has no value
//	KindOperation    an operation                 R replicas and a majority  in the queue              queue/operation.go
//	KindConditional  any request with a           R replicas, or the         in the queue, usually by  queue/condition.go
//	                 condition, which under lww   promises of a majority     a Paxos round
//	                 a context is (lww.go)
//
// Two properties are independent of the kind. An exact write is stored with an id and a base, so that the resolver can
// merge it with concurrent writes. A keyed write leaves a receipt, as a rule for its idempotency key (direct/retry.go).
//
// What depends on the moment is no part of the class: what this node's copy of the key lacks (learn/needs.go), whether the
// key is busy, and whether the primaries vote (coordinator/ways.go).

import (
	"errors"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
)

// Kind selects the path of a write on its coordinator; see the table above.
type Kind uint8

const (
	KindDirect Kind = iota
	KindDelete
	KindCreate
	KindOperation
	KindConditional
)

// AlwaysQueued reports whether writes of this kind run in the key's queue even if the key is not busy.
func (k Kind) AlwaysQueued() bool {
	return k == KindCreate || k == KindOperation || k == KindConditional
}

// Class is what a write is, and what it needs whatever the state of its key.
type Class struct {
	Kind Kind
	// exact is true if the write is stored with an id and a base, for exact merges.
	Exact bool
	// keyed is true if the write leaves a receipt, usually because it has an idempotency key.
	Keyed bool
	// flags go into the version of an exact write; see flags.go.
	Flags causal.WriteFlags

	// IsBlindPut is true for a put that has neither a context nor a condition.
	IsBlindPut bool
	// DeletesCurrent is true for a delete that has no context yet, with or without a condition. It deletes the versions
	// that its coordinator finds; see Change.SetToken.
	DeletesCurrent bool
	// DeletesAll is true for an exact delete whose client has sent no context; see coordinator/delete.go.
	DeletesAll bool
	// NamesState is true for a condition that holds for one state of the key only. Any does, except "If-Match: *".
	NamesState bool

	// quorum tells how far the write depends on the key's current value.
	Quorum QuorumNeed
	// NeedsMajority means that the read of that value must also include a majority of the primaries.
	NeedsMajority bool
}

// Conditional reports whether the write has a condition.
func (cl Class) Conditional() bool { return cl.Kind == KindConditional }

// ResolverTraits is what classify must know about the keyspace's resolver.
type ResolverTraits struct {
	// MergesExactly is conflict.Merger.Exact.
	MergesExactly bool
	// MayNeedContext means that a put without a context may have to be refused if the key has a value. It matters only
	// for such a put.
	MayNeedContext bool
}

var errOperationContext = errors.New("the context of an operation is valid only for the next operation; read the key, or use return=value")

// Classify returns the class of a request with the decoded context t, in the keyspace of p. It fails if the context
// does not suit the request.
func Classify(r *kv.Write, t *causal.Token, p *plan.Request, traits ResolverTraits) (Class, error) {
	cl := Class{
		// A context of exact merges makes the write exact even if the resolver has changed since the read.
		Exact:          r.Operation || traits.MergesExactly || (t.Exact() && p.Policy.Remembers),
		IsBlindPut:     PutsBlindly(r, t),
		DeletesCurrent: r.Value.Deleted && r.Token == "" && !r.Operation,
		NamesState:     r.HasCondition() && r.IfMatch != "*",
	}
	if err := checkContext(r, t, cl.Exact); err != nil {
		return Class{}, err
	}
	cl.DeletesAll = cl.Exact && cl.DeletesCurrent && r.Correction == nil

	switch {
	case r.HasCondition():
		cl.Kind, cl.Quorum = KindConditional, QuorumRequired
	case r.Operation:
		// An operation must not depend on R: removing an element that it has not read would have no effect.
		cl.Kind, cl.Quorum, cl.NeedsMajority = KindOperation, QuorumPreferred, true
	case cl.DeletesCurrent:
		cl.Kind, cl.Quorum = KindDelete, QuorumRequired
	case cl.Exact && cl.IsBlindPut && traits.MayNeedContext:
		// Nor must a creation, which would be merged with the value that it has missed. This node's copy alone could
		// lack a value that was just acknowledged, or that another node is storing now.
		cl.Kind, cl.Quorum, cl.NeedsMajority = KindCreate, QuorumPreferred, true
	default:
		cl.Kind, cl.Quorum = KindDirect, QuorumUnneeded
	}
	if cl.Quorum == QuorumPreferred && !p.Sloppy {
		cl.Quorum = QuorumRequired
	}

	cl.Keyed = r.IdempotencyKey != "" || (r.IfUnchanged && (t.Unique || t.Exact())) || needsReceiptForDeadline(r, t, cl)
	if cl.Exact {
		cl.Flags = flagsOf(r, t, p, cl)
	}
	return cl, nil
}

// PutsBlindly reports whether the request, with the decoded context t, is a put without a context or a condition.
func PutsBlindly(r *kv.Write, t *causal.Token) bool {
	return !r.Operation && !r.Value.Deleted && t.Kind == causal.TokenNone && !r.HasCondition()
}

// checkContext refuses a put or delete whose context cannot tell what it replaces.
func checkContext(r *kv.Write, t *causal.Token, isExact bool) error {
	switch {
	case r.Operation:
		return nil // see checkOperation
	case t.Kind == causal.TokenOperation:
		return problems.BadContext(errOperationContext)
	case isExact || !t.Expired:
		return nil // for an exact write, the version log may still have the history of an expired context
	case r.Late:
		return problems.RetryTooLate() // a replay would return a new context with the expired one in it
	}
	return problems.BadContext(causal.ErrTokenExpired)
}

// needsReceiptForDeadline reports whether a put with a deadline leaves a receipt even without an idempotency key. Its
// version is dropped when the key expires, and a retry would then bring the value back. The context decides, so that all
// attempts agree.
func needsReceiptForDeadline(r *kv.Write, t *causal.Token, cl Class) bool {
	return cl.Kind == KindDirect && cl.Exact && t.TagsWrites && r.Value.ExpiresMs != 0
}

// QuorumNeed tells how far a write depends on a read with the quorum R.
type QuorumNeed uint8

const (
	QuorumUnneeded QuorumNeed = iota
	// QuorumPreferred lets the write go on with plan.RequiredAnswers nodes.
	QuorumPreferred
	QuorumRequired
)

// NeedsVote reports whether a majority of the primaries decides a write of the given kind. It does not
// where the request or its keyspace asks for more availability than a majority has.
func NeedsVote(p *plan.Request, kind Kind) bool {
	if kind != KindConditional {
		return false
	}
	return !p.Sloppy || plan.VotesWith(p, p.W, p.LocalW)
}
