package wire

import (
	"bytes"
	"reflect"
	"testing"
)

func TestWithoutCatchingUp(t *testing.T) {
	for _, tt := range []struct{ reply, older Message }{
		{&ReadReply{CatchingUp: true}, &ReadReply{Unsure: true}},
		{&ReadManyReply{[]*ReadReply{{CatchingUp: true}, {}}}, &ReadManyReply{[]*ReadReply{{Unsure: true}, {}}}},
		{&KeysReply{CatchingUp: true}, &KeysReply{Unsure: true}},
		{&ReceiptsReply{CatchingUp: true}, &ReceiptsReply{Unsure: true}},
		{&ReceiptsCheckReply{[]ReceiptState{ReceiptCatchingUp}}, &ReceiptsCheckReply{[]ReceiptState{ReceiptUnsure}}},
		{&Vote{Accepted: 7, Behind: []string{"n2", "n3"}}, nil},
	} {
		encoded := tt.reply.AppendTo(nil)
		decoded, err := Decode(tt.reply.Kind(), encoded)
		if err != nil || !bytes.Equal(decoded.AppendTo(nil), encoded) {
			t.Errorf("%+v is decoded as %+v, %v", tt.reply, decoded, err)
		}
		ok := WithoutCatchingUp(tt.reply)
		if ok != (tt.older != nil) || (ok && !reflect.DeepEqual(tt.reply, tt.older)) {
			t.Errorf("got %+v, %t; want %+v", tt.reply, ok, tt.older)
		}
	}
}
