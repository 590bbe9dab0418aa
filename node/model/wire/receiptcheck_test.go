package wire

import (
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"

	"dynamo/node/model/causal"
)

// The receipts of a batch follow the fields that release 0.4 knows, so that release rejects the message.
func TestGoldenBytesOfBatchWithReceipts(t *testing.T) {
	receipts := [][]causal.Receipt{nil, {{ID: causal.WriteID{1}, Request: 2, Dot: causal.Dot{Counter: 3}, ExpiresMs: 4}}}
	entries := []ListEntry{{Key: []byte("a")}, {Key: []byte("b")}}
	zeros := func(n int) string { return strings.Repeat("00", n) }
	encodedReceipts := "00" + "01" + "01" + zeros(22) + "02" + zeros(18) + "0304"
	for _, c := range []struct {
		with, without Message
		suffix        string
	}{
		{&ObjectsPut{Entries: entries, Receipts: receipts}, &ObjectsPut{Entries: entries}, zeros(32) + encodedReceipts},
		{
			&ObjectsPut{Entries: entries, Whole: []causal.Hash{{1}, {2}}, Receipts: receipts},
			&ObjectsPut{Entries: entries, Whole: []causal.Hash{{1}, {2}}},
			encodedReceipts,
		},
		{&Mint{Changes: []*Change{{}}, IDs: []causal.WriteID{{7}}}, &Mint{Changes: []*Change{{}}}, "07" + zeros(15)},
		{&MintReply{Results: []*Minted{{}, {}}, Receipts: receipts}, &MintReply{Results: []*Minted{{}, {}}}, encodedReceipts},
	} {
		kind, encoded := c.with.Kind(), c.with.AppendTo(nil)
		want := hex.EncodeToString(c.without.AppendTo(nil)) + c.suffix
		if got := hex.EncodeToString(encoded); got != want {
			t.Errorf("%s:\n got %s\nwant %s", kind, got, want)
		}
		if back, err := Decode(kind, encoded); err != nil || !reflect.DeepEqual(back, c.with) {
			t.Errorf("%s decodes to %+v, %v; want %+v", kind, back, err, c.with)
		}
		if _, err := Decode(kind, encoded[:len(encoded)-1]); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s without its last byte: got %v, want ErrMalformed", kind, err)
		}
	}
}
