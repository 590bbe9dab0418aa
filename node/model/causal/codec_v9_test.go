package causal

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"dynamo/internal/assert"
)

const secret = "hunter2"

func sampleRequest() Request {
	return Request{Value: Value{Bytes: []byte(secret), ContentType: "a/b", TimeMs: 5, ExpiresMs: 9}, ID: "id", NeedsValue: true}
}

// asOperation returns c with all fields of format 9.
func asOperation(c Change) Change {
	c.Flags |= InTimeOrder | AsRequest | ExtendsDeadline
	c.ClearedMs, c.DefaultExpiresMs = 3, 4
	return c.WithRequest(new(sampleRequest()))
}

func goldenV9() Object {
	o := goldenV7()
	o.Versions[0].History.Change = asOperation(o.Versions[0].History.Change)
	return o
}

func TestGoldenObjectV9(t *testing.T) {
	want := fromHex(t, "09 01", writer1Hex, "02",
		"01 dc", goldenSiblingHex, "01 0000000000000007 09 01 02 0202 0100",
		"ed 14 01016b0176", goldenIDHex, "61 03612d62 07", "1d 07 03 04", "14 01 026964 00 05 03612f62 07 68756e74657232 01 09", "20 08 01 01 0135",
		"01 8d 01000100 05 00 000000 0100 00 43 06 01")
	if got := AppendObject(nil, goldenV9()); !bytes.Equal(got, want) {
		t.Errorf("got  %x\nwant %x", got, want)
	}
	got, err := DecodeObject(want)
	if err != nil || !reflect.DeepEqual(got, goldenV9()) {
		t.Fatalf("decoded %+v, %v", got, err)
	}
	if request, found := got.Versions[0].Request(); !found || !reflect.DeepEqual(request, sampleRequest()) {
		t.Errorf("got the request %+v, %v", request, found)
	}
	if size := SizeOf(goldenV9()); size < len(want) {
		t.Errorf("SizeOf is %d for %d bytes", size, len(want))
	}
	forEachDamage(want, func(b []byte) {
		o, err := DecodeObject(b)
		if err == nil && !bytes.Equal(AppendObject(nil, o), b) {
			t.Errorf("%x is accepted, but not canonical", b)
		}
		for i := range o.Versions {
			o.Versions[i].Request() // must not panic
		}
	})
}

func TestLogEntryV9(t *testing.T) {
	v := goldenV9().Versions[0]
	entry := AppendLogEntry(nil, v)
	if s, err := DecodeSummary(v.Dot(), entry); err != nil || s != v.Summary() {
		t.Errorf("got summary %+v, %v; want %+v", s, err, v.Summary())
	}
	forEachDamage(entry, func(b []byte) { checkLogEntry(t, b) })
}

// operations returns the object after n operations on a large value, and all its versions.
func operations(n int) (o Object, versions []Version) {
	for i := 1; i <= n; i++ {
		batch := editOf(o, i)
		batch.Drafts[0].Change = asOperation(Change{ID: WriteID{byte(i)}})
		batch.Drafts[0].Value.ExpiresMs = 1000
		var minted []Version
		o, minted = o.PutBatch(batch, writer(1))
		versions = append(versions, minted...)
	}
	return o, versions
}

func TestPackedEntryKeepsRequest(t *testing.T) {
	_, versions := operations(2)
	source := mustSource(t, versions[1])
	entry, _ := AppendPackedEntry(nil, versions[0], source)
	packed, err := DecodePackedEntry(entry)
	assert.OK(t, err)
	if packed.Outline.IsOperation() {
		t.Error("the outline has the request")
	}
	v, err := packed.Unpack(always(source.Bytes))
	assert.OK(t, err)
	if request, _ := v.Request(); !reflect.DeepEqual(request, sampleRequest()) {
		t.Errorf("got the request %+v", request)
	}
}

func TestRequestsAreErased(t *testing.T) {
	o, _ := operations(3)
	stored, err := DecodeStored(AppendObject(nil, o))
	assert.OK(t, err)
	if !bytes.Contains(AppendObject(nil, stored), []byte(secret)) {
		t.Fatal("the object has no request")
	}
	for name, erased := range map[string]Object{"purge": stored.Erase(1), "expiry": stored.Expire(1000)} {
		if bytes.Contains(AppendObject(nil, erased), []byte(secret)) {
			t.Errorf("a request is left after the %s", name)
		}
	}
}

func TestTokenIsFromPut(t *testing.T) {
	k, now := NewTokenKey("c", ""), time.UnixMilli(1)
	sent := sampleToken(TokenVersion)
	sent.IsFromPut = true
	if token, err := k.OpenToken(k.SealToken("ks", nil, sent, now), "ks", nil, now, time.Hour); err != nil || !token.IsFromPut {
		t.Errorf("got %+v, %v", token, err)
	}
}
