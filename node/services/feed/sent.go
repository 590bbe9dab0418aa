package feed

import (
	"sync"

	"dynamo/node/base/recent"
	"dynamo/node/model/causal"
)

const (
	// sentEntryBytes is the memory of an entry of a sentCache, apart from its key.
	sentEntryBytes = 128
	// allSubscribers is the audience of an event that went to every matching subscriber.
	allSubscribers = 0
)

// unspread is recorded in place of the hash of a state that a read may still miss. So the next replica that reports
// that state causes another event.
func unspread() causal.Hash { return causal.Hash{0: 0xff, len(causal.Hash{}) - 1: 0xff} }

// sentCache remembers the last event of recently changed keys, so that the reports of N replicas
// cause one read and one event. It never evicts an entry before an older one. All hubs share it.
type sentCache struct {
	// mu is taken after hub.mu and Feed.mu.
	mu struct {
		sync.Mutex
		events recent.Cache[sentKey, sentEvent]
	}
}

type sentKey struct {
	hubID uint64
	// audience is the id of a subscriber, or allSubscribers.
	audience uint64
	key      string
}

type sentEvent struct {
	hash causal.Hash
	// sequence is the hub's sequence number at the start of the read. Subscribers with a higher id
	// subscribed later and did not get the event.
	sequence uint64
}

func (c *sentCache) record(hubID, audience uint64, key string, hash causal.Hash, sequence uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.events.Put(sentKey{hubID, audience, key}, sentEvent{hash, sequence}, sentEntryBytes+len(key))
}

// isLast reports whether a subscriber's last event for the key is known to have this hash.
func (c *sentCache) isLast(hubID, subscriber uint64, key string, hash causal.Hash) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	last, _ := c.mu.events.Get(sentKey{hubID, allSubscribers, key})
	if own, _ := c.mu.events.Get(sentKey{hubID, subscriber, key}); own.sequence > last.sequence {
		last = own
	}
	return last.sequence > subscriber && last.hash == hash
}

func (c *sentCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.events.Clear()
}
