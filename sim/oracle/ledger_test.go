package oracle

import (
	"strings"
	"testing"

	"dynamo/internal/assert"
)

func TestLedgerCheck(t *testing.T) {
	var l ledger
	add := func(c change, base set, outcomes ...outcome) *change {
		c.weight = 1000 - int64(len(l.changes)*len(l.changes))
		l.add(&c, value{changes: base})
		for _, o := range outcomes {
			assert.OK(t, l.finish(&c, o, nil))
		}
		return &c
	}
	insert := add(change{insert: true, setOwner: true}, nil, acknowledged)
	remove := add(change{remove: insert.number, setOwner: true}, set{}.with(insert.number), acknowledged)
	a, b := add(change{stock: -2}, nil, acknowledged), add(change{setNote: true}, nil, acknowledged)
	maybe, never := add(change{}, nil, unknown), add(change{}, nil, refused)
	twin := add(change{twin: true}, nil, acknowledged, acknowledged)
	all := []*change{insert, remove, a, b, twin, twin}

	for _, tc := range []struct {
		name    string
		changes []*change
		edit    func(*document)
		stale   bool
		want    string
	}{
		{name: "exact", changes: all},
		{name: "with unknown", changes: append(all, maybe)},
		{name: "stale", changes: []*change{insert, b}, stale: true},
		{name: "unknown twice", changes: append(all, maybe, maybe), want: "applied twice: change 5"},
		{name: "loss behind double", changes: []*change{insert, remove, a, a, twin, twin}, want: "applied twice: change 3"},
		{name: "loss behind unknown", changes: []*change{insert, remove, maybe, b, twin, twin}, want: "missing, such as change 3"},
		{name: "refused", changes: append(all, never), want: "refused but took effect"},
		{name: "twin once", changes: all[:5], want: "acknowledged but are missing"},
		{name: "twin three times", changes: append(all, twin), want: "three times"},
		{name: "stale without base", changes: []*change{remove}, stale: true, want: "build on them"},
		{name: "item back", changes: all, edit: func(d *document) { d.Items = []int{insert.number} }, want: "items are"},
		{name: "owner back", changes: all, edit: func(d *document) { d.Owner = insert.weight }, want: "owner is"},
		{name: "decrement lost", changes: all, edit: func(d *document) { d.Stock[0] = 0 }, want: "stock is"},
		{name: "note lost", changes: all, edit: func(d *document) { d.Note = 0 }, want: "note is"},
		{name: "negative", changes: all, edit: func(d *document) { d.Marks[0] = -2 }, want: "out of range"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d, limits := documentOf(tc.changes...), l.bounds()
			if tc.edit != nil {
				tc.edit(&d)
			}
			if tc.stale {
				limits = bounds{}
			}
			expect(t, &l, d, limits, tc.want)
		})
	}

	t.Run("refused after it was read", func(t *testing.T) {
		c := add(change{}, nil)
		expect(t, &l, documentOf(c), bounds{}, "")
		if l.finish(c, refused, nil) == nil {
			t.Error("the refusal was accepted")
		}
	})
	t.Run("delete", func(t *testing.T) {
		index, _ := l.addDelete(set{}.with(a.number).with(b.number))
		expect(t, &l, documentOf(all...), l.bounds(), "")
		expect(t, &l, documentOf(insert, remove, a, twin, twin), l.bounds(), "missing")
		l.finishDelete(index, acknowledged)
		expect(t, &l, documentOf(insert, remove, twin, twin), l.bounds(), "")
		expect(t, &l, documentOf(all...), l.bounds(), "deleted but are back")
		expect(t, &l, document{}, l.bounds(), "missing")
	})
}

func documentOf(changes ...*change) (d document) {
	for _, c := range changes {
		d.apply(c)
	}
	return d
}

func expect(t *testing.T, l *ledger, d document, b bounds, want string) {
	t.Helper()
	_, err := l.check(encode(d), b)
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		t.Errorf("check(%s) = %v, want %q", encode(d), err, want)
	}
}
