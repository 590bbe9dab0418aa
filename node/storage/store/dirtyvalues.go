package store

import (
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/storage/store/internal/engine"
)

// dirtyValues maps database keys to values that are newer than the database. A nil value is a deletion.
type dirtyValues map[string][]byte

// dirtyValueOverheadBytes is about the memory of an element of dirtyValues, apart from its key and value.
const dirtyValueOverheadBytes = 80

// set adds or replaces an entry, and returns by how many bytes the memory has grown.
func (d *dirtyValues) set(e engine.Entry) (growth int64) {
	if *d == nil {
		*d = make(dirtyValues)
	}
	if old, ok := (*d)[string(e.Key)]; ok {
		growth = int64(cap(e.Value) - cap(old))
	} else {
		growth = int64(len(e.Key) + cap(e.Value) + dirtyValueOverheadBytes)
	}
	(*d)[string(e.Key)] = e.Value
	return growth
}

// size returns the sum of the results of set.
func (d dirtyValues) size() (bytes int64) {
	for key, value := range d {
		bytes += int64(len(key) + cap(value) + dirtyValueOverheadBytes)
	}
	return bytes
}

// write adds the entries to b, in key order.
func (d dirtyValues) write(b *pebble.Batch) (err error) {
	for _, key := range slices.Sorted(maps.Keys(d)) {
		err = errors.Join(err, setOrDelete(b, []byte(key), d[key], false))
	}
	return err
}
