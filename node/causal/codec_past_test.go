package causal

import (
	"encoding/hex"
	"testing"
)

const rememberedHex = "0202aa000000000000000000000000000000010102bb00000000000000000000000000000001010102" +
	"0c010002000200077b2270223a337d020000010c010101000300077b2270223a357d01010001012c01000100010501013201000007"

// remembering is an object with two siblings, and what they were made of.
func remembering() Object {
	a, b := Actor{NodeID{0xaa}, 1, 1}, Actor{NodeID{0xbb}, 1, 1}
	put := func(o Object, own Actor, ms uint64, s string) Object {
		n, _ := o.PutRemembered(o.Basis(), own, Value{Bytes: []byte(s), TimeMs: ms})
		return n
	}
	o := put(Object{}, a, 1, `{"p":2}`)
	return put(o, a, 2, `{"p":3}`).Join(put(o, b, 3, `{"p":5}`))
}

// TestGoldenRemembering: the bytes of version 2, and of an object that has forgotten.
func TestGoldenRemembering(t *testing.T) {
	if got := hex.EncodeToString(AppendObject(nil, remembering())); got != rememberedHex {
		t.Errorf("the encoding of version 2 changed:\ngot  %s\nwant %s", got, rememberedHex)
	}
	o, _ := Object{}.PutRemembered(Basis{}, Actor{NodeID{1}, 1, 1}, Value{Bytes: []byte("x")})
	plain, _ := Object{}.Put(nil, Actor{NodeID{1}, 1, 1}, Value{Bytes: []byte("x")})
	if !o.Forget().Equal(plain) || o.Equal(plain) {
		t.Error("an object that has forgotten has not the bytes that it always had")
	}
}
