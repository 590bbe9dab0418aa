package causal

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func checkJoinLaws(t *rapid.T, a, b, c Object) {
	join := Object.Join
	switch ab := join(a, b); {
	case !ab.Equal(join(b, a)):
		t.Fatal("join is not commutative")
	case !join(a, a).Equal(a), !join(ab, b).Equal(ab):
		t.Fatal("join is not idempotent")
	case !join(ab, c).Equal(join(a, join(b, c))):
		t.Fatal("join is not associative")
	}
}

func TestJoinLawsV3(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := drawReplicas(t)
		checkJoinLaws(t, r[0], r[1], r[2])
		if expired := r[0].Expire(2); !r[0].Join(expired).Equal(expired) {
			t.Fatal("a join revived an expired value")
		}
	})
}

func TestJoinedPastAgainstItsDefinition(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := drawReplicas(t)
		got := r[0].Join(r[1])
		all := slices.Concat(r[0].Versions, r[0].Past, r[1].Versions, r[1].Past)
		slices.SortFunc(all, func(a, b Version) int {
			return -cmp.Or(cmp.Compare(a.History.Seen.count(), b.History.Seen.count()), compareLabels(a, b), compareStrength(a, b))
		})
		var want []Version
		weight := uint64(0)
		for _, v := range slices.CompactFunc(all, func(a, b Version) bool { return a.Dot() == b.Dot() }) {
			if weight < MaxPastBytes && !got.Heads().Contains(v.Dot()) {
				want, weight = append(want, v), weight+pastOverhead+v.History.Weight
			}
		}
		if !slices.EqualFunc(got.Past, want, sameWrite) {
			t.Fatalf("past %+v, want %+v", got.Past, want)
		}
	})
}

// Garbage collection and expiry reach the copies of a version at different times.
func TestJoinOfCollectedCopies(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := drawBatch(t, []Object{{}})
		b.Drafts = b.Drafts[:1]
		o, _ := Object{}.PutBatch(b, writer(1))
		copies := []Object{o, o.WithoutHistory(), o.WithoutHistory().Traced()}
		for _, c := range copies {
			if !c.Join(o).Equal(o) {
				t.Fatal("a collected copy changed the original")
			}
			copies = append(copies, c.Expire(2))
		}
		pick := rapid.SampledFrom(copies)
		x, y, z := pick.Draw(t, "x"), pick.Draw(t, "y"), pick.Draw(t, "z")
		checkJoinLaws(t, x, y, z)
		checkRoundTripV3(t, x.Join(y))
	})
}

func TestLastPicksTheSameVersionAfterExpiry(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var plain, mixed Object
		for i := range 4 {
			o, _ := Object{}.Put(nil, writer(i+1), drawValue(t))
			plain = plain.Join(o)
			mixed = mixed.Join(o.Expire(rapid.Uint64Range(0, 2).Draw(t, "now"))).Last()
		}
		if got, want := mixed.Heads(), plain.Last().Heads(); got.Compare(want) != 0 {
			t.Fatalf("%s wins with markers, %s without", got, want)
		}
	})
}

// The past is ordered by the size of its histories, which pruning reduces by different amounts.
func TestPruneKeepsThePastInOrder(t *testing.T) {
	o := Object{Context: Context{{writer(1), 10}}}
	o, _ = o.PutWithHistory(o.Basis(), writer(2), Value{})
	o, _ = o.PutWithHistory(Basis{Context: Context{{writer(1), 1}}}, writer(3), Value{})
	o, _ = o.PutWithHistory(o.Basis(), writer(3), Value{})
	got, err := DecodeObject(AppendObject(nil, o.Prune(nil)))
	if err != nil || len(got.Context) != 2 || len(got.Past) != 2 {
		t.Fatalf("decoded %+v, %v", got, err)
	}
}
