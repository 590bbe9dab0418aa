package bulk

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math/bits"
)

const (
	// A slot has the 16 bytes of a key's hash, the hash of its record, and its line, which is 0 in a free slot.
	slotBytes = 32
	minSlots  = 1 << 10
	pageBytes = 4 << 10
	// maxSeenBytes is the largest table that stays in memory. It has room for a million keys.
	maxSeenBytes = 64 << 20
)

// seenKeys remembers the first record of each key in a file. It is a hash table with linear probing, at most half
// full, that moves to a temporary file when it gets large. Close it.
type seenKeys struct {
	seeds       [2]maphash.Seed
	memoryBytes int64
	table       slotTable
	keys        int64
}

func newSeenKeys(memoryBytes int64) *seenKeys {
	return &seenKeys{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, memoryBytes: memoryBytes}
}

// add returns the line of an earlier record with the key of r, or 0, and whether that record is the same.
func (s *seenKeys) add(r Record) (line int, isSame bool, _ error) {
	if 2*s.keys >= s.table.slots {
		if err := s.grow(); err != nil {
			return 0, false, fmt.Errorf("keep the keys in a temporary file: %w", err)
		}
	}
	added := slot{
		key:    [2]uint64{maphash.String(s.seeds[0], r.Key), maphash.String(s.seeds[1], r.Key)},
		record: s.hash(r),
		line:   uint64(r.Line),
	}
	earlier, err := s.table.insert(added)
	if err != nil {
		return 0, false, fmt.Errorf("keep the keys in a temporary file: %w", err)
	}
	if earlier.line == 0 {
		s.keys++
	}
	return int(earlier.line), earlier.record == added.record, nil
}

func (s *seenKeys) hash(r Record) uint64 {
	var h maphash.Hash
	h.SetSeed(s.seeds[0])
	maphash.WriteComparable(&h, r.stamp)
	for _, v := range r.Values {
		maphash.WriteComparable(&h, [...]string{string(v.Bytes), v.ContentType, string(v.TTL)})
		maphash.WriteComparable(&h, v.Expires.UnixMilli())
		if len(v.Meta) > 0 {
			fmt.Fprintf(&h, "%q", v.Meta)
		}
	}
	return h.Sum64()
}

func (s *seenKeys) grow() (err error) {
	old := s.table
	defer old.close()
	if s.table, err = newSlotTable(max(minSlots, 2*old.slots), s.memoryBytes); err != nil {
		return err
	}
	for i := range old.slots {
		b, err := old.at(i)
		if err != nil {
			return err
		}
		if moved := decodeSlot(b); moved.line != 0 {
			if _, err := s.table.insert(moved); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *seenKeys) close() { s.table.close() }

type slot struct {
	key          [2]uint64
	record, line uint64
}

func decodeSlot(b []byte) slot {
	word := binary.LittleEndian.Uint64
	return slot{[2]uint64{word(b), word(b[8:])}, word(b[16:]), word(b[24:])}
}

// slotTable has one page of its slots in memory. Without a file, that page has all of them.
type slotTable struct {
	slots      int64
	file       *spool
	page       []byte
	pageOffset int64
	isDirty    bool
}

func newSlotTable(slots, memoryBytes int64) (slotTable, error) {
	if slots*slotBytes <= memoryBytes {
		return slotTable{slots: slots, page: make([]byte, slots*slotBytes)}, nil
	}
	file, err := newSpool()
	if err != nil {
		return slotTable{}, err
	}
	return slotTable{slots: slots, file: file, page: make([]byte, pageBytes)}, file.Truncate(slots * slotBytes)
}

// at returns the bytes of slot i, which are valid until the next call.
func (t *slotTable) at(i int64) ([]byte, error) {
	within := i * slotBytes % int64(len(t.page))
	if offset := i*slotBytes - within; offset != t.pageOffset {
		if t.isDirty {
			if _, err := t.file.WriteAt(t.page, t.pageOffset); err != nil {
				return nil, err
			}
		}
		t.pageOffset, t.isDirty = offset, false
		if _, err := t.file.ReadAt(t.page, offset); err != nil {
			return nil, err
		}
	}
	return t.page[within : within+slotBytes], nil
}

// insert stores s, unless a slot has its key already. It returns that slot, or a free one.
func (t *slotTable) insert(s slot) (slot, error) {
	// Slots are in the order of their hashes, so that grow passes once through both files.
	home, _ := bits.Mul64(s.key[0], uint64(t.slots))
	for i := int64(home); ; i = (i + 1) % t.slots {
		b, err := t.at(i)
		if err != nil {
			return slot{}, err
		}
		switch found := decodeSlot(b); {
		case found.line == 0:
			for n, word := range [...]uint64{s.key[0], s.key[1], s.record, s.line} {
				binary.LittleEndian.PutUint64(b[8*n:], word)
			}
			t.isDirty = true
			return found, nil
		case found.key == s.key:
			return found, nil
		}
	}
}

func (t *slotTable) close() {
	if t.file != nil {
		t.file.remove()
	}
}
