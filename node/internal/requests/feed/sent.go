package feed

import "dynamo/node/causal"

const (
	// maxSentBytes bounds each of the two maps of a sentCache. An entry counts as sentEntryBytes plus
	// the length of its key.
	maxSentBytes   = 4 << 20
	sentEntryBytes = 96
	// allSubscribers is the audience of an event that went to every matching subscriber.
	allSubscribers = 0
)

// sentCache remembers the last event of recently changed keys, so that the reports of N replicas
// cause one read and one event. It never evicts an entry before an older one.
type sentCache struct {
	current, previous map[sentKey]sentEvent
	bytes             int
}

type sentKey struct {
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

func (c *sentCache) record(audience uint64, key string, hash causal.Hash, sequence uint64) {
	if c.current == nil || c.bytes > maxSentBytes {
		c.current, c.previous, c.bytes = make(map[sentKey]sentEvent), c.current, 0
	}
	c.current[sentKey{audience, key}] = sentEvent{hash, sequence}
	c.bytes += sentEntryBytes + len(key)
}

// isLast reports whether a subscriber's last event for the key is known to have this hash.
func (c *sentCache) isLast(subscriber uint64, key string, hash causal.Hash) bool {
	last := c.get(sentKey{allSubscribers, key})
	if own := c.get(sentKey{subscriber, key}); own.sequence > last.sequence {
		last = own
	}
	return last.sequence > subscriber && last.hash == hash
}

func (c *sentCache) get(k sentKey) sentEvent {
	if e, ok := c.current[k]; ok {
		return e
	}
	return c.previous[k]
}
