package receiptlog

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"pgregory.net/rapid"

	"dynamo/node/storage/store/internal/engine"
)

func TestDirtyReceiptsBehaveLikeAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var d Dirty
		model, size := map[string]string{}, int64(0)
		for range rapid.IntRange(0, 200).Draw(t, "steps") {
			key := make([]byte, receiptKeyBytes) // some keys are equal, and others have only the same hash
			key[1], key[len(key)-1] = rapid.ByteMax(3).Draw(t, "period"), rapid.ByteMax(20).Draw(t, "hash")
			if rapid.Bool().Draw(t, "adds") {
				value := bytes.Repeat([]byte{byte(d.Len())}, rapid.IntRange(1, 300).Draw(t, "length"))
				size += d.Add(engine.Entry{Key: key, Value: value})
				model[string(key)] = string(value)
			} else if got := d.Find(key); string(got) != model[string(key)] {
				t.Fatalf("%x: got %x, want %x", key, got, model[string(key)])
			}
		}
		var b pebble.Batch
		if err := d.Write(&b); err != nil || d.Size() != size {
			t.Fatalf("got size %d, %v; want %d", d.Size(), err, size)
		}
		written, keys := map[string]string{}, []string{}
		for r := b.Reader(); len(r) > 0; {
			_, key, value, _, _ := r.Next()
			written[string(key)], keys = string(value), append(keys, string(key))
		}
		if !maps.Equal(written, model) || !slices.IsSorted(keys) {
			t.Fatalf("wrote %x in the order %x, want %x", written, keys, model)
		}
	})
}
