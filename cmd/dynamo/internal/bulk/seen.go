package bulk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"math/bits"
	"runtime"
	"runtime/debug"
)

const (
	// A slot has the 16 bytes of a key's hash, the hash of its record, and its line, which is 0 in a free slot.
	slotBytes = 32
	minSlots  = 1 << 10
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
func (s *seenKeys) add(r Record) (line int, isSame bool, err error) {
	// A mapped file reports a full disk as a fault of the memory.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch v := recover(); v.(type) {
		case nil:
		case memoryFault:
			err = errors.New("keep the keys in a temporary file: its disk is full or has failed; set TMPDIR")
		default:
			panic(v)
		}
	}()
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
	earlier := s.table.insert(added)
	if earlier.line == 0 {
		s.keys++
	}
	return int(earlier.line), earlier.record == added.record, nil
}

// memoryFault is the value of a panic under [debug.SetPanicOnFault].
type memoryFault interface {
	runtime.Error
	Addr() uintptr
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
		if moved := decodeSlot(old.at(i)); moved.line != 0 {
			s.table.insert(moved)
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

// slotTable has its slots in memory, or in a file that is mapped to it. A read and a write for each key would take
// longer than the rest of an import's own work.
type slotTable struct {
	slots int64
	bytes []byte
	file  *spool
	unmap func()
}

func newSlotTable(slots, memoryBytes int64) (slotTable, error) {
	size := slots * slotBytes
	if size <= memoryBytes {
		return slotTable{slots: slots, bytes: make([]byte, size)}, nil
	}
	file, err := newSpool()
	if err != nil {
		return slotTable{}, err
	}
	t := slotTable{slots: slots, file: file}
	if err = file.Truncate(size); err == nil {
		t.bytes, t.unmap, err = file.mapToMemory(int(size))
	}
	if err != nil {
		file.remove()
		return slotTable{}, err
	}
	return t, nil
}

func (t *slotTable) at(i int64) []byte { return t.bytes[i*slotBytes:][:slotBytes] }

// insert stores s, unless a slot has its key already. It returns that slot, or a free one.
func (t *slotTable) insert(s slot) slot {
	// Slots are in the order of their hashes, so that grow passes once through both files.
	home, _ := bits.Mul64(s.key[0], uint64(t.slots))
	for i := int64(home); ; i = (i + 1) % t.slots {
		switch found := decodeSlot(t.at(i)); {
		case found.line == 0:
			for n, word := range [...]uint64{s.key[0], s.key[1], s.record, s.line} {
				binary.LittleEndian.PutUint64(t.at(i)[8*n:], word)
			}
			return found
		case found.key == s.key:
			return found
		}
	}
}

func (t *slotTable) close() {
	if t.file != nil {
		t.unmap()
		t.file.remove()
	}
}
