package causal

import (
	"encoding/hex"
	"testing"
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
