package causal

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
)

// writer returns the actor with the given number.
func writer(n int) Actor { return Actor{NodeID{byte(n)}, 1, 1} }

const writer1Hex = "01000000000000000000000000000000 01 01"

func fromHex(t testing.TB, parts ...string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(strings.Join(parts, ""), " ", ""))
	assert.OK(t, err)
	return b
}

// goldenV3 has every field of format 3.
func goldenV3() Object {
	a := writer(1)
	value := Value{Bytes: []byte("a6z"), ContentType: "t", TimeMs: 9, ExpiresMs: 20, Metadata: []Field{{"k", "v"}}}
	change := ChangeFrom(WriteID{0xee}, Value{Bytes: []byte("a5z"), ContentType: "t", TimeMs: 8}, value)
	return Object{
		Context: Context{{a, 2}},
		Versions: []Version{{
			Value: value, Label: Dots{{a, 2, 2}}, Live: Dots{{a, 2, 2}},
			History:    &History{Seen: Basis{Context: Context{{a, 2}}}, Weight: 3, Change: change},
			Operations: Operations{{client: 7, usedMs: 9, floor: 1, runs: []numberRun{{2, 4}, {7, 7}}}},
		}},
		Past: []Version{{
			Value: Value{TimeMs: 5, Deleted: true, Expired: true, ExpiresMs: 6}, Label: Dots{{a, 1, 1}},
			History: &History{Seen: Basis{Context: Context{{a, 1}}}, Change: Change{Kind: KindCheckpoint}},
		}},
	}
}

const (
	goldenIDHex = "ee000000000000000000000000000000"
	// Label, time, content type, value and weight.
	goldenSiblingHex = "01000200 09 0174 0361367a 03"
	// Flags, deadline, metadata, write id, kind and base.
	goldenExtensionHex = "4d 14 01016b0176" + goldenIDHex + "05 20 08 01 01 0135"
)

func TestGoldenObjectV3(t *testing.T) {
	want := fromHex(t, "03 01", writer1Hex, "02",
		"01 dc", goldenSiblingHex, "01 0000000000000007 09 01 02 0202 0100", goldenExtensionHex,
		"01 8d 01000100 05 00 000000 0100 00 43 06 01")
	if got := AppendObject(nil, goldenV3()); !bytes.Equal(got, want) {
		t.Errorf("got  %x\nwant %x", got, want)
	}
	if got, err := DecodeObject(want); err != nil || !reflect.DeepEqual(got, goldenV3()) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

func TestGoldenLogEntry(t *testing.T) {
	v := goldenV3().Versions[0]
	want := fromHex(t, "01 05 00", goldenIDHex, "03 01", writer1Hex, "02 01 9c", goldenSiblingHex, goldenExtensionHex, "00")
	if got := AppendLogEntry(nil, v); !bytes.Equal(got, want) {
		t.Errorf("got  %x\nwant %x", got, want)
	}
	v.Operations = nil
	if got, err := DecodeLogEntry(want); err != nil || !reflect.DeepEqual(got, v) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

// forEachDamage calls check with every prefix of b, with each bit flipped, and with a byte added.
func forEachDamage(b []byte, check func([]byte)) {
	for i := range b {
		check(b[:i])
		for bit := range 8 {
			damaged := bytes.Clone(b)
			damaged[i] ^= 1 << bit
			check(damaged)
		}
	}
	check(append(bytes.Clone(b), 0))
}

// checkLogEntry checks that both decoders of an accepted entry describe the same write.
func checkLogEntry(t *testing.T, entry []byte) {
	v, err := DecodeLogEntry(entry)
	if err != nil {
		if !errors.Is(err, ErrCorrupt) {
			t.Fatalf("unexpected error: got %v, want ErrCorrupt", err)
		}
		return
	}
	if s, err := DecodeSummary(v.Dot(), entry); err != nil || s != v.Summary() {
		t.Fatalf("entry has summary %+v (%v), its version %+v", s, err, v.Summary())
	}
	if again, err := DecodeLogEntry(AppendLogEntry(nil, v)); err != nil || !sameWrite(v, again) {
		t.Fatalf("%x does not survive a round trip: %v", entry, err)
	}
}

func TestDecodeDamagedV3(t *testing.T) {
	forEachDamage(AppendObject(nil, goldenV3()), func(b []byte) { checkDecode(t, b) })
	for v := range goldenV3().All() {
		forEachDamage(AppendLogEntry(nil, *v), func(b []byte) { checkLogEntry(t, b) })
	}
}

// sameWrite compares all fields but Live and Operations.
func sameWrite(v, w Version) bool {
	if v.Compare(w.Value) != 0 || !slices.Equal(v.Label, w.Label) || v.Resolver != w.Resolver {
		return false
	}
	g, h := v.History, w.History
	if g == nil || h == nil {
		return g == h
	}
	return g.Seen.equal(h.Seen) && g.Weight == h.Weight && reflect.DeepEqual(g.Change, h.Change)
}

func checkRoundTripV3(t *rapid.T, o Object) {
	encoded := AppendObject(nil, o)
	if SizeOf(o) < len(encoded) {
		t.Fatalf("SizeOf = %d for %d bytes", SizeOf(o), len(encoded))
	}
	same := func(v, w Version) bool {
		return sameWrite(v, w) && slices.Equal(v.Live, w.Live) && reflect.DeepEqual(v.Operations, w.Operations)
	}
	got, err := DecodeObject(encoded)
	if err != nil || !slices.EqualFunc(got.Versions, o.Versions, same) || !slices.EqualFunc(got.Past, o.Past, same) {
		t.Fatalf("encoded %+v, decoded %+v, %v", o, got, err)
	}
	for v := range o.All() {
		if v.History == nil {
			continue
		}
		if w, err := DecodeLogEntry(AppendLogEntry(nil, *v)); err != nil || !sameWrite(*v, w) {
			t.Fatalf("logged %+v, decoded %+v, %v", v, w, err)
		}
	}
}

func TestRoundTripV3(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for _, o := range drawReplicas(t) {
			checkRoundTripV3(t, o)
		}
	})
}

func TestSizeOfLargeOperationNumbers(t *testing.T) {
	o := goldenV3()
	o.Versions[0].Operations = nil
	for client := range uint64(MaxClients) {
		runs := []numberRun{{1 << 58, 1 << 59}, {1 << 60, 1 << 61}}
		o.Versions[0].Operations = append(o.Versions[0].Operations, clientNumbers{client, math.MaxUint64, 1 << 57, runs})
	}
	if size := len(AppendObject(nil, o)); SizeOf(o) < size {
		t.Errorf("SizeOf = %d for %d bytes", SizeOf(o), size)
	}
}

func TestStoredBase(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		base, value := drawValue(t), drawValue(t)
		for _, change := range []Change{ChangeFrom(WriteID{1}, base, value), DetachedChange(WriteID{1}, base, value)} {
			v := Version{Value: value, History: &History{Change: change}}
			if got, ok := v.Base(); !ok || got.Digest() != base.Digest() {
				t.Fatalf("stored %+v, got %+v", base, got)
			}
		}
	})
}

// The work must not depend on the number of dots in a label, which comes from another node.
func TestSummaryOfAWideLabel(t *testing.T) {
	label := Dots{{writer(1), 3, maxCounter}}
	v := Version{Label: label, History: &History{Seen: Basis{Context: Context{{writer(1), maxCounter}}}}}
	want := Token{Seen: Basis{Context: Context{{writer(1), 2}}}}.WriteID("", v.Value)
	if s := v.Summary(); !s.Derived || s.ID != want {
		t.Errorf("summary %+v, want the derived id %v", s, want)
	}
}

func FuzzDecodeLogEntry(f *testing.F) {
	for _, o := range []Object{goldenV9(), goldenV3(), goldenV2()} {
		for v := range o.All() {
			if v.History != nil {
				f.Add(AppendLogEntry(nil, *v))
			}
		}
	}
	f.Fuzz(checkLogEntry)
}

func FuzzDecodeFullValue(f *testing.F) {
	for v := range goldenV3().All() {
		f.Add(AppendFullValue(nil, &v.Value))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, rest, err := DecodeFullValue(b); err == nil && !bytes.Equal(append(AppendFullValue(nil, &v), rest...), b) {
			t.Fatalf("%x is not the encoding of %+v", b, v)
		}
	})
}
