package causal

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
)

// logDocument stores a version with a document, and returns it with the document's entry as a log would.
func logDocument(t assert.T, doc Document, result Value) (v, entry Version) {
	b := Batch{Drafts: []Draft{{Value: result, Change: Change{ID: WriteID{1}, Flags: MergesDocument}, Document: doc.Encode(&result)}}}
	o, minted := Object{}.PutBatch(b, writer(1))
	entry, err := DecodeLogEntry(AppendLogEntry(nil, DocumentEntries(&b, minted)[0]))
	assert.OK(t, err)
	if !DocumentDots(o.All()).Equal(entry.Label) || !WithDocuments(o.Heads()).Minus(o.Heads()).Equal(entry.Label) {
		t.Fatal("the entry has another dot than the one that is looked up and erased")
	}
	return minted[0], entry
}

func TestDocumentRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.Custom(func(t *rapid.T) Value {
			if rapid.Bool().Draw(t, "deleted") {
				return Value{Deleted: true}
			}
			part := rapid.SliceOfN(rapid.Byte(), 0, 20)
			shared := bytes.Repeat([]byte("0123456789"), rapid.IntRange(0, 100).Draw(t, "shared"))
			return Value{
				Bytes:       bytes.Join([][]byte{part.Draw(t, "head"), part.Draw(t, "tail")}, shared),
				ContentType: rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "type"), TimeMs: rapid.Uint64().Draw(t, "time"),
			}
		})
		want := Document{Base: value.Draw(t, "base"), Value: value.Draw(t, "value"), Resolver: ResolverTag{7}, FoundExpired: rapid.Bool().Draw(t, "expired")}
		want.OrderMs = rapid.Uint64().Draw(t, "order")
		v, entry := logDocument(t, want, value.Draw(t, "result"))
		got, err := DecodeDocument(&entry, &v)
		assert.OK(t, err)
		if got.Base.Compare(want.Base) != 0 || got.Value.Compare(want.Value) != 0 || got.LacksValues ||
			got.Resolver != want.Resolver || got.FoundExpired != want.FoundExpired ||
			got.OrderMs != want.OrderMs || HasOrder(&entry) != (want.OrderMs != 0) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		v.History.ID[0]++
		if _, err := DecodeDocument(&entry, &v); err == nil {
			t.Fatal("the document passes for that of another write")
		}
	})
}

func TestDocumentSizeFollowsItsDifferences(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	newValue := func() Value {
		v := Value{Bytes: make([]byte, 200<<10)}
		_, _ = random.Read(v.Bytes)
		return v
	}
	edit := func(v Value, at ...int) Value {
		v.Bytes = bytes.Clone(v.Bytes)
		for _, i := range at {
			v.Bytes[i]++
		}
		return v
	}
	base := newValue()
	doc := Document{Base: base, Value: edit(base, 10, 150_000), Resolver: ResolverTag{7}}
	for name, c := range map[string]struct {
		result      Value
		lacksValues bool
	}{
		"distant edits":  {edit(doc.Value, 20, 190_000), false},
		"nothing shared": {newValue(), true},
	} {
		v, entry := logDocument(t, doc, c.result)
		got, err := DecodeDocument(&entry, &v)
		if err != nil || got.LacksValues != c.lacksValues || got.Resolver != doc.Resolver || len(entry.Bytes) > 200 {
			t.Errorf("%s: %d bytes, lacks values: %v, error: %v", name, len(entry.Bytes), got.LacksValues, err)
		}
	}
}

func FuzzDecodeDocument(f *testing.F) {
	text := bytes.Repeat([]byte("0123456789"), 100)
	doc := Document{Base: Value{Bytes: text}, Value: Value{Bytes: bytes.Join([][]byte{{1}, {2}}, text)}}
	v, entry := logDocument(f, doc, Value{Bytes: bytes.Join([][]byte{{3}, {4}}, text)})
	f.Add(entry.Bytes)
	f.Add(append([]byte{documentHasOrder}, "resolver1"...))
	f.Fuzz(func(t *testing.T, b []byte) {
		entry := entry
		entry.Bytes = b
		if got, err := DecodeDocument(&entry, &v); err == nil && got.LacksValues && len(b) != 1+len(got.Resolver) {
			t.Errorf("%d bytes are a document without values", len(b))
		}
	})
}
