package grants

import (
	"crypto/sha256"
	"sync"

	"dynamo/node/base/recent"
)

// Digest is the SHA-256 of a token's text.
type Digest = [sha256.Size]byte

// cache holds verified tokens, because checking a signature costs more than the rest of a request.
type cache struct {
	mu struct {
		sync.RWMutex
		tokens recent.Cache[Digest, cacheEntry]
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
	e, isCurrent := c.mu.tokens.Get(digest)
	c.mu.RUnlock()
	if e.token == nil || e.generation != generation {
		return nil
	}
	if !isCurrent {
		c.put(digest, e)
	}
	return e.token
}

func (c *cache) put(digest Digest, e cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.tokens.Put(digest, e, e.token.estimateBytes())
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
