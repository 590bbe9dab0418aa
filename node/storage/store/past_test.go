package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

// withSuccessor supersedes the value of o by one of the given size that differs in a byte.
func withSuccessor(o causal.Object, n, valueBytes int) causal.Object {
	v := causal.Value{Bytes: make([]byte, valueBytes), ContentType: "application/json"}
	v.Bytes[valueBytes/2] = byte(n)
	o, _ = o.PutWithHistory(o.Basis(), testActor(byte(1+n%3)), v)
	return o
}

func TestPastStaysEncoded(t *testing.T) {
	s, ref := mustOpen(t, testOptions(vfs.NewMem(), 1)), own(0, 1, "k")
	var want causal.Object
	for n := range 40 {
		if n%2 == 0 {
			s.cache.Clear()
		}
		written := mustUpdate(t, s, ref, Buffered, func(r Record) (Record, error) {
			return Record{Object: withSuccessor(r.Object, n, 1024), Own: testActor(1)}, nil
		})
		want = withSuccessor(want, n, 1024)
		if cached, _ := s.cache.Get(mustKey(t, ref)); n > 3 && cached.Decoded.Get() == nil {
			t.Fatalf("write %d has not cached the index of its past", n)
		}
		got, err := s.Get(ref)
		if err != nil || !got.Object.Equal(want) || got.Own != testActor(1) {
			t.Fatalf("write %d: got %+v, %v; want %+v", n, got, err, want)
		}
		if n > 3 && (len(written.Object.Past) != 1 || len(got.Object.Past) != 0) { // the first writes add actors
			t.Fatalf("write %d has decoded %d past versions, and the read %d", n, len(written.Object.Past), len(got.Object.Past))
		}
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
	assert.OK(t, s.Mutate(t.Context(), m, Sync))
	wantValue(t, s, ref, "b")
}
