package store

import (
	"errors"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/causal"
	"dynamo/node/record"
)

// withSuccessor supersedes the value of o by one of the given size that differs in a byte.
func withSuccessor(o causal.Object, n, valueBytes int) causal.Object {
	v := causal.Value{Bytes: make([]byte, valueBytes), ContentType: "application/json"}
	v.Bytes[valueBytes/2] = byte(n)
	o, _ = o.PutWithHistory(o.Basis(), testActor(byte(1+n%3)), v)
	return o
}

func TestWriteKeepsThePastDecoded(t *testing.T) {
	s, ref := mustOpen(t, testOptions(vfs.NewMem(), 1)), own(0, 1, "k")
	var previous Record
	for n := range 40 {
		written := mustUpdate(t, s, ref, Buffered, func(r Record) (Record, error) {
			return Record{Object: withSuccessor(r.Object, n, 1024), Own: testActor(1)}, nil
		})
		got, err := s.Get(ref)
		if err != nil || !got.Object.Equal(written.Object) || got.Own != written.Own {
			t.Fatalf("write %d: got %+v, %v; want %+v", n, got, err, written)
		}
		for i := 1; i < len(got.Object.Past); i++ {
			if &got.Object.Past[i].Bytes[0] != &previous.Object.Past[i-1].Bytes[0] {
				t.Fatalf("write %d has rebuilt past version %d", n, i)
			}
		}
		previous = got
	}
}

// The cache counts the memory of a past, both when it has just been decoded and after writes have replaced
// half or all of it.
func TestCacheCountsThePast(t *testing.T) {
	for _, c := range []struct{ valueBytes, writes int }{{20, 0}, {20, 16}, {1100, 16}, {1100, 40}, {9000, 8}} {
		var full causal.Object
		for n := range 40 {
			full = withSuccessor(full, n, c.valueBytes)
		}
		var h recordCache
		var e record.Encoder
		h.setLimit(1 << 30)
		for i := range 100 {
			key := mustKey(t, own(0, 1, numberedKey(i)))
			var entry cacheEntry
			entry.raw, _ = e.Encode(key, Record{Object: full})
			r, err := entry.decode(key)
			for n := 0; n < c.writes && err == nil; n++ {
				next := withSuccessor(r.Object, 40+n, c.valueBytes)
				raw, encoded := e.Encode(key, Record{Object: next})
				r.Object, err = next.Retain(encoded, r.Object)
				entry = newCacheEntry(raw, causal.Hash{1}, partsOf(next))
				entry.setDecoded(r)
			}
			if err != nil {
				t.Fatal(err)
			}
			h.write(key, entry)
		}
		counted, _ := h.size()
		before := heapBytes()
		h.clear()
		if used := before - heapBytes(); used < counted*8/10 || used > counted*21/20 {
			t.Errorf("%+v: the cache counts %d bytes, and takes %d", c, counted, used)
		}
		runtime.KeepAlive(&h)
	}
}

func TestUnexpectedResultIsNotStored(t *testing.T) {
	s, ref := mustOpen(t, testOptions(vfs.NewMem(), 1)), own(0, 1, "k")
	first := mustUpdate(t, s, ref, Buffered, write("a"))
	m := Mutation{Ref: ref, Update: write("b"), Expect: first.Object.Hash()}
	if err := s.Mutate(t.Context(), m, Sync); !errors.Is(err, ErrUnexpected) {
		t.Fatalf("got %v, want ErrUnexpected", err)
	}
	wantValue(t, s, ref, "a")
	m.Expect = withValue(first, "b").Object.Hash()
	if err := s.Mutate(t.Context(), m, Sync); err != nil {
		t.Fatal(err)
	}
	wantValue(t, s, ref, "b")
}
