package route

// The writes of a key cost least if they all go to one node. The key's context then has one actor, its
// replicas get the writes in order, and a primary can decide conditions by itself. Clients agree on that node by
// hashing the key. If it forwards a write, its response names the node that took it, and the key's next writes
// go there directly. So do the operations and conditional writes of the other keys in its partition.
//
// This only orders the configured endpoints. Any node serves any request, so a wrong guess costs a hop.

import (
	"slices"
	"sync/atomic"
	"time"

	"dynamo/internal/keyhash"
)

const (
	// coordinatorSlots bounds the keys whose coordinator a client remembers. Keys with the same slot replace each other.
	coordinatorSlots = 1024
	// assumedPartitions is the default size of a ring. On a larger one, a key's first write is forwarded more often.
	assumedPartitions = 256
)

// coordinators remembers the nodes to which the writes of some keys were forwarded. It is safe for concurrent use.
type coordinators struct {
	byKey       [coordinatorSlots]atomic.Pointer[coordinatorOfKey]
	byPartition [assumedPartitions]atomic.Pointer[coordinatorOfKey]
}

type coordinatorOfKey struct {
	keyHash uint64
	node    string
}

func hashOfKey(path string) (uint64, bool) {
	keyspace, key, ok := KeyOf(path)
	return keyhash.Hash(keyspace, []byte(key)), ok
}

// ObserveCoordinator records the node to which the write of a path was forwarded.
func (e *Endpoints) ObserveCoordinator(path, node string) {
	if keyHash, ok := hashOfKey(path); ok {
		known := &coordinatorOfKey{keyHash, node}
		e.coordinators.byKey[keyHash%coordinatorSlots].Store(known)
		e.coordinators.byPartition[keyhash.Partition(keyHash, assumedPartitions)].Store(known)
	}
}

// find returns the coordinator of a key, or nil.
func (cs *coordinators) find(keyHash uint64) *coordinatorOfKey {
	known := cs.byKey[keyHash%coordinatorSlots].Load()
	if known == nil || known.keyHash != keyHash {
		return nil
	}
	return known
}

// guess gives a key without a known coordinator that of another key in its partition.
func (cs *coordinators) guess(keyHash uint64) {
	other := cs.byPartition[keyhash.Partition(keyHash, assumedPartitions)].Load()
	if other != nil && cs.find(keyHash) == nil {
		cs.byKey[keyHash%coordinatorSlots].Store(&coordinatorOfKey{keyHash, other.node})
	}
}

// prefer moves the endpoint of the key's coordinator to the front, if it is healthy and not slow. If that
// endpoint is not known, it takes one that has never responded, to learn its node.
func (cs *coordinators) prefer(keyHash uint64, order []*Endpoint) []*Endpoint {
	known := cs.find(keyHash)
	if known == nil {
		return order
	}
	i := slices.IndexFunc(order, func(e *Endpoint) bool { return e.hasRespondedAs(known.node) })
	if i < 0 {
		i = slices.IndexFunc(order, func(e *Endpoint) bool { return e.responder.Load() == nil })
	}
	if i <= 0 || order[i].slow.isSet() || order[i].health.state(time.Now()) != StateHealthy {
		return order
	}
	return slices.Concat(order[i:i+1], order[:i], order[i+1:])
}
