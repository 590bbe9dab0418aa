package feed

import (
	"bytes"
	"container/list"
	"sync"
	"time"

	"dynamo/internal/delta"
	"dynamo/node/replication/coordinator"
)

const (
	// maxSourceBytes bounds the sources of a node. The clients keep at least as much for each watch, so
	// they have every value from which a node sends a delta.
	maxSourceBytes = 64 << 20
	// holderBytes is about the memory that links a source and one of its holders.
	holderBytes = 64
)

// sourceCache keeps the values that subscribers with deltas have received last, so that the next event
// of a key can be one delta for all of them. The least recently sent value is evicted first, and the
// next event of its key is whole.
//
// A source exists only while it has a holder. The hub therefore reads every change of its key, also a
// purge, and each read replaces or removes the source. A value that expires is removed by a timer,
// because its event can come much later.
type sourceCache struct {
	maxBytes int
	// mu is taken after hub.mu. It also guards the fields of all sources, and subscriber.sources.
	mu struct {
		sync.Mutex
		byKey map[sourceKey]*source
		// order has all sources, the most recently sent one last.
		order list.List
		bytes int
	}
}

type sourceKey struct {
	hub *hub
	key string
}

type source struct {
	key   sourceKey
	state *coordinator.KeyState
	// holders are the subscribers whose latest event of the key has the value of state.
	holders map[*subscriber]struct{}
	element *list.Element
	// expiry is nil if the value does not expire.
	expiry *time.Timer
}

// sourceBytes returns about the memory of a source without its holders.
func sourceBytes(key sourceKey, state *coordinator.KeyState) int {
	n := 4*eventOverheadBytes + len(key.key) + state.Bytes
	if state.Merged != "" {
		n += len(state.Value.Bytes) // a merged value is not part of the object
	}
	return n
}

// isSource reports whether a state has one value, which is large enough for a delta.
func isSource(state *coordinator.KeyState) bool {
	return state.Value != nil && len(state.Value.Bytes) >= delta.MinBytes
}

// state returns the source of a key, or nil.
func (c *sourceCache) state(key sourceKey) *coordinator.KeyState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if src := c.mu.byKey[key]; src != nil {
		return src.state
	}
	return nil
}

// holds reports whether the subscriber's latest event of the key has the value of the key's source.
func (c *sourceCache) holds(s *subscriber, key sourceKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, held := s.sources[c.mu.byKey[key]]
	return held
}

// update records a read of a key. receivers are the subscribers with deltas that got an event for it.
// live is false if the read was only for a subscriber that is catching up.
func (c *sourceCache) update(key sourceKey, state *coordinator.KeyState, receivers []*subscriber, live bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	holders := receivers
	if old := c.mu.byKey[key]; old != nil {
		sameValue := isSource(state) && bytes.Equal(old.state.Value.Bytes, state.Value.Bytes)
		if !sameValue && !live {
			// The other holders have not got this change yet, and still need their source for it.
			for _, s := range receivers {
				c.removeHolderLocked(old, s)
			}
			if len(old.holders) > 0 {
				return
			}
		}
		if sameValue {
			for s := range old.holders {
				holders = append(holders, s)
			}
		}
		c.removeLocked(old)
	}
	if len(holders) > 0 && isSource(state) {
		c.addLocked(key, state, holders)
	}
}

func (c *sourceCache) addLocked(key sourceKey, state *coordinator.KeyState, holders []*subscriber) {
	src := &source{key: key, state: state, holders: make(map[*subscriber]struct{}, len(holders))}
	for _, s := range holders {
		if s.sources == nil {
			s.sources = make(map[*source]struct{})
		}
		s.sources[src] = struct{}{}
		src.holders[s] = struct{}{}
	}
	if state.ExpiresInMs != 0 {
		src.expiry = time.AfterFunc(time.Duration(state.ExpiresInMs)*time.Millisecond, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.removeLocked(src)
		})
	}
	if c.mu.byKey == nil {
		c.mu.byKey = make(map[sourceKey]*source)
	}
	c.mu.byKey[key] = src
	src.element = c.mu.order.PushBack(src)
	c.mu.bytes += sourceBytes(key, state) + holderBytes*len(src.holders)
	for c.mu.bytes > c.maxBytes {
		c.removeLocked(c.mu.order.Front().Value.(*source))
	}
}

// remove removes the source of a key, if it has one.
func (c *sourceCache) remove(key sourceKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if src := c.mu.byKey[key]; src != nil {
		c.removeLocked(src)
	}
}

// removeSubscriber removes a subscriber from all sources, and the sources that only it holds.
func (c *sourceCache) removeSubscriber(s *subscriber) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for src := range s.sources {
		c.removeHolderLocked(src, s)
	}
}

// removeLocked does nothing if src has been removed already.
func (c *sourceCache) removeLocked(src *source) {
	for s := range src.holders {
		c.removeHolderLocked(src, s)
	}
}

// removeHolderLocked removes the source too, if s was its last holder.
func (c *sourceCache) removeHolderLocked(src *source, s *subscriber) {
	if _, held := src.holders[s]; !held {
		return
	}
	delete(src.holders, s)
	delete(s.sources, src)
	c.mu.bytes -= holderBytes
	if len(src.holders) > 0 {
		return
	}
	if src.expiry != nil {
		src.expiry.Stop()
	}
	delete(c.mu.byKey, src.key)
	c.mu.order.Remove(src.element)
	c.mu.bytes -= sourceBytes(src.key, src.state)
}
