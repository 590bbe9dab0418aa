package grants

import (
	"crypto/sha256"
	"sync"
)

// maxCacheHalfBytes limits each of the two halves of the cache. That is about 12,000 tokens with two grants.
const maxCacheHalfBytes = 8 << 20

// Digest is the SHA-256 of a token's text.
type Digest = [sha256.Size]byte

// cache holds verified tokens, because checking a signature costs more than the rest of a request. When
// the recent half is full it becomes the older half, and the tokens that were not used since the last such
// change are dropped.
type cache struct {
	mu struct {
		sync.RWMutex
		recent, older map[Digest]cacheEntry
		recentBytes   int
	}
}

type cacheEntry struct {
	token *Token
	// generation is Verifier.generation from before the token was verified.
	generation uint64
}

// get returns a token that was verified in the given generation, or nil.
func (c *cache) get(digest Digest, generation uint64) *Token {
	c.mu.RLock()
	e, isRecent := c.mu.recent[digest]
	if !isRecent {
		e = c.mu.older[digest]
	}
	c.mu.RUnlock()
	if e.token == nil || e.generation != generation {
		return nil
	}
	if !isRecent {
		c.put(digest, e)
	}
	return e.token
}

func (c *cache) put(digest Digest, e cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.recent == nil || c.mu.recentBytes > maxCacheHalfBytes {
		c.mu.older = c.mu.recent
		c.mu.recent = make(map[Digest]cacheEntry)
		c.mu.recentBytes = 0
	}
	c.mu.recent[digest] = e
	c.mu.recentBytes += e.token.estimateBytes()
}

// estimateBytes returns roughly the memory of a token and its place in the cache.
func (t *Token) estimateBytes() int {
	const tokenBytes, grantBytes = 320, 160
	n := tokenBytes + len(t.Subject)
	for _, g := range t.Grants {
		n += grantBytes + len(g.Key)
	}
	for _, reason := range t.Ignored {
		n += len(reason)
	}
	return n
}
