package receiptlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/storage/store/internal/engine"
)

// Dirty has the receipts of a tree that the database lacks, in the order of their writes. Unlike dirty
// records, they accumulate with every write, so they have no pointers for the garbage collector to follow.
type Dirty struct {
	// blocks have the keys and values. A block never grows, so nothing is copied twice.
	blocks    [][]byte
	places    []receiptPlace
	usedBytes int64
	// Only Find uses the index, under the lock of the tree's view. It first adds the receipts since its last call.
	index struct {
		// latest maps the hash at the end of a key to the last receipt with it. earlier has, for each receipt, the one
		// before it with the same hash. Both count from 1, and 0 is none.
		latest  map[uint64]uint32
		earlier []uint32
	}
}

// receiptPlace locates the key and the value of a receipt.
type receiptPlace struct{ block, start, end uint32 }

const (
	// dirtyReceiptOverheadBytes is about what a receipt takes beside its key and value, now or in a memtable.
	dirtyReceiptOverheadBytes = 80
	// Blocks double up to maxReceiptBlockBytes, because most trees of a large cluster have few receipts.
	maxReceiptBlockBytes = 8 << 10
)

func lastHashOf(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-receiptHashBytes:]) }

// Len returns the number of receipts.
func (d *Dirty) Len() int { return len(d.places) }

// Size returns the sum of the results of Add.
func (d *Dirty) Size() int64 { return d.usedBytes + int64(d.Len())*dirtyReceiptOverheadBytes }

func (d *Dirty) at(i int) engine.Entry { return d.entryAt(d.places[i]) }

func (d *Dirty) entryAt(p receiptPlace) engine.Entry {
	entry := d.blocks[p.block][p.start:p.end:p.end]
	return engine.Entry{Key: entry[:receiptKeyBytes], Value: entry[receiptKeyBytes:]}
}

// Add appends a receipt, and returns by how many bytes the memory has grown.
func (d *Dirty) Add(e engine.Entry) (growth int64) {
	size, last := len(e.Key)+len(e.Value), len(d.blocks)-1
	if last < 0 || len(d.blocks[last])+size > cap(d.blocks[last]) {
		d.blocks = append(d.blocks, slices.Grow([]byte(nil), max(size, int(min(d.usedBytes, maxReceiptBlockBytes)))))
		last++
	}
	start := len(d.blocks[last])
	d.blocks[last] = append(append(d.blocks[last], e.Key...), e.Value...)
	d.places = append(d.places, receiptPlace{uint32(last), uint32(start), uint32(start + size)})
	d.usedBytes += int64(size)
	return int64(size + dirtyReceiptOverheadBytes)
}

// Find returns the latest value of a key, or nil. It takes amortized constant time.
func (d *Dirty) Find(key []byte) []byte {
	index := &d.index
	if index.latest == nil && d.Len() > 0 {
		index.latest = make(map[uint64]uint32, d.Len())
	}
	for i := len(index.earlier); i < d.Len(); i++ {
		hash := lastHashOf(d.at(i).Key)
		index.earlier = append(index.earlier, index.latest[hash])
		index.latest[hash] = uint32(i + 1)
	}
	for n := index.latest[lastHashOf(key)]; n > 0; n = index.earlier[n-1] {
		if e := d.at(int(n - 1)); bytes.Equal(e.Key, key) {
			return e.Value
		}
	}
	return nil
}

// Write adds the receipts to b, in key order. Of those with the same key, the latest comes last.
func (d *Dirty) Write(b *pebble.Batch) (err error) {
	sorted := slices.Clone(d.places)
	slices.SortFunc(sorted, func(p, q receiptPlace) int {
		return cmp.Or(bytes.Compare(d.entryAt(p).Key, d.entryAt(q).Key), cmp.Compare(p.block, q.block), cmp.Compare(p.start, q.start))
	})
	for _, p := range sorted {
		e := d.entryAt(p)
		err = errors.Join(err, b.Set(e.Key, e.Value, nil))
	}
	return err
}

// Keys returns the database keys of the receipts.
func (d *Dirty) Keys() []string {
	keys := make([]string, d.Len())
	for i := range keys {
		keys[i] = string(d.at(i).Key)
	}
	return keys
}
