package wire

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
)

// TestGoldenBytesOfDeltas covers the optional fields that need storage format 5.
func TestGoldenBytesOfDeltas(t *testing.T) {
	target := Target{"k", 2, []byte("a")}
	dots := causal.DotsOf(causal.Dot{Actor: causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 2}, Counter: 3})
	const targetHex = "016b" + "0000000000000002" + "0161"
	dotsHex := "01" + "09" + strings.Repeat("00", 15) + "01020300"
	read := &Read{Target: target, WantObject: true, Have: dots}
	for _, tt := range []struct {
		m    Message
		want string
	}{
		{read, "0a" + targetHex + strings.Repeat("00", 16) + dotsHex},
		{&History{Target: target, Dots: dots, Values: true, Packed: true}, "03" + targetHex + dotsHex},
		{changeOf(target, Change{Brief: true}), "00000000000000" + "08" + targetHex + "0000000000000000"},
		{changeOf(target, Change{Flags: causal.Reset}), "00000000000000" + "20" + targetHex + "0000000000000000" + "01"},
		{changeOf(target, Change{Write: kv.Write{MustNotGrow: true}}), "00000000000000" + "00" + targetHex + "0000000000000000" + "0001"},
		{changeOf(target, Change{Write: kv.Write{RefuseIfExpired: true}}), "00000000000000" + "00" + targetHex + "0000000000000000" + "0002"},
		{changeOf(target, Change{Write: kv.Write{Late: true}}), "00000000000000" + "10" + targetHex + "0000000000000000"},
		{changeOf(target, Change{Write: kv.Write{RefuseIfGone: true}}), "00000000000000" + "40" + targetHex + "0000000000000000"},
		{changeOf(target, Change{Write: kv.Write{MarkIfGone: true}}), "00000000000000" + "80" + targetHex + "0000000000000000"},
		{&ChangeReply{Object: []byte{7}, Brief: true, Result: kv.Result{ETag: "e", ExpiresMs: 5}}, "01070000" + "10" + "0165" + "05"},
		{&ChangeReply{Object: []byte{7}, Result: kv.Result{StoredMs: 5}}, "01070000" + "20" + "05"},
	} {
		b := tt.m.AppendTo(nil)
		if got := hex.EncodeToString(b); got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.m.Kind(), got, tt.want)
		}
		back, err := Decode(tt.m.Kind(), b)
		if err != nil || !reflect.DeepEqual(back, tt.m) {
			t.Errorf("%s: got %+v and error %v, want %+v", tt.m.Kind(), back, err, tt.m)
		}
	}
	if peeked, ok := PeekRead(read.AppendTo(nil)); !ok || !peeked.AcceptsPacked {
		t.Errorf("PeekRead returns %+v and %v for a read with dots", peeked, ok)
	}
}
