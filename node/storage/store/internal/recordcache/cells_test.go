package recordcache

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

// keysOfFirstShard returns keys that fill one shard, so that it packs its entries.
func keysOfFirstShard(cache *Cache, count int) (keys [][]byte) {
	for i := 0; len(keys) < count; i++ {
		key := fmt.Append(nil, "key-", i)
		if s, _ := cache.shard(key); s == &cache.shards[0] {
			keys = append(keys, key)
		}
	}
	return keys
}

// Overwrites, removals and evictions move the cells of other keys.
func TestPackedEntriesStayCurrent(t *testing.T) {
	const shardBytes = 2 << 20
	var cache Cache
	shard := &cache.shards[0]
	keys := keysOfFirstShard(&cache, 6*minEntriesToPack)
	written := make([][]byte, len(keys))
	read := make([][]byte, len(keys))
	source := rand.NewChaCha8([32]byte{})
	rng := rand.New(source)
	packedHits := 0

	for _, limit := range []int64{shardBytes, shardBytes / 3, shardBytes / 20, shardBytes} {
		cache.SetLimit(limit * Shards)
		for range 10_000 {
			i := rng.IntN(len(keys))
			if read[i] != nil && !bytes.Equal(read[i], written[i]) {
				t.Fatalf("the record of %s has changed after it was returned", keys[i])
			}
			read[i], written[i] = nil, nil
			if isRemoval := rng.IntN(8) == 0; !isRemoval {
				written[i] = make([]byte, 1+rng.IntN(2*maxCellBytes>>rng.IntN(8)))
				_, _ = source.Read(written[i]) // never fails
			}
			cache.Begin(keys[i])
			cache.Set(keys[i], Entry{Raw: bytes.Clone(written[i])})

			i = rng.IntN(len(keys))
			got, _ := cache.Get(keys[i])
			if got.Raw == nil {
				continue
			}
			if !bytes.Equal(got.Raw, written[i]) {
				t.Fatalf("%s has %d bytes that differ from the %d of its last write", keys[i], len(got.Raw), len(written[i]))
			}
			read[i] = got.Raw
			if _, sum := cache.shard(keys[i]); shard.find(keys[i], sum).packed() {
				packedHits++
			}
		}
		if size, _ := cache.Size(); size > limit {
			t.Errorf("the cache has %d bytes, want at most %d", size, limit)
		}
	}
	if packedHits < 1000 {
		t.Errorf("only %d reads found a packed entry", packedHits)
	}

	cache.SetLimit(0)
	for size, cells := range shard.cells {
		if len(cells.pages) > 0 {
			t.Errorf("the empty cache keeps %d pages for cells of %d bytes", len(cells.pages), size)
		}
	}
}
