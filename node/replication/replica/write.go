package replica

import (
	"context"
	"errors"
	"fmt"

	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// This file turns a client's write into a version. The version gets a dot, ACTOR:COUNTER, which names it
// on all nodes. Creating the dot is called minting.
//
// Invariants:
//
//   - A dot names one value, permanently. So the counter is taken under the key's lock, from the record
//     that the write replaces. If that record may lack earlier writes of its actor, as after a crash, the
//     write gets a new actor instead; see Replica.actor.
//   - A write supersedes only the versions that its client has seen. All others stay as siblings. The
//     exception is lww, where it supersedes all versions that this node knows; see timestamp.go.
//   - The record, its receipts and the versions that it moves to the version log are stored atomically.
//
// Example: n1 writes as actor a, and has the versions a:1 and b:1. A client has read only a:1.
//
//	before              versions a:1 b:1    context {a:1, b:1}
//	put, seen {a:1}     versions a:2 b:1    context {a:2, b:1}
//
// The client gets the context {a:2}. It does not cover b:1, so the client's next write cannot replace a
// value that it has never read.

// Write is a client's put or delete, for which this node creates the dot.
type Write struct {
	wire.Target
	Policy conflict.Policy
	// Seen is the client's context: the versions that the write supersedes.
	Seen  causal.Basis
	Value causal.Value
	// Fetched is the object as read from other replicas. Under last-write-wins it is used instead of
	// Seen, because a write may supersede only versions whose timestamps are known: those of the
	// local copy and of Fetched.
	Fetched causal.Object
	// Future applies under last-write-wins, if the key has a timestamp far in the future.
	Future FuturePolicy
	// Batch, if not nil, holds the versions to store, and Seen and Value are ignored. It is used in
	// keyspaces with exact merges.
	Batch *causal.Batch
	// Contended, if not nil, is called under the key's lock if the object has changed since the
	// batch's snapshot. If it returns true, the write fails with ErrContended.
	Contended func(causal.Object) bool
	// OnVisible, if not nil, is called once reads on this node see the write.
	OnVisible func()
	// HintFor is set if this node coordinates as a fallback. The write then goes into the hint for
	// that primary.
	HintFor    string
	Durability store.Durability
	// Receipts are stored with the write. The caller cannot know the dot of a new version, so it leaves
	// Receipt.Dot zero, and the write fills it in.
	Receipts []causal.Receipt
	// RefuseRetry makes the write fail with ErrHasReceipt if this node already has one of Receipts.
	RefuseRetry bool
	// WantsSuccession asks for Written.Succession, which only the messages of a batch carry.
	WantsSuccession bool
	// MaxOldActors, if not zero, makes the write fail with ErrOldActors if OldIncarnations would report
	// its key for that number. Unlike a call of OldIncarnations, this needs no second read.
	MaxOldActors int
	// proposer, if not zero, is the actor of the new dot instead of this disk's own; see Voter.Propose.
	proposer causal.Actor
}

// values returns an object with the values that w adds.
func (w *Write) values() (o causal.Object) {
	if w.Batch == nil {
		return causal.Object{Versions: []causal.Version{{Value: w.Value}}}
	}
	for _, d := range w.Batch.Drafts {
		o.Versions = append(o.Versions, causal.Version{Value: d.Value})
	}
	return o
}

// Written is the object after a write, and the context to return to its client.
type Written struct {
	Object causal.Object
	Seen   causal.Basis
	// Minted are the new versions created from Write.Batch. Evicted is the subset that did not fit
	// into the object and goes to the version log, followed by the entries of their change documents.
	Minted, Evicted []causal.Version
	Receipts        []causal.Receipt
	// Succession is nil unless other replicas may be able to store Object as it is; see store.Successor.
	Succession *record.Succession
	// encoded is the encoding of Object, and hash its hash. Either may be unset.
	encoded []byte
	hash    causal.Hash
	// previous is the context of the record before the write.
	previous causal.Context
	// source is a sibling of that record, or zero; see Packed.
	source causal.Source
}

// Bytes returns the encoding of the object. It must not be modified.
func (w Written) Bytes() []byte {
	if w.encoded != nil {
		return w.encoded
	}
	return causal.AppendObject(make([]byte, 0, causal.SizeOf(w.Object)), w.Object)
}

// Result is the outcome of one write. Written is zero if Err is set.
type Result struct {
	Written
	Err error
}

// Write creates the dots of client writes and stores them. It returns one result for each write, as
// soon as they are visible on this node.
//
// If any write succeeds, onSync is called exactly once, when all successful writes have their
// durability or the disk has failed. That may be before Write returns. onSync must not block.
func (r *Replica) Write(ctx context.Context, writes []Write, onSync func(error)) []Result {
	results := make([]Result, len(writes))
	mutations := make([]store.Mutation, 0, len(writes))
	durability := store.Buffered
	for i := range writes {
		m, err := r.newMutation(ctx, &writes[i], &results[i].Written)
		results[i].Err = err
		if writes[i].WantsSuccession && !writes[i].Policy.Remembers && !writes[i].Policy.LogsReplaced {
			m.Succession = new(record.Succession)
		}
		if err == nil {
			mutations = append(mutations, m)
		}
		if writes[i].Durability == store.Sync {
			durability = store.Sync
		}
	}
	r.opts.Store.Apply(ctx, mutations, durability, onSync)
	// mutations has one element for each write that has not failed so far, in the same order.
	for i := range results {
		if results[i].Err != nil {
			continue // it has no mutation
		}
		m := &mutations[0]
		mutations = mutations[1:]
		if m.Err != nil {
			results[i] = Result{Err: fmt.Errorf("write: %w", m.Err)}
			continue
		}
		results[i].encoded, results[i].hash = m.Object, m.Hash
		if m.Succession != nil && !m.Succession.IsZero() && isLoneWrite(results[i].Object) {
			results[i].Succession = m.Succession
		}
		if writes[i].OnVisible != nil {
			writes[i].OnVisible()
		}
		if writes[i].Policy.IsUntested() && len(results[i].Object.Versions) > 1 && r.opts.OnUntestedConflict != nil {
			r.opts.OnUntestedConflict(writes[i].Keyspace)
		}
	}
	return results
}

// newMutation does the part of a write that needs no lock, and returns the rest as a mutation for the
// store. Applying the mutation fills in out.
func (r *Replica) newMutation(ctx context.Context, w *Write, out *Written) (store.Mutation, error) {
	view := r.opts.View()
	if view.Dropped(w.Keyspace, w.KeyspaceID) {
		return store.Mutation{}, ErrDropped
	}
	if err := r.checkSpace(w.Target, w.values()); err != nil {
		return store.Mutation{}, fmt.Errorf("write: %w", err)
	}
	ref := Ref(view, w.Target, w.HintFor)
	r.packBases(ctx, w)
	merged, err := r.collapseIfFull(ctx, ref, w)
	return store.Mutation{Ref: ref, Update: func(rec store.Record) (store.Record, error) {
		if err := r.checkFirstAttempt(ref, w); err != nil {
			return store.Record{}, err
		}
		if w.MaxOldActors > 0 && r.hasOldActors(rec, w.MaxOldActors) {
			return store.Record{}, ErrOldActors
		}
		after, err := r.mint(w, merged, out)(rec)
		out.source = rec.Object.WriteSource()
		openGap(ref, rec.Object, &after)
		return after, err
	}}, err
}

// mint returns the update that creates the dot of a write. No other code creates dots. The update runs
// under the key's lock, except in Voter.Propose, which uses an actor of its own and stores nothing. merged is
// the result of collapseIfFull, and may be nil.
func (r *Replica) mint(w *Write, merged *collapsed, out *Written) func(store.Record) (store.Record, error) {
	return func(rec store.Record) (store.Record, error) {
		if w.Batch != nil {
			return r.mintBatch(rec, w, out)
		}
		o := r.expire(merged.replace(rec.Object))
		seen := w.Seen
		if w.Policy.Conflict == config.PolicyLWW {
			// Blind writes supersede the local versions, so that siblings do not accumulate.
			seen = causal.Basis{Context: o.Context.Join(w.Fetched.Context)}
			ms, err := w.timestamp(o)
			if err != nil {
				return store.Record{}, err
			}
			w.Value.TimeMs = ms
		}
		// The markers of expired values are superseded by every write, so that they do not fill the key.
		superseded := causal.Basis{Context: seen.Context, Dots: seen.Dots.Union(o.Markers())}
		// A full key still takes a write that replaces all its siblings, because that resolves the conflict.
		if err := r.CheckRoom(w.Policy, o.WithoutMarkers().Versions); err != nil && !superseded.Covers(o) {
			return store.Record{}, err
		}
		own, err := r.actor(rec, w)
		if err != nil {
			return store.Record{}, err
		}
		before := o
		put := causal.Object.PutOver
		if w.Policy.Remembers {
			put = causal.Object.PutWithHistory
		}
		o, dot := put(o, superseded, own, w.Value)
		if w.Policy.Conflict == config.PolicyLWW {
			o = o.Last()
		}
		o = r.makeRoom(o)
		if len(o.Versions) > 1 {
			// The object no longer shows what each sibling has replaced, so remember that for explain.
			r.lineage.addObject(before)
			r.lineage.add(dot, seen.All())
		}
		*out = Written{Object: o, Seen: seen.After(dot, o), previous: rec.Object.Context}
		for _, receipt := range w.Receipts {
			if receipt.Dot.Counter == 0 {
				receipt.Dot = dot
				receipt.ExpiresMs = w.Value.ExpiresMs
			}
			out.Receipts = append(out.Receipts, receipt)
		}
		log := evicted(rec.Object.WithoutOldest(rec.LoggedAhead), causal.Object{}, o)
		if w.Policy.LogsReplaced {
			log = replaced(before, causal.Object{}, o)
		}
		return store.Record{Object: o, Own: own, Receipts: out.Receipts, Evicted: log, Logged: w.Policy.LogsReplaced}, nil
	}
}

// actor returns the actor for a write of rec. A new record, or one of an earlier incarnation, needs
// a new actor, because the last counter of the old one is unknown.
func (r *Replica) actor(rec store.Record, w *Write) (causal.Actor, error) {
	if !w.proposer.IsZero() {
		return w.proposer, nil
	}
	if w.Batch != nil && w.Batch.NeedsNewActor(rec.Object.Context, rec.Own) {
		return r.opts.Store.NewActor()
	}
	if !rec.Object.IsZero() && r.opts.Store.Owns(rec.Own) {
		return rec.Own, nil
	}
	return r.opts.Store.NewActor()
}

// OldIncarnations detects a key whose context keeps growing because this node keeps crashing. It returns
// the context of the local replica if a write would add an actor to it, and it already has at least
// minActors from earlier incarnations of this disk. Otherwise it returns nil.
func (r *Replica) OldIncarnations(t wire.Target, minActors int) causal.Context {
	rec, err := r.opts.Store.Get(Ref(r.opts.View(), t, ""))
	if err != nil || !r.hasOldActors(rec, minActors) {
		return nil
	}
	return rec.Object.Context
}

// ErrOldActors means that a write has reached its MaxOldActors. Nothing was stored.
var ErrOldActors = errors.New("replica: the key has too many actors of this node's earlier incarnations")

// hasOldActors reports whether a write would add an actor to a record that already has at least minActors
// from earlier incarnations of this disk.
func (r *Replica) hasOldActors(rec store.Record, minActors int) bool {
	if rec.Own.IsZero() || r.opts.Store.Owns(rec.Own) {
		return false
	}
	actors := 0
	for _, s := range rec.Object.Context {
		if s.Actor.Node == rec.Own.Node {
			actors++
		}
	}
	return actors >= minActors
}

// collapsed is an object that was collapsed before a write. That happens outside the key's lock,
// because a merge can be slow.
type collapsed struct {
	from causal.Hash
	to   causal.Object
}

// replace returns the collapsed object if it was computed from o, and o otherwise.
func (c *collapsed) replace(o causal.Object) causal.Object {
	if c == nil || o.Hash() != c.from {
		return o
	}
	return c.to
}

// collapseIfFull merges the siblings of a key into one version if the write would exceed the limit on
// siblings. It returns nil if that is unnecessary or impossible.
func (r *Replica) collapseIfFull(ctx context.Context, ref store.Ref, w *Write) (*collapsed, error) {
	if w.Batch != nil || !w.Policy.Lawful || w.Policy.Conflict != config.PolicyResolver {
		return nil, nil
	}
	rec, err := r.opts.Store.Get(ref)
	if err != nil && !errors.Is(err, record.ErrLost) {
		return nil, fmt.Errorf("write: %w", err)
	}
	expired := r.expire(rec.Object)
	o := expired.WithoutMarkers()
	if w.Seen.Covers(o) || !r.mayCollapse(o) {
		return nil, nil
	}
	hasRoom := len(o.Versions) < r.opts.Limits.MaxSiblings && r.CheckRoom(w.Policy, o.Versions) == nil
	if hasRoom {
		return nil, nil
	}
	to, ok := r.opts.Merger.Collapse(ctx, w.Policy, w.Key, expired)
	if !ok {
		return nil, nil
	}
	return &collapsed{from: rec.Object.Hash(), to: to}, nil
}
