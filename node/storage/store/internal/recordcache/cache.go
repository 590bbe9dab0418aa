// Package recordcache keeps recently used replicas of the store in memory. It never reads the disk.
package recordcache

import (
	"bytes"
	"hash/crc32"
	"sync"

	"dynamo/node/model/record"
)

// Cache holds recently used replicas with their hashes. A hit saves the database lookup, the
// checksum and the hashing.
//
// Entries are always current. A writer replaces an entry under the locks of the key and its tree. A
// reader may add an entry only if no write in the shard has overlapped its lookup. Otherwise a slow
// reader could cache a version that has just been overwritten, and later reads would go back in time:
//
//	reader   Get: a miss, changes is 7; reads v1 from the database
//	writer   Begin; makes v2 visible; Set: changes is 8. The entry may be evicted at once.
//	reader   Add(v1, 7) is ignored, because changes is no longer 7
//
// The cache can be most of the heap, so it gives the garbage collector little to do: the index has no
// pointers, and a large cache packs small records into pages; see cells.go.
type Cache struct {
	shards [Shards]cacheShard
}

const (
	// Shards is the number of parts that have their own lock, and an equal share of the limit.
	Shards = 64
	// cacheSlotBytes is the memory of a slot and its place in the index, with their average spare capacity.
	cacheSlotBytes = 128
	// An entry may take 1/maxEntryShare of a shard. A larger one would evict too many others.
	maxEntryShare = 8
)

type cacheShard struct {
	sync.Mutex
	// index maps the checksum of a key to its slot. Keys with the same checksum replace each other.
	index map[uint32]int32
	// slots is the ring for CLOCK eviction, and hand is the position of the clock. free is the stack of
	// empty slots. A new entry thus takes a slot that the hand has just passed, and stays for a whole turn.
	slots []cacheSlot
	free  []int32
	hand  int
	// cells has the packed entries, by the size of their cells.
	cells map[int]*cellArray
	// Invariant: bytes is the sum of the sizes of the occupied slots, and at most limit.
	bytes, limit int
	// changes counts the finished writes.
	changes uint64
	// writing counts the writes that have called Begin but not yet Set.
	writing int
}

// cacheSlot is empty if Raw is nil and it is not packed.
type cacheSlot struct {
	Entry
	key string
	// sum is the checksum of key.
	sum uint32
	// used means that the entry was accessed since the hand last passed it.
	used bool
	// A packed slot has its key and record in a cell. They take packedBytes together.
	keyBytes, packedBytes uint16
	cell                  int32
}

func (c *cacheSlot) packed() bool   { return c.packedBytes > 0 }
func (c *cacheSlot) occupied() bool { return c.Raw != nil || c.packed() }

func (c *cacheSlot) size() int {
	if c.packed() {
		return cacheSlotBytes + cellBytes(int(c.packedBytes))
	}
	return c.Entry.size(len(c.key))
}

// size returns the memory that c takes in the cache. The allocator rounds a key up to about 16 bytes.
func (c *Entry) size(keyBytes int) int {
	return cacheSlotBytes + (keyBytes+15)&^15 + cap(c.Raw) + c.Decoded.size()
}

// shard returns the shard of a key, and the key's checksum.
func (rc *Cache) shard(key []byte) (*cacheShard, uint32) {
	sum := crc32.Checksum(key, record.Castagnoli())
	return &rc.shards[sum%Shards], sum
}

// Get returns the entry for key. On a miss, its Raw is nil. changes is the shard's write counter,
// which Add uses to detect a concurrent write.
func (rc *Cache) Get(key []byte) (c Entry, changes uint64) {
	s, sum := rc.shard(key)
	s.Lock()
	defer s.Unlock()
	if slot := s.find(key, sum); slot != nil {
		c = slot.Entry
		if slot.packed() {
			_, raw := s.unpack(slot)
			c.Raw = bytes.Clone(raw)
		}
		slot.used = true
	}
	return c, s.changes
}

// RawBytes returns the length of a cached record, or 0. Unlike Get, it copies nothing.
func (rc *Cache) RawBytes(key []byte) int {
	s, sum := rc.shard(key)
	s.Lock()
	defer s.Unlock()
	switch slot := s.find(key, sum); {
	case slot == nil:
		return 0
	case slot.packed():
		_, raw := s.unpack(slot)
		return len(raw)
	default:
		return len(slot.Raw)
	}
}

// Add caches the result of a lookup, unless a write has overlapped it. changes is from Get.
func (rc *Cache) Add(key []byte, c Entry, changes uint64) {
	s, sum := rc.shard(key)
	s.Lock()
	defer s.Unlock()
	if s.changes == changes && s.writing == 0 && s.find(key, sum) == nil {
		s.put(key, sum, c)
	}
}

// Begin announces a write. It must be followed by Set.
func (rc *Cache) Begin(key []byte) {
	s, _ := rc.shard(key)
	s.Lock()
	defer s.Unlock()
	s.writing++
}

// Set completes a write. The zero entry removes the key.
func (rc *Cache) Set(key []byte, c Entry) {
	s, sum := rc.shard(key)
	s.Lock()
	defer s.Unlock()
	s.writing--
	s.changes++
	s.put(key, sum, c)
}

// Remove forgets a key. The caller holds its stripe.
func (rc *Cache) Remove(key []byte) {
	rc.Begin(key)
	rc.Set(key, Entry{})
}

// Size returns the memory of all entries, and its limit.
func (rc *Cache) Size() (bytes, limit int64) {
	for i := range rc.shards {
		s := &rc.shards[i]
		s.Lock()
		bytes += int64(s.bytes)
		limit += int64(s.limit)
		s.Unlock()
	}
	return bytes, limit
}

// SetLimit bounds the memory of all entries, and evicts those beyond it.
func (rc *Cache) SetLimit(bytes int64) {
	for i := range rc.shards {
		s := &rc.shards[i]
		s.Lock()
		s.limit = int(bytes / Shards)
		s.evictDownTo(s.limit)
		s.Unlock()
	}
}

// Clear removes all entries.
func (rc *Cache) Clear() {
	for i := range rc.shards {
		s := &rc.shards[i]
		s.Lock()
		s.changes++
		s.reset()
		s.cells = nil
		s.Unlock()
	}
}

// find returns the slot of a key, or nil.
func (s *cacheShard) find(key []byte, sum uint32) *cacheSlot {
	at, ok := s.index[sum]
	if !ok {
		return nil
	}
	slot := &s.slots[at]
	if slot.packed() {
		if stored, _ := s.unpack(slot); bytes.Equal(stored, key) {
			return slot
		}
	} else if slot.key == string(key) {
		return slot
	}
	return nil
}

// put replaces the entry of a key. If c is zero or too large, it only removes the old entry.
func (s *cacheShard) put(key []byte, sum uint32, c Entry) {
	size := c.size(len(key))
	fits := c.Raw != nil && size <= s.limit/maxEntryShare
	old := s.find(key, sum)
	if old != nil && !old.packed() && fits {
		s.bytes += size - old.size()
		old.Entry = c
		old.used = true
		s.evictDownTo(s.limit)
		return
	}
	slot := cacheSlot{Entry: c, sum: sum, used: old != nil}
	s.remove(sum)
	switch {
	case !fits:
	case s.shouldPack(key, c):
		s.insertPacked(slot, key)
	default:
		slot.key = string(key)
		s.evictDownTo(s.limit - size)
		s.insert(slot)
	}
}

func (s *cacheShard) insert(slot cacheSlot) {
	at := int32(len(s.slots))
	if n := len(s.free); n > 0 {
		at = s.free[n-1]
		s.free = s.free[:n-1]
		s.slots[at] = slot
	} else {
		s.slots = append(s.slots, slot)
	}
	if s.index == nil {
		s.index = make(map[uint32]int32)
	}
	s.index[slot.sum] = at
	if slot.packed() {
		s.cellsOf(&slot).owners[slot.cell] = at
	}
	s.bytes += slot.size()
}

// remove empties the slot of the key with the given checksum, if there is one.
func (s *cacheShard) remove(sum uint32) {
	at, ok := s.index[sum]
	if !ok {
		return
	}
	delete(s.index, sum)
	s.bytes -= s.slots[at].size()
	if slot := &s.slots[at]; slot.packed() {
		moved := s.cellsOf(slot).remove(slot.cell)
		s.slots[moved].cell = slot.cell
	}
	s.slots[at] = cacheSlot{}
	s.free = append(s.free, at)
	if len(s.free) > len(s.index) {
		s.compact()
	}
}

// compact releases the empty slots, which bytes does not count. It keeps the order of eviction.
func (s *cacheShard) compact() {
	old, hand := s.slots, s.hand
	entries := len(s.index)
	s.reset()
	s.index = make(map[uint32]int32, entries)
	s.slots = make([]cacheSlot, 0, entries)
	for i := range old {
		if slot := old[(hand+i)%len(old)]; slot.occupied() {
			s.insert(slot)
		}
	}
}

// reset removes all slots and releases their memory. It leaves the cells.
func (s *cacheShard) reset() {
	s.index, s.slots, s.free = nil, nil, nil
	s.hand = 0
	s.bytes = 0
}

// evictDownTo evicts entries until they take at most bytes. An entry that was used survives one turn of the hand.
func (s *cacheShard) evictDownTo(bytes int) {
	for s.bytes > bytes {
		s.hand %= len(s.slots)
		slot := &s.slots[s.hand]
		s.hand++
		if slot.used {
			slot.used = false
		} else if slot.occupied() {
			s.remove(slot.sum)
		}
	}
}
