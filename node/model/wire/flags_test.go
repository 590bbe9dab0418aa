package wire

import (
	"bytes"
	"testing"
)

// The flags that keep a reply from counting for a quorum reach the coordinator.
func TestFlagsOfReplies(t *testing.T) {
	for _, tt := range []struct{ reply, without Message }{
		{&ReadReply{CatchingUp: true}, &ReadReply{}},
		{&ReadReply{Full: true}, &ReadReply{}},
		{&ReadManyReply{[]*ReadReply{{CatchingUp: true}, {}}}, &ReadManyReply{[]*ReadReply{{}, {}}}},
		{&ReadManyReply{[]*ReadReply{{Full: true, CatchingUp: true}, {}}}, &ReadManyReply{[]*ReadReply{{CatchingUp: true}, {}}}},
		{&KeysReply{CatchingUp: true}, &KeysReply{}},
		{&KeysReply{Full: true}, &KeysReply{}},
		{&ReceiptsReply{CatchingUp: true}, &ReceiptsReply{}},
		{&ReceiptsCheckReply{[]ReceiptState{ReceiptCatchingUp}}, &ReceiptsCheckReply{[]ReceiptState{ReceiptUnsure}}},
		{&Vote{Accepted: 7, Behind: []string{"n2", "n3"}}, &Vote{Accepted: 7}},
	} {
		encoded := tt.reply.AppendTo(nil)
		decoded, err := Decode(tt.reply.Kind(), encoded)
		if err != nil || !bytes.Equal(decoded.AppendTo(nil), encoded) || bytes.Equal(encoded, tt.without.AppendTo(nil)) {
			t.Errorf("%+v is decoded as %+v, %v", tt.reply, decoded, err)
		}
	}
}
