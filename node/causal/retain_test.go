package causal

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// A replica that retains each of its states, and loses every message and older encoding, holds what
// it would decode.
func TestRetainMatchesDecode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var held Object
		var stored []byte
		other := Object{}
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			var next Object
			var message []byte
			states := []Object{mustDecode(t, AppendObject(nil, held)), other, {}}
			switch rapid.IntRange(0, 5).Draw(t, "action") {
			case 0, 1:
				next, _ = held.PutBatch(drawBatch(t, states), writer(1))
			case 2, 3:
				other, _ = other.Join(rapid.SampledFrom(states).Draw(t, "joined")).PutBatch(drawBatch(t, states), writer(2))
				message = AppendObject(nil, other)
				next = held.Join(mustDecode(t, message))
			case 4:
				next = held.Expire(rapid.Uint64Range(1, 2).Draw(t, "now"))
			default:
				next = held.ErasePast()
			}
			encoded := AppendObject(nil, next)
			retained, err := next.Retain(encoded, held)
			if err != nil {
				t.Fatal(err)
			}
			clear(message)
			clear(stored)
			held, stored = retained, encoded
			want := mustDecode(t, encoded)
			if !slices.EqualFunc(held.Past, want.Past, sameWrite) || !bytes.Equal(AppendObject(nil, held), encoded) {
				t.Fatalf("retained %+v, want %+v", held, want)
			}
			checkDecode(t, encoded)
		}
	})
}

func mustDecode(t *rapid.T, encoded []byte) Object {
	o, err := DecodeObject(encoded)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestCommonAffixes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(name string) []byte {
			b := make([]byte, rapid.IntRange(0, 600).Draw(t, name))
			for i := 0; len(b) > 0 && i < rapid.IntRange(0, 2).Draw(t, "changes"); i++ {
				b[rapid.IntRange(0, len(b)-1).Draw(t, "at")] = 1
			}
			return b
		}
		a, b := draw("a"), draw("b")
		wantPrefix, wantSuffix, n := 0, 0, min(len(a), len(b))
		for wantPrefix < n && a[wantPrefix] == b[wantPrefix] {
			wantPrefix++
		}
		for wantPrefix+wantSuffix < n && a[len(a)-1-wantSuffix] == b[len(b)-1-wantSuffix] {
			wantSuffix++
		}
		if prefix, suffix := commonAffixes(a, b); prefix != wantPrefix || suffix != wantSuffix {
			t.Fatalf("got %d and %d, want %d and %d", prefix, suffix, wantPrefix, wantSuffix)
		}
	})
}

// Of all deltas that make a value, the decoder accepts only the one that the encoder writes.
func TestOnlyTheLongestAffixesDecode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.SliceOfN(rapid.ByteRange('a', 'b'), 0, 4)
		above, middle := text.Draw(t, "above"), text.Draw(t, "middle")
		prefix := rapid.IntRange(0, len(above)).Draw(t, "prefix")
		suffix := rapid.IntRange(0, len(above)-prefix).Draw(t, "suffix")
		d := decoder{b: appendBytes([]byte{byte(prefix), byte(suffix)}, middle)}
		p, s := commonAffixes(above, d.difference(above).value)
		if canonical := p == prefix && s == suffix; canonical != (d.err == nil) {
			t.Fatalf("the longest affixes are %d and %d, and the error is %v", p, s, d.err)
		}
	})
}
