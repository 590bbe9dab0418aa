package record

import (
	"bytes"
	"encoding/hex"
	"testing"

	"dynamo/node/model/causal"
)

func TestGapKey(t *testing.T) {
	ref := Ref{Partition: 3, Keyspace: 7, Key: []byte("k")}
	key := GapKey(ref)
	if got, want := hex.EncodeToString(key), "67"+"00000003"+"0000000000000007"+"6b"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if back, err := DecodeGapKey(key); err != nil || back.Tree() != ref.Tree() || !bytes.Equal(back.Key, ref.Key) {
		t.Errorf("decoded %v, error %v", back, err)
	}
	if _, err := DecodeGapKey(LogLostKey()); err == nil {
		t.Error("the mark of a lost log decodes as a gap")
	}
}

func FuzzDecodeGap(f *testing.F) {
	f.Add(causal.AppendDots(nil, causal.DotsOf(causal.Dot{Actor: causal.Actor{Incarnation: 1, Seq: 1}, Counter: 5})))
	f.Fuzz(func(t *testing.T, body []byte) {
		key := GapKey(Ref{Key: []byte("k")})
		dots, err := DecodeGap(key, AppendBlob(nil, key, body))
		if err != nil {
			return
		}
		if back, err := DecodeGap(key, EncodeGap(key, dots)); err != nil || !back.Equal(dots) {
			t.Errorf("%v decodes to %v, error %v", dots, back, err)
		}
	})
}
