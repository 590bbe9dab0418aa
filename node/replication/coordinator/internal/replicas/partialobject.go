package replicas

// With ancestors, an object carries past versions, and most replicas already have them. So a write first
// sends a partial object, which omits them, with the hash of the whole one. A replica whose join has another
// hash refuses it and stores nothing. It then gets the whole object, in a second round trip.
//
// After a refusal, the node is sent whole objects of that key for its hedge delay. Otherwise every write of a
// busy key would take two round trips. So would every write to a distant replica that has missed one, as
// long as the next partial object arrives before the previous whole one.

import (
	"errors"
	"slices"
	"sync/atomic"

	"dynamo/node/model/quorum"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/replica"
)

// partialWrite offers the primaries an object without the past versions that they probably have. One
// that refuses it has stored nothing, and is sent the whole object. The fanout's lock guards it.
type partialWrite struct {
	message  wire.Apply
	keyGroup uint64
	// packed means that message has deltas. It then saves so much that fallbacks are offered it too, although
	// they refuse the first write of a key.
	packed bool
	// refusals are the nodes that have refused message, and pending those that have not replied to it.
	refusals, pending []string
}

// offerPartial makes w try the partial or packed form of m, the message for written, if there is one.
func (w *Write) offerPartial(written replica.Written, m wire.Apply) {
	offer, found := m, false
	if written.Object.HasPast() {
		if partial, ok := written.Partial(m); ok {
			offer, found = partial, true
		}
	}
	withDeltas, packed := w.c.packWrite(written, offer)
	if packed {
		offer, found = withDeltas, true
	}
	if !found {
		return
	}
	w.mu.Lock() // the local sync may already be reported
	defer w.mu.Unlock()
	w.partial = &partialWrite{message: offer, keyGroup: ring.Hash(m.Keyspace, m.Key) % calls.KeyGroups, packed: packed}
}

// wantsWhole reports whether err is the refusal of a partial object.
func wantsWhole(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Code == problem.PastMissing
}

// offer reports whether the next request to a replica is the partial one.
func (w *partialWrite) offer(peers *calls.Peers, to quorum.Target) bool {
	if (to.HintFor != "" && !w.packed) || slices.Contains(w.refusals, to.Node) {
		return false
	}
	if refusedRecently := calls.Now().UnixNano() < w.wholeUntil(peers, to.Node).Load(); refusedRecently {
		return false
	}
	w.pending = append(w.pending, to.Node)
	return true
}

// refused reports whether a node's reply asks for the whole object.
func (w *partialWrite) refused(peers *calls.Peers, node string, err error) bool {
	i := slices.Index(w.pending, node)
	if i < 0 {
		return false
	}
	w.pending = slices.Delete(w.pending, i, i+1)
	if !wantsWhole(err) {
		return false
	}
	w.refusals = append(w.refusals, node)
	w.wholeUntil(peers, node).Store(calls.Now().Add(peers.HedgeDelay(node)).UnixNano())
	return true
}

func (w *partialWrite) wholeUntil(peers *calls.Peers, node string) *atomic.Int64 {
	return &peers.StatsOf(node).WholeUntil[w.keyGroup]
}
