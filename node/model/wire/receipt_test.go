package wire

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"

	"dynamo/node/model/causal"
)

func TestReadCarriesLookup(t *testing.T) {
	receipt := causal.Receipt{ID: causal.WriteID{7}, Dot: causal.Dot{Actor: causal.Actor{Node: causal.NodeID{9}, Seq: 2}, Counter: 3}}
	read := &Read{Target: Target{"k", 2, []byte("a")}, Receipts: []causal.WriteID{receipt.ID}}
	noHash := strings.Repeat("00", 16)
	for _, tt := range []struct {
		m Message
		// head is the encoding up to the list, and element that of its only element.
		head    string
		element []byte
	}{
		{read, "10" + "016b" + "0000000000000002" + "0161" + noHash, receipt.ID[:]},
		{&ReadReply{Receipts: []causal.Receipt{receipt}}, noHash + "00" + "04", causal.AppendReceipt(nil, receipt)},
	} {
		b := tt.m.AppendTo(nil)
		if got, want := hex.EncodeToString(b), tt.head+"01"+hex.EncodeToString(tt.element); got != want {
			t.Errorf("%s:\n got %s\nwant %s", tt.m.Kind(), got, want)
		}
		if back, err := Decode(tt.m.Kind(), b); err != nil || !reflect.DeepEqual(back, tt.m) {
			t.Errorf("%s: got %+v and error %v, want %+v", tt.m.Kind(), back, err, tt.m)
		}
		if _, err := Decode(tt.m.Kind(), append(b[:len(tt.head)/2], 0)); err == nil {
			t.Errorf("%s: an empty list is accepted", tt.m.Kind())
		}
	}
	if peeked, ok := PeekRead(read.AppendTo(nil)); !ok || !reflect.DeepEqual(peeked.Receipts, read.Receipts) {
		t.Errorf("PeekRead returns %+v and %v", peeked, ok)
	}
}
