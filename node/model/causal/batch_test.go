package causal

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// drawValue draws from few times and deadlines, so that ties are common.
func drawValue(t *rapid.T) Value {
	v := Value{TimeMs: rapid.Uint64Range(1, 2).Draw(t, "time"), Deleted: rapid.IntRange(0, 5).Draw(t, "deleted") == 5}
	if !v.Deleted {
		v.Bytes = rapid.SliceOfN(rapid.ByteRange('a', 'c'), 0, 12).Draw(t, "bytes")
		v.ContentType = rapid.SampledFrom([]string{"", "a/b"}).Draw(t, "type")
		v.ExpiresMs = rapid.Uint64Range(0, 2).Draw(t, "deadline")
		v.Metadata = []Field{{"a", ""}, {"b", "c"}}[:rapid.IntRange(0, 2).Draw(t, "fields")]
	}
	return v
}

// drawBatch draws writes by clients that have read one of the states and some earlier drafts.
func drawBatch(t *rapid.T, states []Object) (b Batch) {
	for i := range rapid.IntRange(1, 8).Draw(t, "drafts") {
		read := rapid.SampledFrom(states).Draw(t, "read")
		d := Draft{Value: drawValue(t), Seen: read.Basis().All()}
		if j := rapid.IntRange(0, i).Draw(t, "parent"); j < i {
			d.Seen = d.Seen.Union(b.Drafts[j].Seen).Union(DotsOf(DraftDot(j)))
		}
		d.Change = Change{ID: WriteID{byte(len(states)), byte(i)}, Kind: Kind(rapid.IntRange(0, int(KindFromBase)).Draw(t, "kind"))}
		if d.Change.Kind == KindFromBase {
			d.Change = ChangeFrom(d.Change.ID, drawValue(t), d.Value)
		}
		if rapid.Bool().Draw(t, "operation") {
			b.Operations = b.Operations.With(drawOperationKey(t), d.Value.TimeMs)
		}
		b.Seen, b.Drafts = b.Seen.Join(read.Context), append(b.Drafts, d)
	}
	return b
}

// drawReplicas returns three replicas after random batches, joins and expiries. Replica i writes
// as writer(i+1).
func drawReplicas(t *rapid.T) (replicas [3]Object) {
	states := []Object{{}}
	for range 1 + 6*rapid.IntRange(0, 8).Draw(t, "steps") {
		i := rapid.IntRange(0, 2).Draw(t, "replica")
		switch rapid.IntRange(0, 4).Draw(t, "action") {
		case 0, 1:
			replicas[i], _ = replicas[i].PutBatch(drawBatch(t, states), writer(i+1))
		case 2, 3:
			replicas[i] = replicas[i].Join(rapid.SampledFrom(states).Draw(t, "other"))
		default:
			replicas[i] = replicas[i].Expire(rapid.Uint64Range(1, 2).Draw(t, "now"))
		}
		states = slices.Insert(states, 0, replicas[i]) // rapid prefers low indexes
	}
	return replicas
}

func TestPutBatchMatchesPutRemembered(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		replicas := drawReplicas(t)
		o, b, own := replicas[0], drawBatch(t, replicas[:]), writer(1)
		// Unlike PutWithHistory, a batch also supersedes expiry markers that its writers have not seen.
		if got, _ := o.PutBatch(b, own); !got.Markers().Intersect(o.Markers()).Empty() {
			t.Fatalf("markers remain in %+v", got)
		}
		if o.HasMarker() {
			b.Drafts[0].Seen = b.Drafts[0].Seen.Union(o.Markers())
		}
		before := o.Hash()
		got, minted := o.PutBatch(b, own)
		if o.Hash() != before {
			t.Fatal("PutBatch modified its receiver")
		}
		want := o
		for i, d := range b.Drafts {
			var dot Dot
			want, dot = want.PutWithHistory(Basis{Dots: assignDots(d.Seen, draftDots(b.Drafts, own, o.Context))}.normal(), own, d.Value)
			v := want.Versions[slices.IndexFunc(want.Versions, func(v Version) bool { return v.Dot() == dot })]
			// A batch weighs a value against the previous draft and adds the base.
			v.History.Weight, v.History.Change = minted[i].History.Weight, d.Change
			if !sameWrite(v, minted[i]) {
				t.Fatalf("draft %d became %+v, want %+v", i, minted[i], v)
			}
		}
		if !got.Context.Equal(want.Context) || !slices.EqualFunc(got.Versions, want.Versions, sameWrite) || !slices.EqualFunc(got.Past, want.Past, sameWrite) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		if ops := want.Operations().union(b.Operations); !bytes.Equal(appendOperations(nil, got.Operations()), appendOperations(nil, ops)) {
			t.Fatalf("operations %v, want %v", got.Operations(), ops)
		}
	})
}

func TestPutBatchKeepsWritesSinceTheSnapshot(t *testing.T) {
	snapshot, first := Object{}.PutWithHistory(Basis{}, writer(2), Value{})
	local, late := Object{}.PutWithHistory(Basis{}, writer(1), Value{})
	got, minted := local.PutBatch(Batch{Snapshot: snapshot, Drafts: []Draft{{Seen: DotsOf(first)}}}, writer(1))
	if !slices.Equal(got.Heads(), DotsOf(late, minted[0].Dot())) || len(got.Past) != 1 || got.Past[0].Dot() != first {
		t.Errorf("got %+v", got)
	}
}
