package causal

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
)

func TestEditSurvivesEachEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		shared := bytes.Repeat([]byte("0123456789"), rapid.IntRange(0, 200).Draw(t, "shared"))
		value := func(name string) Value {
			part := rapid.SliceOfN(rapid.Byte(), 0, 20)
			return Value{
				Bytes:       bytes.Join([][]byte{part.Draw(t, name), part.Draw(t, name)}, shared),
				ContentType: rapid.SampledFrom([]string{"", "a"}).Draw(t, "type"),
			}
		}
		parent, result, want := value("parent"), value("result"), Edit{value("base"), value("value")}
		change := ChangeFrom(WriteID{1}, parent, result)
		change.Flags = InTimeOrder
		b := Batch{Drafts: []Draft{{Value: result, Change: change.WithEdit(want, &result)}}}
		if rapid.Bool().Draw(t, "packed") {
			b, _ = b.WithPackedBases()
		}
		o, minted := Object{}.PutBatch(b, writer(1))
		check := func(where string, v *Version) {
			got, found := v.Edit()
			base, _ := v.Base()
			if !found || !got.Base.SameContent(&want.Base) || !got.Value.SameContent(&want.Value) || !base.SameContent(&parent) {
				t.Fatalf("%s: got %+v with the base %+v, want %+v with %+v", where, got, base, want, parent)
			}
		}

		logged, err := DecodeLogEntry(AppendLogEntry(nil, minted[0]))
		assert.OK(t, err)
		check("log", &logged)
		o, later := o.PutBatch(Batch{Drafts: []Draft{{Value: value("later"), Seen: minted[0].Label}}}, writer(1))
		source, _ := later[0].AsSource()
		if entry, isPacked := AppendPackedEntry(nil, minted[0], source); isPacked {
			packed, err := DecodePackedEntry(entry)
			assert.OK(t, err)
			logged, err = packed.Unpack(func(Dot) ([]byte, bool) { return source.Bytes, true })
			assert.OK(t, err)
			check("packed log", &logged)
		}
		for _, decode := range []func([]byte) (Object, error){DecodeObject, DecodeStored} {
			decoded, err := decode(AppendObject(nil, o))
			assert.OK(t, err)
			if decoded.Format() != objectV8 {
				t.Fatalf("format %d, want %d", decoded.Format(), objectV8)
			}
			check("past", &decoded.DecodePast().Past[0])
		}
	})
}

func TestFormat7HasNoEdits(t *testing.T) {
	result := Value{Bytes: []byte("paid")}
	v := Version{Value: result, History: &History{Change: ChangeFrom(WriteID{1}, result, result).WithEdit(Edit{Value: result}, &result)}}
	if _, found := v.Edit(); found {
		t.Error("a version without the flag for time order has an edit")
	}
}

func FuzzEdit(f *testing.F) {
	result := Value{Bytes: []byte("paid")}
	change := ChangeFrom(WriteID{1}, result, result)
	change.Flags = InTimeOrder
	f.Add(change.WithEdit(Edit{Value{Bytes: []byte("open")}, result}, &result).base)
	f.Fuzz(func(_ *testing.T, base []byte) {
		v := Version{Value: result, History: &History{Change: Change{Kind: KindFromBase, base: base}}}
		v.Edit()
	})
}
