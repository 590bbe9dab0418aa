package causal

import (
	"encoding/hex"
	"testing"
)

// deferredObject has one write, two deferred writes in a bundle, and a third deferred write. Their
// clients had read a version of another node.
func deferredObject() (o Object, own, other Actor) {
	own, other = Actor{NodeID{1}, 1, 7}, Actor{NodeID{2}, 1, 9}
	value := func(s string) Value { return Value{Bytes: []byte(s), TimeMs: 5} }
	o, _ = o.PutBatch(Batch{Drafts: []Draft{{Value: value("a"), Change: Change{ID: WriteID{1}}}}}, own)
	seen := DotsOf(Dot{own, 1}, Dot{other, 1})
	o, _ = o.PutBatch(Batch{Operations: Operations{}.With(OperationKey{Client: 3}, 5), Drafts: []Draft{
		{Value: value("b"), Change: Change{ID: WriteID{2}}, Seen: seen, Deferred: true},
		{Value: value("c"), Change: Change{ID: WriteID{3}}, Seen: seen, Deferred: true},
		{Value: value("bc"), Change: Change{Kind: KindBundle}, Seen: seen.Union(DotsOf(DraftDot(0), DraftDot(1))), Deferred: true},
		{Value: value("d"), Change: Change{ID: WriteID{4}}, Seen: DotsOf(Dot{own, 1})},
		{Value: value("e"), Change: Change{ID: WriteID{5}}, Seen: seen, Deferred: true},
	}}, own)
	return o, own, other
}

func TestDeferredWrites(t *testing.T) {
	o, own, other := deferredObject()
	waiting := DotsOf(Dot{own.deferring(), 3}, Dot{own.deferring(), 4})
	if want := waiting.Union(DotsOf(Dot{own, 2})); !o.Heads().Equal(want) {
		t.Errorf("siblings are %v, want %v", o.Heads(), want)
	}
	if siblings, missing := o.Awaited(); !siblings.Equal(waiting) || !missing.Equal(DotsOf(Dot{other, 1})) {
		t.Errorf("%v wait for %v", siblings, missing)
	}
	rest := o.Without(waiting)
	if applied, _ := rest.Operations().Lookup(OperationKey{Client: 3}); !applied || !rest.Context.Equal(Context{{own, 2}}) {
		t.Errorf("without deferred siblings: context %v, operation kept: %v", rest.Context, applied)
	}
	theirs, _ := Object{}.PutWithHistory(Basis{}, other, Value{Bytes: []byte("x")})
	joined := o.Join(theirs)
	if siblings, _ := joined.Awaited(); !siblings.Empty() || !joined.Live().Contains(Dot{other, 1}) {
		t.Errorf("after the join, %v still wait, and the siblings are %v", siblings, joined.Heads())
	}
}

// If the actor were pruned, its owner would issue its dots again.
func TestDeferringActorStaysWithItsOwner(t *testing.T) {
	own := Actor{NodeID{1}, 1, 7}
	o := Object{Context: Context{{own, 1}, {own.deferring(), 4}}}
	if got := o.Prune([]Actor{own}).Context; !got.Equal(o.Context) {
		t.Errorf("with an open owner: %v", got)
	}
	if got := o.Prune(nil).Context; len(got) > 0 {
		t.Errorf("without: %v", got)
	}
}

func TestFormat4Bytes(t *testing.T) {
	const want = "04020100000000000000000000000000000001070201000000000000000000000000000000018780808080808080400403cc010002000500016402000001010000000000000003050001000008040000000000000000000000000000008c01010300050002626301030102000000000000000000000000000000010901000140078c010104000500016501000201000000000000000000000000000000018780808080808080400400020000000000000000000000000000000109010001080500000000000000000000000000000003ac010102000500000163010002010000000000000000000000000000000187808080808080804002000200000000000000000000000000000001090100010803000000000000000000000000000000ac0101010005000001620101010200000000000000000000000000000001090100010802000000000000000000000000000000ac010001000500000161010000010801000000000000000000000000000000"
	o, _, _ := deferredObject()
	b := AppendObject(nil, o)
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("got %s", got)
	}
	if decoded, err := DecodeObject(b); err != nil || !decoded.Equal(o) {
		t.Errorf("decoded %v, %v", decoded, err)
	}
	b[0] = objectV3
	if _, err := DecodeObject(b); err == nil {
		t.Error("an object with a deferring actor passes for format 3")
	}
}
