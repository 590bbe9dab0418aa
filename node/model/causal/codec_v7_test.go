package causal

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// goldenV7 is goldenV3 with flags and a mark on its sibling.
func goldenV7() Object {
	o := goldenV3()
	o.Versions[0].History.Flags = Reset | SawMark
	o.Versions[0].History.Mark = &Mark{Reason: "a-b", SinceMs: 7}
	return o
}

func TestGoldenObjectV7(t *testing.T) {
	want := fromHex(t, "07 01", writer1Hex, "02",
		"01 dc", goldenSiblingHex, "01 0000000000000007 09 01 02 0202 0100",
		"ed 14 01016b0176", goldenIDHex, "21 03612d62 07", "05 20 08 01 01 0135",
		"01 8d 01000100 05 00 000000 0100 00 43 06 01")
	if got := AppendObject(nil, goldenV7()); !bytes.Equal(got, want) {
		t.Errorf("got  %x\nwant %x", got, want)
	}
	if got, err := DecodeObject(want); err != nil || !reflect.DeepEqual(got, goldenV7()) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if size := SizeOf(goldenV7()); size < len(want) {
		t.Errorf("SizeOf is %d for %d bytes", size, len(want))
	}
	forEachDamage(want, func(b []byte) {
		if o, err := DecodeObject(b); err == nil && !bytes.Equal(AppendObject(nil, o), b) {
			t.Errorf("%x is accepted, but not canonical", b)
		}
	})
}

func TestLogEntryV7(t *testing.T) {
	v := goldenV7().Versions[0]
	entry := AppendLogEntry(nil, v)
	if s, err := DecodeSummary(v.Dot(), entry); err != nil || s.Flags != Reset|SawMark {
		t.Errorf("got summary %+v, %v", s, err)
	}
	forEachDamage(entry, func(b []byte) { checkLogEntry(t, b) })
}

// An object needs format 7 for as long as a past version does, even if that stays encoded.
func TestFormatOfEncodedPastV7(t *testing.T) {
	var o Object
	for i := range maxPastVersions + 2 {
		change := Change{ID: WriteID{byte(i + 1)}}
		if i == 0 {
			change.Flags, change.Mark = KeepsDeadline, &Mark{Reason: "expired", SinceMs: 1}
		}
		o, _ = o.PutBatch(Batch{Drafts: []Draft{{Value: Value{Bytes: []byte{byte(i)}}, Change: change, Seen: o.Basis().All()}}}, writer(1))
		b := AppendObject(nil, o)
		want := objectV7
		if i > maxPastVersions {
			want = objectV3
		}
		if _, err := DecodeObject(b); err != nil || int(b[0]) != want {
			t.Fatalf("after %d writes: format %d, %v; want format %d", i+1, b[0], err, want)
		}
		var err error
		o, err = DecodeStored(b)
		assert.OK(t, err)
	}
}

func TestTokenTagsWrites(t *testing.T) {
	k, now := NewTokenKey("c", ""), time.UnixMilli(1)
	sent := sampleToken(TokenVersion)
	sent.TagsWrites, sent.Marked = true, true
	token, err := k.OpenToken(k.SealToken("ks", nil, sent, now), "ks", nil, now, time.Hour)
	if err != nil || !token.TagsWrites || !token.Marked {
		t.Fatalf("got %+v, %v", token, err)
	}
	a, b := token.WriteID("a", Value{}), token.WriteID("", Value{})
	token.Nonce[0]++
	if other := token.WriteID("a", Value{}); a == b || a.ContextTag() != b.ContextTag() || a.ContextTag() == other.ContextTag() {
		t.Errorf("got the ids %x and %x for one context, and %x for another", a, b, other)
	}
}
