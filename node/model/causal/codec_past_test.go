package causal

import (
	"encoding/hex"
	"testing"

	"pgregory.net/rapid"
)

const goldenV2Hex = "0202aa000000000000000000000000000000010102bb00000000000000000000000000000001010102" +
	"0c010002000200077b2270223a337d020000010c010101000300077b2270223a357d01010001012c01000100010501013201000007"

// goldenV2 returns an object with two siblings and their ancestors.
func goldenV2() Object {
	a, b := Actor{NodeID{0xaa}, 1, 1}, Actor{NodeID{0xbb}, 1, 1}
	put := func(o Object, own Actor, ms uint64, s string) Object {
		n, _ := o.PutWithHistory(o.Basis(), own, Value{Bytes: []byte(s), TimeMs: ms})
		return n
	}
	o := put(Object{}, a, 1, `{"p":2}`)
	return put(o, a, 2, `{"p":3}`).Join(put(o, b, 3, `{"p":5}`))
}

// TestGoldenObjectV2 checks the bytes of format 2, and those of an object after WithoutHistory.
func TestGoldenObjectV2(t *testing.T) {
	if got := hex.EncodeToString(AppendObject(nil, goldenV2())); got != goldenV2Hex {
		t.Errorf("the encoding of version 2 changed:\ngot  %s\nwant %s", got, goldenV2Hex)
	}
	o, _ := Object{}.PutWithHistory(Basis{}, Actor{NodeID{1}, 1, 1}, Value{Bytes: []byte("x")})
	plain, _ := Object{}.Put(nil, Actor{NodeID{1}, 1, 1}, Value{Bytes: []byte("x")})
	if !o.WithoutHistory().Equal(plain) || o.Equal(plain) {
		t.Error("the encoding after WithoutHistory has changed")
	}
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
		p, s := commonAffixes(above, d.difference(above))
		if canonical := p == prefix && s == suffix; canonical != (d.err == nil) {
			t.Fatalf("the longest affixes are %d and %d, and the error is %v", p, s, d.err)
		}
	})
}
