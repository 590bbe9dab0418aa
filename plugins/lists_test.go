package plugins_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// entries returns a list with one entry for each letter.
func entries(ids string) string {
	var parts []string
	for _, id := range ids {
		parts = append(parts, fmt.Sprintf(`{"id":"%c"}`, id))
	}
	return "[" + strings.Join(parts, ",") + "]"
}

func TestListOrder(t *testing.T) {
	m := loadAny(t, newRuntime(t), `"list"`)
	for _, c := range []struct{ o, older, newer, want string }{
		{"ba", "baz", "bay", "bazy"},
		{"abc", "xabc", "abyc", "xabyc"},
		{"abc", "ac", "abxc", "axc"},
		{"abc", "cab", "abcx", "cabx"},
		{"abcdef", "bcadef", "abcfde", "bcafde"},
		{"abcde", "bcdea", "bcade", "bcade"},
		{"abc", "cab", "ab", "ab"},
		{"a", "axy", "axz", "axyz"},
	} {
		if got := mergeInOrder(t, m, entries(c.o), entries(c.older), entries(c.newer)); got != entries(c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

type lineItem struct {
	ID    string  `json:"id"`
	Name  string  `json:"name"`
	Price float64 `json:"price"`
	Qty   int     `json:"qty"`
}

type lineCart struct {
	Lines []lineItem `json:"lines"`
}

const lineRules = `{"lines":"list","lines.*.qty":"sum"}`

// mergeLines is like lineRules, but in Go, for carts in which only quantities change. It ignores moves.
func mergeLines(o, a, b []lineItem) (merged []lineItem) {
	type total struct{ qty, sides int }
	totals := make(map[string]total, len(a))
	for _, l := range o {
		totals[l.ID] = total{qty: -l.Qty}
	}
	both := slices.Concat(a, b)
	for _, l := range both {
		t := totals[l.ID]
		totals[l.ID] = total{t.qty + l.Qty, t.sides + 1}
	}
	for _, l := range both {
		if t := totals[l.ID]; t.qty > 0 || t.sides == 2 {
			l.Qty = t.qty
			merged = append(merged, l)
		}
		delete(totals, l.ID)
	}
	return merged
}

func TestListModel(t *testing.T) {
	m := loadAny(t, newRuntime(t), lineRules)
	byID := func(lines []lineItem) []lineItem {
		return slices.SortedFunc(slices.Values(lines), func(a, b lineItem) int { return strings.Compare(a.ID, b.ID) })
	}
	rapid.Check(t, func(t *rapid.T) {
		var carts [3][]lineItem
		for i := range carts {
			for _, id := range rapid.SliceOfDistinct(rapid.IntRange(0, 11), rapid.ID).Draw(t, "ids") {
				carts[i] = append(carts[i], lineItem{fmt.Sprint(id), "tea", 4.99, 1 + jsonGen{t}.upTo(3)})
			}
		}
		o, a, b := carts[0], carts[1], carts[2]
		run := func(b []lineItem) []lineItem {
			return unmarshal[lineCart](t, mergeInOrder(t, m, marshal(t, lineCart{o}), marshal(t, lineCart{a}), marshal(t, lineCart{b}))).Lines
		}
		if got, want := run(b), mergeLines(o, a, b); !slices.Equal(byID(got), byID(want)) {
			t.Fatalf("got %v, want %v", got, want)
		}
		// An append must not disturb the other side's order.
		added := []lineItem{{ID: "new", Qty: 1}}
		if got, want := run(slices.Concat(o, added)), slices.Concat(a, added); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func TestListsAreLawful(t *testing.T) {
	r := newRuntime(t)
	for _, rules := range []string{`{"$":"list","*.a":"sum"}`, `{"$":"list","*.a":"latest"}`, `{"$":"list","*":"latest by a"}`, `{"$":"list","*":"whole"}`} {
		m := loadAny(t, r, rules)
		rapid.Check(t, func(rt *rapid.T) {
			var samples [][]byte
			for range 4 {
				var list []map[string]int
				for _, id := range rapid.SliceOfN(rapid.IntRange(6, 11), 0, 3).Draw(rt, "ids") {
					list = append(list, map[string]int{"id": id, "a": jsonGen{rt}.upTo(2), "b": jsonGen{rt}.upTo(2)})
				}
				samples = append(samples, []byte(marshal(rt, list)))
			}
			if got := laws.CheckModule(t.Context(), m, "ks", nil, mib, samples, laws.Options{Budget: time.Hour, Rounds: 4, Verbatim: true}); got.Violation != nil {
				rt.Fatalf("%s: %v", rules, got.Violation)
			}
		})
	}
}

// An entry with both spellings of its id field would have no id, so the next merge would duplicate it.
func TestListRefusesTwoSpellingsOfID(t *testing.T) {
	m := loadAny(t, newRuntime(t), `"list"`)
	const a, b = `[{"ID":"a","x":1}]`, `[{"id":"a","y":1}]`
	check := func(got string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), `two fields differ only in letter case from "id"`) {
			t.Errorf("got %s, %v", got, err)
		}
	}
	check(mergeFrom(m, `[]`, a, b))
	resp, _, err := m.Merge(t.Context(), resolver.Request{Siblings: []resolver.Sibling{sibling(a), sibling(b)}}, 0)
	check(string(resp.Payload), err)

	// One side may change the spelling.
	if got, err := mergeFrom(m, `[{"id":"a"}]`, a, b); err != nil || got != `[{"ID":"a","x":1,"y":1}]` {
		t.Errorf("got %s, %v", got, err)
	}
}

// An upload must not question the rules of an ordinary list.
func TestListRulesPassUploadCheck(t *testing.T) {
	m := loadAny(t, newRuntime(t), `{"items":"list by id","items.*.qty":"sum","items.*.name":"latest"}`)
	samples, err := laws.SamplesOf(nil, m)
	assert.OK(t, err)
	if got := laws.CheckModule(t.Context(), m, "ks", nil, mib, samples, laws.Options{Budget: time.Hour}); got.Outcome != laws.Lawful {
		t.Errorf("%s: %s", got.Outcome, got.Summary())
	}
}

// lineItemsRequest returns a merge in which each side has changed, removed and added lines.
func lineItemsRequest(t testing.TB, n int) resolver.Request {
	var req resolver.Request
	for side := range 3 {
		var cart lineCart
		for i := range n {
			l := lineItem{fmt.Sprintf("sku-%05d", i*7919%100000), fmt.Sprint("Article ", i), 4.99, 1}
			if i%10 == 0 {
				l.Qty += side
			} else if i == n-side {
				l.ID += "-new"
			}
			cart.Lines = append(cart.Lines, l)
		}
		value, err := json.Marshal(cart)
		assert.OK(t, err)
		req.Siblings = append(req.Siblings, resolver.Sibling{Value: value, Ancestor: side == 0, TimeMs: uint64(side)})
	}
	return req
}

func TestLargeList(t *testing.T) {
	const lines = 16000 // about 1 MB
	resp, _, err := loadAny(t, newRuntime(t), lineRules).Merge(t.Context(), lineItemsRequest(t, lines), mib)
	if got := strings.Count(string(resp.Payload), "sku-"); err != nil || got != lines {
		t.Errorf("got %d lines, %v", got, err)
	}
}

func BenchmarkLineItems(b *testing.B) {
	req := lineItemsRequest(b, 100)
	m := loadAny(b, newRuntime(b), lineRules)
	native := func(b *testing.B) []byte {
		var carts [3]lineCart
		for i, s := range req.Siblings {
			assert.OK(b, json.Unmarshal(s.Value, &carts[i]))
		}
		out, err := json.Marshal(lineCart{mergeLines(carts[0].Lines, carts[1].Lines, carts[2].Lines)})
		assert.OK(b, err)
		return out
	}
	want := string(native(b))
	b.Run("native", func(b *testing.B) {
		for b.Loop() {
			native(b)
		}
	})
	b.Run("rules", func(b *testing.B) {
		for b.Loop() {
			if resp, _, err := m.Merge(b.Context(), req, 0); err != nil || string(resp.Payload) != want {
				b.Fatalf("got %s, %v", resp.Payload, err)
			}
		}
	})
}
