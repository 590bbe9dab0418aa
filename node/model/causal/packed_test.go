package causal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
)

// document returns the nth state of a value of 4 KiB. Two states differ at both ends and in the middle.
func document(n int) Value {
	b := make([]byte, 4<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	b[0], b[1], b[len(b)/2], b[len(b)-1] = byte(n), byte(n>>8), byte(n), byte(n)
	return Value{Bytes: b, ContentType: "a/b", TimeMs: uint64(n) + 1}
}

// editOf returns a batch that changes the document from state n-1 to state n, for a client that has read o.
func editOf(o Object, n int) Batch {
	change := ChangeFrom(WriteID{1, byte(n), byte(n >> 8)}, document(n-1), document(n))
	return Batch{Seen: o.Context, Drafts: []Draft{{Value: document(n), Change: change, Seen: o.Basis().All()}}}
}

// edits returns the object after n edits of the document by three nodes in turn, and all its versions.
func edits(n int) (o Object, versions []Version) {
	for i := 1; i <= n; i++ {
		var minted []Version
		o, minted = o.PutBatch(editOf(o, i), writer(1+i%3))
		versions = append(versions, minted...)
	}
	return o, versions
}

func always(value []byte) SourceFinder { return func(Dot) ([]byte, bool) { return value, true } }

func mustSource(t testing.TB, v Version) Source {
	t.Helper()
	source, ok := v.AsSource()
	if !ok {
		t.Fatalf("%s is not a source", v.Label)
	}
	return source
}

func TestPackedObject(t *testing.T) {
	before, versions := edits(2)
	after, _ := edits(3)
	packed, ok := Pack(AppendObject(nil, after), mustSource(t, versions[1]))
	if !ok || len(packed) > 600 {
		t.Fatalf("got %d bytes and %v, want a small delta", len(packed), ok)
	}
	got, err := DecodePacked(packed, before.FindSource)
	if err != nil || !got.Equal(after) {
		t.Fatalf("the packed object does not give the object: %v", err)
	}

	older, _ := edits(1)
	for name, find := range map[string]SourceFinder{
		"missing source": older.FindSource,
		"erased source":  before.Erase(1).FindSource,
		"another value":  always(document(1).Bytes),
	} {
		if _, err := DecodePacked(packed, find); !errors.Is(err, ErrUnpack) {
			t.Errorf("%s: got error %v, want ErrUnpack", name, err)
		}
	}
	if _, err := DecodeObject(packed); !errors.Is(err, ErrCorrupt) {
		t.Errorf("DecodeObject accepts a packed object: %v", err)
	}
	forEachDamage(packed, func(b []byte) {
		if got, err := DecodePacked(b, before.FindSource); err == nil && !got.Equal(after) {
			t.Fatalf("%x gives another object", b)
		}
	})
}

func TestSourcesOfStoredObject(t *testing.T) {
	o, versions := edits(4)
	stored, err := DecodeStored(AppendObject(nil, o))
	assert.OK(t, err)
	for _, v := range versions {
		value, ok := stored.FindSource(v.Dot())
		if !ok || !bytes.Equal(value, v.Bytes) || !stored.SourceDots().Contains(v.Dot()) {
			t.Errorf("%s is not a source of the object", v.Label)
		}
	}

	fork, _ := Object{}.PutWithHistory(Basis{}, writer(9), document(9))
	collapsed, err := o.Join(fork).Collapse(document(10), Provenance{Epoch: 1})
	assert.OK(t, err)
	value, _ := collapsed.FindSource(collapsed.Versions[0].Dot())
	if !bytes.Equal(value, document(9).Bytes) {
		t.Error("the last dot of a collapsed version does not name the value of that write")
	}
}

func TestPackedEntry(t *testing.T) {
	_, versions := edits(2)
	v, source := versions[0], mustSource(t, versions[1])
	entry, ok := AppendPackedEntry(nil, v, source)
	if !ok || len(entry) > 200 || !IsPackedEntry(entry) {
		t.Fatalf("got %d bytes and %v, want a small packed entry", len(entry), ok)
	}
	if summary, err := DecodeSummary(v.Dot(), entry); err != nil || summary != v.Summary() {
		t.Errorf("got summary %+v and error %v, want %+v", summary, err, v.Summary())
	}
	if _, err := DecodeLogEntry(entry); !errors.Is(err, ErrCorrupt) {
		t.Errorf("DecodeLogEntry accepts a packed entry: %v", err)
	}

	packed, err := DecodePackedEntry(entry)
	assert.OK(t, err)
	if _, hasBase := packed.Outline.Base(); hasBase || !sameWrite(packed.Outline, v.Outline()) || packed.Source != source.Dot {
		t.Errorf("got outline %+v with source %s", packed.Outline, packed.Source)
	}
	got, err := packed.Unpack(always(source.Bytes))
	if err != nil || !sameWrite(got, v) {
		t.Errorf("the packed entry does not give the version: %v", err)
	}
	other := slices.Clone(source.Bytes)
	other[1000]++
	if _, err := packed.Unpack(always(other)); !errors.Is(err, ErrUnpack) {
		t.Errorf("another source: got error %v, want ErrUnpack", err)
	}
	forEachDamage(entry, func(b []byte) { checkPacked(t, b) })
}

// checkPacked checks that any bytes give an error, or an object or version that can be stored.
func checkPacked(t *testing.T, b []byte) {
	find := always(document(2).Bytes)
	if o, err := DecodePacked(b, find); err == nil {
		checkDecode(t, AppendObject(nil, o))
		for v := range o.All() {
			v.Base() // must not panic
		}
	}
	packed, err := DecodePackedEntry(b)
	if err != nil {
		return
	}
	v, err := packed.Unpack(find)
	if err != nil {
		return
	}
	if again, err := DecodeLogEntry(AppendLogEntry(nil, v)); err != nil || !sameWrite(v, again) {
		t.Fatalf("%x does not survive a round trip: %v", b, err)
	}
}

func FuzzDecodePacked(f *testing.F) {
	o, versions := edits(2)
	entry, _ := AppendPackedEntry(nil, versions[0], mustSource(f, versions[1]))
	object, _ := Pack(AppendObject(nil, o), mustSource(f, versions[1]))
	f.Add(entry)
	f.Add(object)
	batch, _ := editOf(o, 3).WithPackedBases()
	o, _ = o.PutBatch(batch, writer(1))
	f.Add(AppendObject(nil, o.WithoutPast()))
	f.Fuzz(checkPacked)
}

// Replicas write concurrently and join. Whichever of them makes an entry, its source must be a descendant
// that stays on that replica.
func TestLogSourcesAreDescendants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var replicas [3]Object
		for n := 1; n <= 30; n++ {
			i := rapid.IntRange(0, 2).Draw(t, "replica")
			before := replicas[i]
			if j := rapid.IntRange(0, 5).Draw(t, "other"); j < len(replicas) {
				replicas[i] = before.Join(replicas[j])
			} else {
				replicas[i], _ = before.PutBatch(editOf(before, n), writer(i+1))
			}
			logged := before.NotIn(replicas[i])
			sources := NewLogSources(replicas[i], logged)
			held := Object{Versions: slices.Concat(replicas[i].Versions, replicas[i].Past, logged)}
			stored, err := DecodeStored(AppendObject(nil, replicas[i]))
			if err != nil {
				t.Fatal(err)
			}
			storedSources := NewLogSources(stored, logged)
			for _, v := range logged {
				isDescendant := func(source Source) bool {
					return source.Dot != v.Dot() && slices.ContainsFunc(held.Versions, func(w Version) bool {
						return w.Dot() == source.Dot && w.History.Seen.seesDots(v.Label)
					})
				}
				if source, ok := sources.For(&v); !ok || !isDescendant(source) {
					t.Fatalf("%s has the source %s (%v)", v.Label, source.Dot, ok)
				}
				// Only the end of an encoded past is searched, so it may offer no source.
				if source, ok := storedSources.For(&v); ok && !isDescendant(source) {
					t.Fatalf("%s has the source %s in the stored object", v.Label, source.Dot)
				}
			}

			var dots []Dot
			for v := range replicas[i].All() {
				dots = append(dots, v.Dot())
			}
			if got, want := stored.SourceDots(), DotsOf(dots...); !got.Equal(want) {
				t.Fatalf("the sources of the stored object are %s, want %s", got, want)
			}
		}
	})
}

func TestStoredPastOffersTheNextVersion(t *testing.T) {
	o, versions := edits(maxPastVersions + 2)
	stored, err := DecodeStored(AppendObject(nil, o))
	assert.OK(t, err)
	oldest := len(versions) - len(o.Past) - 1
	logged := versions[oldest-1 : oldest]
	if got := stored.encoded.sourcesFor(logged); len(got) != 1 || got[0].Dot() != versions[oldest].Dot() {
		t.Errorf("got %d versions, want only the oldest of the past", len(got))
	}

	fork, _ := Object{}.PutWithHistory(Basis{}, writer(9), document(9))
	if got := stored.encoded.sourcesFor(slices.Concat(logged, fork.Versions)); len(got) != decodedPastSources {
		t.Errorf("got %d versions for a concurrent one, want %d", len(got), decodedPastSources)
	}
}

func TestChainsEnd(t *testing.T) {
	_, versions := edits(2*MaxChainLength + 10)
	sources := NewLogSources(Object{}, versions)
	var whole []int
	for i := range versions {
		source, ok := sources.For(&versions[i])
		if !ok {
			whole = append(whole, i+1)
		} else if source.Dot != versions[i+1].Dot() {
			t.Fatalf("version %d is not a delta from the next one", i+1)
		}
	}
	if want := []int{255, 511, len(versions)}; !slices.Equal(whole, want) {
		t.Errorf("the versions %v are whole, want %v", whole, want)
	}
	for valueBytes, want := range map[int]uint64{512: 256, 512 << 10: 256, 600 << 10: 128, 16 << 20: 8, 64 << 20: 8} {
		if got := chainLength(valueBytes); got != want {
			t.Errorf("chainLength(%d) = %d, want %d", valueBytes, got, want)
		}
	}
}

func TestSiblingThatMayVanishIsNoSource(t *testing.T) {
	first, _ := Object{}.PutWithHistory(Basis{}, writer(1), document(1))
	second, _ := first.PutWithHistory(first.Basis(), writer(1), document(2))
	if _, ok := NewLogSources(second.WithoutPast(), first.Versions).For(&first.Versions[0]); ok {
		t.Error("a sibling that can be collapsed or expire by itself is a source")
	}
	if _, ok := NewLogSources(second.WithoutHistory(), first.Versions).For(&first.Versions[0]); !ok {
		t.Error("the value of an lww key is not a source")
	}
}

func TestPackedBases(t *testing.T) {
	var plain, packed Object
	for n := 1; n <= 3; n++ {
		plain, _ = plain.PutBatch(editOf(plain, n), writer(1))
		original := editOf(packed, n)
		batch, ok := original.WithPackedBases()
		if !ok || original.Drafts[0].Change.hasPackedBase() {
			t.Fatal("the base was not packed, or the original batch was changed")
		}
		packed, _ = packed.PutBatch(batch, writer(1))
	}
	encoded := AppendObject(nil, packed)
	if saved := len(AppendObject(nil, plain)) - len(encoded); saved < 3*4000 || encoded[0] != 5 || plain.Format() != 3 {
		t.Errorf("packed bases save %d bytes, and the formats are %d and %d", saved, encoded[0], plain.Format())
	}

	// The format is also that of a past which stays encoded.
	next, _ := packed.PutWithHistory(packed.Basis(), writer(1), Value{})
	stored, err := DecodeStored(AppendObject(nil, next))
	if err != nil || stored.encoded == nil || stored.Format() != 5 {
		t.Fatalf("the stored object has format %d and error %v", stored.Format(), err)
	}
	for _, v := range stored.DecodePast().Past {
		base, ok := v.Base()
		if want := document(int(v.Dot().Counter) - 1); !ok || base.Compare(want) != 0 {
			t.Errorf("%s has a wrong base", v.Label)
		}
	}
	if erased := packed.Erase(1); erased.Format() != 3 || SizeOf(erased) > 1000 {
		t.Errorf("an erased object has format %d and %d bytes", erased.Format(), SizeOf(erased))
	}

	encoded[0] = 4
	if _, err := DecodeObject(encoded); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a packed base in format 4: got error %v, want ErrCorrupt", err)
	}
	other := packed.Versions[0]
	other.Bytes = slices.Clone(other.Bytes)
	other.Bytes[1000]++
	if _, ok := other.Base(); ok {
		t.Error("a packed base was applied to another value")
	}
}
