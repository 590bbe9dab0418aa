// Package recent has a cache of the most recently added entries.
package recent

// Cache keeps its entries in two generations. When the current one is full, it replaces the previous one. So an
// entry needs no links, a lookup changes nothing, and no entry is evicted before an older one.
//
// A Cache is not safe for concurrent use, except for concurrent lookups.
type Cache[K comparable, V any] struct {
	// MaxBytes limits the size of the entries. Each generation may exceed its half by one entry.
	MaxBytes int64

	current, previous map[K]V
	currentBytes      int64
}

// Put adds or replaces an entry. bytes is its memory, including its place in a map.
func (c *Cache[K, V]) Put(key K, value V, bytes int) {
	if c.current == nil || c.currentBytes >= c.MaxBytes/2 {
		c.previous = c.current
		c.current = make(map[K]V)
		c.currentBytes = 0
	}
	c.current[key] = value
	c.currentBytes += int64(bytes)
}

// Get returns the value of a key, or the zero value. isCurrent is false if the entry is absent or among the next
// to be evicted; a caller that wants to keep it puts it again.
func (c *Cache[K, V]) Get(key K) (value V, isCurrent bool) {
	if value, ok := c.current[key]; ok {
		return value, true
	}
	return c.previous[key], false
}

// Clear removes all entries and frees their memory.
func (c *Cache[K, V]) Clear() { *c = Cache[K, V]{MaxBytes: c.MaxBytes} }
