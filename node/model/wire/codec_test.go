package wire

import (
	"reflect"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

// The codec stays on the stack only as long as the compiler inlines encode and the iterators.
func TestEncodingDoesNotAllocate(t *testing.T) {
	buffer := make([]byte, 0, 4096)
	for _, m := range sampleMessages() {
		if n := testing.AllocsPerRun(10, func() { m.AppendTo(buffer) }); n > 0 {
			t.Errorf("%s: %v allocations", m.Kind(), n)
		}
	}
}

// With the race detector, this finds a code method that assigns to a field while it encodes.
func TestConcurrentEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for _, kind := range Kinds() {
			m := kind.Empty()
			fill(t, reflect.ValueOf(m).Elem())
			var other []byte
			var wg sync.WaitGroup
			wg.Go(func() { other = m.AppendTo(nil) })
			own := m.AppendTo(nil)
			wg.Wait()
			if string(own) != string(other) {
				t.Fatalf("%s encodes to %x and to %x", kind, own, other)
			}
		}
	})
}

func TestRootsReplyWithUnknownFlag(t *testing.T) {
	if m, err := Decode(KindRootsReply, []byte{4, 0}); err == nil {
		t.Errorf("got %+v, want an error", m)
	}
}
