package authors

import (
	"fmt"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// pruner is a right resolver that drops records. Its values have the field events, and LIMIT stands for their number.
type pruner struct {
	name, body string
	// record returns a member of events.
	record  func(i int) string
	isArray bool
}

func event(i int, optional string) string {
	var fields strings.Builder
	for name := range strings.FieldsSeq("user title city note lang code tag url") {
		fmt.Fprintf(&fields, `,"%s":"%s of %d","%sCount":%d`, name, name, i, name, 31*i+len(name))
	}
	return fmt.Sprintf(`{"id":"e%d","at":%d%s%s}`, i, 1000+i, fields.String(), optional)
}

func pruners() []pruner {
	const (
		union  = "Object.entries({ ...older.events, ...newer.events })"
		newest = "const events = Object.fromEntries(" + union + ".sort((a, b) => b[1].at - a[1].at).slice(0, LIMIT))\n"
		result = "return { ...older, ...newer, events }"
	)
	member := func(i int) string { return fmt.Sprintf(`"e%d":%s`, i, event(i, "")) }
	return []pruner{
		{name: "feed", body: newest + result, record: member},
		{name: "feed with a total", record: member, body: newest +
			"return { ...older, ...newer, events, total: Object.values(events).reduce((sum, e) => sum + (e.at ?? 0), 0) }"},
		{name: "records of many shapes", body: newest + result, record: func(i int) string {
			return fmt.Sprintf(`"e%d":%s`, i, event(i, fmt.Sprintf(`,"extra%d":true`, i)))
		}},
		{
			name: "array", isArray: true, record: func(i int) string { return event(i, "") },
			body: "const events = [...new Map([...older.events, ...newer.events].map(e => [e.id, e])).values()]" +
				".sort((a, b) => a.at - b.at).slice(-LIMIT)\n" + result,
		},
		{
			name: "pruned by a flag", body: "const events = Object.fromEntries(" + union + ".filter(e => !e[1].done))\n" + result,
			record: func(i int) string {
				return fmt.Sprintf(`"e%d":%s`, i, event(i, fmt.Sprintf(`,"done":%t`, i%3 == 0)))
			},
		},
		{
			name: "leaderboard", record: func(i int) string { return fmt.Sprintf(`"player%d":%d`, i, 10*i+5) },
			body: "const events = Object.fromEntries(" + union + ".sort((a, b) => b[1] - a[1]).slice(0, LIMIT))\n" + result,
		},
	}
}

// conflict returns the arguments of a merge in which each side has replaced its oldest records by new ones, or,
// unless prunes is set, has only added them.
func (p pruner) conflict(records, added int, prunes bool) (base, older, newer string) {
	value := func(first, from, count int) string {
		var list []string
		for i := first; i < records; i++ {
			list = append(list, p.record(i))
		}
		for i := range count {
			list = append(list, p.record(from+i))
		}
		if p.isArray {
			return `{"owner":"ann","total":1,"events":[` + strings.Join(list, ",") + "]}"
		}
		return `{"owner":"ann","total":1,"events":{` + strings.Join(list, ",") + "}}"
	}
	first := 0
	if prunes {
		first = added
	}
	return value(0, 0, 0), value(first, records, added), value(first, records+added, added)
}

// The check must also find a forgotten field among the dropped records.
func TestCheckOfDroppedRecordsCostsFewMerges(t *testing.T) {
	const maxMerges = 3
	r, code := newRuntime(t), engine(t)
	for _, p := range pruners() {
		t.Run(p.name, func(t *testing.T) {
			records := testenv.Size(60, 300)
			if p.name == "leaderboard" {
				records *= 20
			}
			body := strings.ReplaceAll(p.body, "LIMIT", fmt.Sprint(records))
			right := load(t, r, code, script("", body, ""))
			wrong := load(t, r, code, script("", "return without('owner', (() => {"+body+"})())", `{owner:"a",events:[]}, {owner:"b",events:[]}`))
			for _, added := range []int{3, records / 3} {
				for _, prunes := range []bool{true, false} {
					base, older, newer := p.conflict(records, added, prunes)
					merge, check := right.fuelOfMergeAndCheck(base, older, newer)
					if check > maxMerges*merge {
						t.Errorf("added %d, pruned %t: the check took %d units of fuel, and the merge %d", added, prunes, check, merge)
					}
				}
			}
			if p.name != "feed with a total" { // a changed total may stand for a text
				wrong.expect("wrong", wrong.checkMerge(p.conflict(records, 3, true)), "owner was")
			}
		})
	}
}

// fuelOfMergeAndCheck also tests that the check accepts the merge.
func (s subject) fuelOfMergeAndCheck(base, older, newer string) (merge, check uint64) {
	s.Helper()
	req := request(sibling(base, 1), sibling(older, 2), sibling(newer, 3))
	resp, outcome, err := s.module.Merge(s.Context(), req, maxValueBytes)
	assert.OK(s, err)
	before := *s.fuel
	broken, err := laws.CheckCall(s.Context(), s.module, req, maxValueBytes, resolver.Sibling{Value: resp.Payload})
	if broken != nil || err != nil {
		s.Errorf("the check has failed: %v, %v", broken, err)
	}
	return outcome.Fuel, *s.fuel - before
}

// In an excerpt the total changes, which must not pass for the conversion of a forgotten field.
func TestLossBesideComputedTotal(t *testing.T) {
	const total = "const total = Object.values(newer.lines).reduce((sum, line) => sum + line.qty, 0) - (newer.rebate ?? 0)\n"
	var lines []string
	for i := range 20 {
		lines = append(lines, fmt.Sprintf(`"sku%d":{"qty":2}`, i))
	}
	value := func(n int) string {
		return fmt.Sprintf(`{"n":%d,"owner":"ann","rebate":5,"total":35,"lines":{%s}}`, n, strings.Join(lines, ","))
	}
	r, code := newRuntime(t), engine(t)
	for _, field := range []string{"owner", "rebate"} {
		s := load(t, r, code, script("", total+"return without('"+field+"', { ...newer, total })", ""))
		s.expect(field, s.checkMerge(value(1), value(2), value(3)), field+" was")
	}
}

// The resolver removes all comments from an excerpt that lacks their posts.
func TestExcerptConfirmsNoLoss(t *testing.T) {
	const body = `const doc = all()
		return { ...doc, comments: Object.fromEntries(Object.entries(doc.comments ?? {}).filter(([id]) => doc.posts?.[id])) }`
	value := func(posts, comments int) string {
		members := func(count int) string {
			var list []string
			for i := range count {
				list = append(list, fmt.Sprintf(`"p%d":{"text":"t%d"}`, i, i))
			}
			return strings.Join(list, ",")
		}
		return fmt.Sprintf(`{"posts":{%s},"comments":{%s}}`, members(posts), members(comments))
	}
	s := load(t, newRuntime(t), engine(t), script("", body, ""))
	s.expect("new comment on a removed post", s.checkMerge(value(20, 19), value(20, 20), value(19, 19)), "")
}

// No excerpt of this value is smaller, and no two fields are converted alike.
func TestCheckOfUnrelatedDropsIsBounded(t *testing.T) {
	const body = `return JSON.parse(JSON.stringify(newer).replace(/"old(\d+)":(\d+)/g, '"new$1":$2.5'))`
	var members []string
	for i := range 45 {
		group := fmt.Sprintf(`{"old%d":%d,"text":"%s"}`, i, i+1, strings.Repeat("x", 250))
		for depth := range i % 9 {
			group = fmt.Sprintf(`{"level%d":%s}`, depth, group)
		}
		members = append(members, fmt.Sprintf(`"group%d":%s`, i, group))
	}
	value := func(n int) string { return fmt.Sprintf(`{"n":%d,%s}`, n, strings.Join(members, ",")) }
	s := load(t, newRuntime(t), engine(t), script("", body, ""))
	if merge, check := s.fuelOfMergeAndCheck(value(1), value(2), value(3)); check > 32*merge {
		t.Errorf("the check took %d units of fuel, and the merge %d", check, merge)
	}
}

func TestDropBesideDeeplyNestedMember(t *testing.T) {
	deep := strings.Repeat("[", 80) + strings.Repeat("]", 80)
	s := load(t, newRuntime(t), engine(t), script("", "return { ...newer, seen: {} }", ""))
	value := func(n int) string { return fmt.Sprintf(`{"n":%d,"deep":%s,"seen":{"a":1,"b":2}}`, n, deep) }
	s.expect("merge", s.checkMerge(value(1), value(2), value(3)), "")
}

func TestOperationMayDropTextBesideRename(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for note, wantsRefusal := range map[string]bool{`"lent"`: false, "5": true} {
		c := conversions()[0]
		c.note = note
		s := load(t, r, code, c.script("", true))
		value, _, _ := c.conflict(9)
		v := sibling(value, 0)
		resp, _, err := s.module.Merge(t.Context(), request(v, v, v), maxValueBytes)
		assert.OK(t, err)
		loss, isCertain := laws.LossOfOperation(t.Context(), s.module, "ks", nil, maxValueBytes, v, resolver.Sibling{Value: resp.Payload})
		if !strings.Contains(loss, "note was") || isCertain != wantsRefusal {
			t.Errorf("note %s: got %q, certain = %t", note, loss, isCertain)
		}
	}
}
