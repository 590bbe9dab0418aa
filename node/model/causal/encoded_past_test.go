package causal

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// successor supersedes the value of o with a write that stores its base.
func successor(o Object, own Actor) Object {
	n := o.Basis().count()
	v := Value{Bytes: fmt.Appendf(nil, `{"n":%d,"text":"unchanged"}`, n*n), ContentType: "application/json", TimeMs: 1 + n}
	change := ChangeFrom(WriteID{1, byte(n)}, *o.lastValue(), v)
	o, _ = o.PutBatch(Batch{Drafts: []Draft{{Value: v, Change: change, Seen: o.Basis().All()}}}, own)
	return o
}

// afterWrites returns a key that three nodes have written in turn.
func afterWrites(n int) (o Object) {
	for i := range n {
		o = successor(o, writer(1+i%3))
	}
	return o
}

func decodeBothWays(t interface{ Fatal(...any) }, o Object) (stored, whole Object) {
	encoded := AppendObject(nil, o)
	stored, storedErr := DecodeStored(encoded)
	whole, err := DecodeObject(encoded)
	if storedErr != nil || err != nil {
		t.Fatal(storedErr, err)
	}
	return stored, whole
}

func TestWriteLeavesThePastEncoded(t *testing.T) {
	before, whole := decodeBothWays(t, afterWrites(50))
	written := successor(before, writer(1))
	partial, _ := written.Partial(before.Context)
	for name, after := range map[string]Object{"coordinator": written, "replica": before.Join(partial)} {
		if len(before.Past) != 0 || len(after.Past) != 1 || !after.Equal(successor(whole, writer(1))) {
			t.Errorf("%s: %d versions were decoded before the write, and %d after it; result %+v", name, len(before.Past), len(after.Past), after)
		}
		if got, want := before.NotIn(after), whole.Past[len(whole.Past)-1:]; !slices.EqualFunc(got, want, sameWrite) {
			t.Errorf("%s: evicted %+v, want %+v", name, got, want)
		}
	}
}

func TestDecodeWrittenReusesTheIndex(t *testing.T) {
	o, _ := decodeBothWays(t, afterWrites(5))
	for n := range 2 * maxPastVersions {
		written := successor(o, writer(1+n%3))
		var ok bool
		if o, ok = DecodeWritten(AppendObject(nil, written), written); !ok {
			t.Fatalf("write %d has no copied past", n)
		}
		if want, _ := decodeBothWays(t, written); !reflect.DeepEqual(o, want) {
			t.Fatalf("write %d: got %+v, want %+v", n, o.encoded, want.encoded)
		}
	}
	if _, ok := DecodeWritten(AppendObject(nil, successor(o, writer(1))), o); ok {
		t.Error("the index of another object was accepted")
	}
}

func TestDecodeWrittenReusesTheOperations(t *testing.T) {
	before, _ := decodeBothWays(t, afterWrites(5))
	rapid.Check(t, func(t *rapid.T) {
		written := successor(before, writer(1))
		v := &written.Versions[0]
		for range rapid.IntRange(1, 200).Draw(t, "operations") {
			k := OperationKey{Client: rapid.Uint64().Draw(t, "client"), Number: rapid.Uint64Max(1<<61).Draw(t, "number")}
			v.Operations = v.Operations.With(k, rapid.Uint64Max(1<<50).Draw(t, "time"))
		}
		got, ok := DecodeWritten(AppendObject(nil, written), written)
		if want, _ := decodeBothWays(t, written); !ok || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		if &got.Versions[0].Operations[0] != &v.Operations[0] {
			t.Error("the operations were decoded again")
		}
	})
}

// drawStep draws a change of an object. states are those that clients and other replicas may hold.
func drawStep(t *rapid.T, states []Object) func(Object) Object {
	own := writer(rapid.IntRange(1, 4).Draw(t, "writer"))
	other, whole := decodeBothWays(t, rapid.SampledFrom(states).Draw(t, "other"))
	now := rapid.Uint64Range(1, 2).Draw(t, "now")
	switch rapid.IntRange(0, 19).Draw(t, "action") {
	case 0, 1, 2, 3:
		return func(o Object) Object { return successor(o, own) }
	case 4, 5, 6, 7:
		b := drawBatch(t, states)
		b.Drafts[0].Deferred = rapid.IntRange(0, 9).Draw(t, "deferred") == 9 && len(b.Drafts) == 1
		return func(o Object) Object { o, _ = o.PutBatch(b, own); return o }
	case 8, 9:
		v := drawValue(t)
		v.OwnTTL = v.ExpiresMs == 2
		return func(o Object) Object { o, _ = o.PutWithHistory(other.Basis(), own, v); return o }
	case 10, 11:
		fork := successor(whole, writer(5+len(states)))
		return func(o Object) Object { return o.Join(fork) }
	case 12:
		return func(o Object) Object { return o.Join(other) }
	case 13:
		return func(o Object) Object { return whole.Join(o) }
	case 14:
		partial, _ := whole.Partial(whole.Context)
		return func(o Object) Object { return o.Join(partial) }
	case 15:
		return func(o Object) Object { return o.Expire(now) }
	case 16:
		return Object.ErasePast
	case 17:
		return func(o Object) Object { return o.Erase(now) }
	case 18:
		return func(o Object) Object { return o.Prune([]Actor{writer(1), writer(2), writer(3), writer(4)}) }
	}
	return func(o Object) Object {
		if collapsed, err := o.Collapse(Value{Bytes: []byte("merged")}, Provenance{Epoch: 1}); err == nil {
			return collapsed
		}
		return o
	}
}

// properties returns all that callers can observe of the change from before to after.
func properties(before, after Object) map[string]any {
	entries := func(versions []Version) (b []byte) {
		for _, v := range versions {
			b = AppendLogEntry(b, v)
		}
		return b
	}
	var labels, all []string
	for label, resolver := range after.PastLabels() {
		labels = append(labels, fmt.Sprint(label, resolver))
	}
	for v := range after.All() {
		all = append(all, fmt.Sprint(v.Label, v.Value, after.Holds(v.Label), before.Holds(v.Label)))
	}
	partial, omits := after.Partial(before.Context)
	return map[string]any{
		"encoding": AppendObject(nil, after), "format": after.Format(), "deadlines": after.Deadlines(), "labels": labels, "all": all,
		"checkpoint": after.HasCheckpoint(), "past": after.HasPast(), "evicted": entries(before.NotIn(after)),
		"partial": AppendObject(nil, partial), "omits": omits, "bare": AppendObject(nil, after.WithoutPast()),
	}
}

func TestResultsDoNotDependOnDecoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		states := []Object{afterWrites(rapid.SampledFrom([]int{40, 5, 1}).Draw(t, "writes"))}
		written := states[0]
		for range rapid.IntRange(1, 12).Draw(t, "requests") {
			stored, whole := decodeBothWays(t, states[0])
			if o, ok := DecodeWritten(AppendObject(nil, written), written); ok && rapid.Bool().Draw(t, "cached") {
				if !slices.Equal(o.encoded.entries, stored.encoded.all()) {
					t.Fatalf("DecodeWritten has the index %v, want %v", o.encoded.entries, stored.encoded.all())
				}
				stored = o
			}
			for range rapid.IntRange(0, 2).Draw(t, "decoded") {
				stored = stored.DecodeMorePast()
			}
			got, want := stored, whole
			for range rapid.IntRange(1, 2).Draw(t, "steps") {
				step := drawStep(t, states)
				got, want = step(got), step(want)
			}
			wanted := properties(whole, want)
			for name, p := range properties(stored, got) {
				if !reflect.DeepEqual(p, wanted[name]) {
					t.Fatalf("%s: got %v, want %v", name, p, wanted[name])
				}
			}
			if encoded := AppendObject(nil, got); SizeOf(got) < len(encoded) || !bytes.Equal(AppendObject(nil, got.DecodePast()), encoded) {
				t.Fatalf("SizeOf = %d for %x, or the decoded past differs", SizeOf(got), encoded)
			}
			for _, v := range got.DecodePast().Past[len(got.Past):] {
				if !v.History.Seen.All().SubsetOf(got.EncodedDots()) || v.Expired || v.Label.Exceeds(1) {
					t.Fatalf("%+v was left encoded, with the dots %v", v, got.EncodedDots())
				}
			}
			states, written = slices.Insert(states, 0, want), got
		}
	})
}
