package recordcache

import "fmt"

// Verify checks the invariants of the cache, and calls check for each entry. It is for tests: there must be no
// concurrent use.
func (rc *Cache) Verify(check func(key []byte, e Entry) error) error {
	for i := range rc.shards {
		s := &rc.shards[i]
		size := 0
		for _, at := range s.index {
			slot := &s.slots[at]
			key, e := []byte(slot.key), slot.Entry
			if slot.packed() {
				key, e.Raw = s.unpack(slot)
			}
			if err := check(key, e); err != nil {
				return err
			}
			if s.find(key, slot.sum) != slot {
				return fmt.Errorf("cache entry %x is in the wrong slot", key)
			}
			size += slot.size()
		}
		if size != s.bytes || size > s.limit || len(s.slots) != len(s.index)+len(s.free) {
			return fmt.Errorf("shard counts %d bytes and holds %d; %d slots for %d entries and %d free ones", s.bytes, size, len(s.slots), len(s.index), len(s.free))
		}
	}
	return nil
}
