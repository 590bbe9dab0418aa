package wire

import (
	"bytes"
	"testing"
)

func TestWithoutFull(t *testing.T) {
	for _, tt := range []struct{ reply, older Message }{
		{&ReadReply{Full: true}, &ReadReply{}},
		{&ReadManyReply{[]*ReadReply{{Full: true, CatchingUp: true}, {}}}, &ReadManyReply{[]*ReadReply{{CatchingUp: true}, {}}}},
		{&KeysReply{Full: true}, &KeysReply{}},
	} {
		encoded, older := tt.reply.AppendTo(nil), tt.older.AppendTo(nil)
		decoded, err := Decode(tt.reply.Kind(), encoded)
		if err != nil || !bytes.Equal(decoded.AppendTo(nil), encoded) || bytes.Equal(encoded, older) {
			t.Errorf("%+v is decoded as %+v, %v", tt.reply, decoded, err)
		}
		WithoutFull(tt.reply)
		if got := tt.reply.AppendTo(nil); !bytes.Equal(got, older) {
			t.Errorf("got %x, want %x", got, older)
		}
	}
}
