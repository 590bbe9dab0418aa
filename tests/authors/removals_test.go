package authors

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// remover is a right resolver that removes the record "r1" of the collection items.
type remover struct {
	name string
	// removes is a condition on the record r, its ID id, and the merged value doc.
	removes string
	// gone and kept have the members of a record that it removes, and of one that it keeps.
	gone, kept string
	// rest has the other members of the value.
	rest string
	// valid is a condition on each record of the arguments, without which merge3 fails.
	valid string
	// id replaces "r1".
	id      string
	isQuick bool
}

// nowMs is the time of the writes in these tests, in January 2027.
const nowMs = 1_799_000_000_000

func removers() []remover {
	const title = `"title":"sweep"`
	return []remover{
		{name: "flag", removes: "r.deleted", gone: title + `,"deleted":true`, kept: `"title":"cook"`, isQuick: true},
		{name: "only a flag", removes: "r.deleted", gone: `"deleted":true`, kept: `"title":"cook"`, valid: "r.deleted || r.title"},
		{name: "cleared flag", removes: "!r.active", gone: title + `,"active":false`, kept: `"title":"cook","active":true`},
		{name: "two flags", removes: "r.deleted || r.hidden", gone: title + `,"deleted":true,"hidden":true`, kept: `"title":"cook"`, valid: "r.title"},
		{name: "nested flag", removes: "r.meta.deleted", gone: title + `,"meta":{"deleted":true}`, kept: `"title":"cook","meta":{}`},
		{name: "time of deletion", removes: "r.deletedAt !== null", gone: title + `,"deletedAt":"2026-12-01T10:00:00Z"`, kept: `"title":"cook","deletedAt":null`},
		{
			name: "state", removes: "r.state !== 'open'", gone: title + `,"state":"archived"`, kept: `"title":"cook","state":"open"`,
			valid: "['open', 'archived'].includes(r.state)",
		},
		{name: "quantity", removes: "!(r.qty > 0)", gone: title + `,"qty":0`, kept: `"title":"cook","qty":2`},
		{name: "attempts", removes: "r.tries >= 3", gone: title + `,"tries":9`, kept: `"title":"cook","tries":1`, valid: "r.tries > 0"},
		{name: "marker with a time", removes: "doc.removed[id] >= r.at", gone: title + `,"at":1000`, kept: `"title":"cook","at":2000`, rest: `"removed":{"r1":5000}`},
		{name: "marker in a map", removes: "id in doc.sync.removed", gone: title, kept: `"title":"cook"`, rest: `"sync":{"removed":{"r1":true}}`, isQuick: true},
		{name: "marker in a list", removes: "doc.removed.includes('item/' + id)", gone: title, kept: `"title":"cook"`, rest: `"removed":["item/r1"]`},
		{name: "marker as a record", removes: "doc.removed.some(m => m.item === id)", gone: title, kept: `"title":"cook"`, rest: `"removed":[{"id":"m","item":"r1"}]`},
		{
			name: "arrow", removes: "!doc.boxes[r.from] || !doc.boxes[r.to]", gone: `"from":"b","to":"c"`, kept: `"from":"a","to":"b"`,
			rest: `"boxes":{"a":"start","b":"work"}`, isQuick: true,
		},
		{name: "arrow between removed boxes", removes: "!doc.boxes[r.from] || !doc.boxes[r.to]", gone: `"from":"b","to":"c"`, rest: `"boxes":{}`},
		{
			name: "arrow to a list", removes: "![r.from, r.to].every(end => doc.boxes.some(box => box.id === end))", gone: `"from":7,"to":30`, kept: `"from":7,"to":8`,
			rest: `"boxes":[{"id":7},{"id":8}]`,
		},
		{name: "owner is gone", removes: "!doc.users.includes(r.by)", gone: title + `,"by":"ann"`, rest: `"users":[]`},
		{name: "ID is a reference", removes: "!doc.posts[id]", gone: title, kept: `"title":"cook"`, rest: `"posts":{"r2":{"text":"hi"}}`},
		{
			name: "deleted long ago", removes: "r.deleted && r.at < Date.now() - 864e5", gone: `"deleted":true,"at":1700000000000`,
			kept: fmt.Sprintf(`"deleted":false,"at":%d`, nowMs), isQuick: true,
		},
		{name: "expired", removes: "!(Date.parse(r.until) > Date.now())", gone: title + `,"until":"2026-03-01"`, kept: `"title":"cook","until":"2031-01-01"`},
		{name: "before a cutoff", removes: "!(r.at > doc.cutoff)", gone: title + `,"at":1700000000`, kept: `"title":"cook","at":1790000000`, rest: `"cutoff":1750000000`},
		{name: "ID is an old date", removes: "id < doc.since", id: "2026-03-01", gone: title, kept: `"title":"cook"`, rest: `"since":"2026-12-01"`},
		{name: "ID has a prefix", removes: "id.startsWith('tmp-')", id: "tmp-1", gone: title, kept: `"title":"cook"`},
	}
}

// layout is the form of the collection.
type layout struct {
	isList, isLast, omitsEmpty bool
	earlyReturns               string
}

func (l layout) String() string {
	return fmt.Sprintf("list=%t,last=%t,omits=%t,early=%t", l.isList, l.isLast, l.omitsEmpty, l.earlyReturns != "")
}

func layouts() (all []layout) {
	for _, isList := range []bool{false, true} {
		for _, earlyReturns := range []string{"", threeEarlyReturns} {
			all = append(all, layout{isList, false, false, earlyReturns}, layout{isList, true, false, earlyReturns})
		}
		all = append(all, layout{isList: isList, isLast: true, omitsEmpty: true})
	}
	return all
}

// script returns the resolver. edit is a statement that may change each record r that stays.
func (m remover) script(l layout, edit, samples string) string {
	return script(l.earlyReturns, fmt.Sprintf(`
		const isList = %t, records = items => isList ? (items ?? []).map(r => [r.id, r]) : Object.entries(items ?? {})
		for (const side of [older, newer]) for (const [, r] of records(side.items)) if (!(%s)) throw new Error('invalid')
		const lists = Object.keys(newer).filter(name => Array.isArray(newer[name]) && newer[name][0]?.id)
		const doc = all(Object.fromEntries(lists.map(name => [name, byID((o, a, b) => mergeFields([a, b], o), base[name] ?? [], older[name] ?? [], newer[name])])))
		const kept = records(doc.items).filter(([id, r]) => !(%s))
		for (const [, r] of kept) { %s }
		doc.items = isList ? kept.map(([, r]) => r) : Object.fromEntries(kept)
		return %t && !kept.length ? without('items', doc) : doc`, l.isList, cmp.Or(m.valid, "true"), m.removes, edit, l.omitsEmpty), samples)
}

// value returns a value whose field n has the given number.
func (m remover) value(l layout, n int, hasGone bool) string {
	var records []string
	add := func(id, members string) {
		if l.isList {
			records = append(records, fmt.Sprintf(`{"id":%q,%s}`, id, members))
		} else {
			records = append(records, fmt.Sprintf(`%q:{%s}`, id, members))
		}
	}
	if hasGone {
		add(cmp.Or(m.id, "r1"), m.gone)
	}
	if !l.isLast && m.kept != "" {
		add("r2", m.kept)
	}
	items := "{" + strings.Join(records, ",") + "}"
	if l.isList {
		items = "[" + strings.Join(records, ",") + "]"
	}
	return fmt.Sprintf(`{"n":%d,"items":%s,%s}`, n, items, cmp.Or(m.rest, `"name":"plan"`))
}

// checkMergeNow is checkMerge at the present time. It also returns the result.
func (s subject) checkMergeNow(base, older, newer string) (result, reason string) {
	s.Helper()
	req := request(sibling(base, nowMs), sibling(older, nowMs+1), sibling(newer, nowMs+2))
	resp, _, err := s.module.Merge(s.Context(), req, maxValueBytes)
	assert.OK(s, err)
	broken, err := laws.CheckCall(s.Context(), s.module, req, maxValueBytes, resolver.Sibling{Value: resp.Payload})
	assert.OK(s, err)
	if broken != nil {
		reason = broken.String()
	}
	return string(resp.Payload), reason
}

// The modules have no samples, and all arguments have the record as it is removed, so the check gets no hint.
func TestDeliberateRemovalIsNoLoss(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, m := range removers() {
		for i, l := range layouts() {
			if testing.Short() && (!m.isQuick || i%3 != 1) {
				continue
			}
			t.Run(m.name+"/"+l.String(), func(t *testing.T) {
				s := load(t, r, code, m.script(l, "", ""))
				if m.name == "only a flag" && l.isLast {
					s = load(t, r, code, m.script(l, "", m.value(layout{isList: l.isList}, 1, false))) // nothing else tells what a valid record is
				}
				s.expect("PUT", s.checkPut(m.value(l, 1, true)), "")
				before := s.module.Calls()
				result, reason := s.checkMergeNow(m.value(l, 1, true), m.value(l, 2, true), m.value(l, 3, true))
				s.expect("merge", reason, "")
				if !l.omitsEmpty && !laws.EqualJSON([]byte(result), []byte(m.value(l, 3, false))) {
					t.Errorf("the resolver gives %s", result)
				}
				const maxCalls = 200
				if calls := s.module.Calls() - before; calls > maxCalls {
					t.Errorf("the merge and its check took %d calls, want at most %d", calls, maxCalls)
				}
			})
		}
	}
}

func TestDeliberateRemovalPassesUpload(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for n, m := range removers() {
		for i, l := range layouts() {
			if (n+i)%7 != 0 || (testing.Short() && m.name != "flag") { // an upload takes hundreds of calls
				continue
			}
			t.Run(m.name+"/"+l.String(), func(t *testing.T) {
				withOthers := layout{isList: l.isList}
				s := load(t, r, code, m.script(l, "", m.value(l, 1, true)+","+m.value(withOthers, 2, false)))
				refusal, warnings := s.checkUpload()
				s.expect("upload", refusal, "")
				if strings.Contains(warnings, "does not know") || strings.Contains(warnings, "is gone") {
					t.Errorf("got a warning about the removal: %s", warnings)
				}
			})
		}
	}
}

// The record that is removed has the field too, and comes first.
func TestForgottenFieldBesideRemovalIsFound(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, m := range removers() {
		for i, l := range layouts() {
			if l.isLast || m.kept == "" || (testing.Short() && (!m.isQuick || i != 5)) {
				continue
			}
			t.Run(m.name+"/"+l.String(), func(t *testing.T) {
				s := load(t, r, code, m.script(l, "delete r.note", ""))
				for _, field := range []string{`,"note":"x"`, `,"note":true`} {
					noted := m
					noted.gone, noted.kept = m.gone+field, m.kept+field
					_, reason := s.checkMergeNow(noted.value(l, 1, true), noted.value(l, 2, true), noted.value(l, 3, true))
					s.expect(field, reason, "note was")
				}
			})
		}
	}
}

func TestRemovedScalarIsNoLoss(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, c := range []struct{ name, prune, members string }{
		{"marker", "for (const id of doc.removed) delete doc.names[id]", `"names":{"u1":"ann"},"removed":["u1"]`},
		{"marker for an element", "doc.tags = doc.tags.filter(tag => !doc.removed[tag])", `"tags":["new"],"removed":{"new":true}`},
		{"reference", "doc.team = doc.team.filter(id => doc.users[id])", `"team":["u1"],"users":{}`},
		{"reference in a field", "if (!doc.users[doc.lead]) delete doc.lead", `"lead":"u1","users":{"u2":{"name":"bob"}}`},
		{"old marker", "for (const id in doc.removed) if (doc.removed[id] < Date.now() - 864e5) delete doc.removed[id]", `"removed":{"u1":1700000000000}`},
		{"old time", "doc.seen = doc.seen.filter(at => at > doc.cutoff)", `"seen":[1700000000],"cutoff":1750000000`},
	} {
		for _, earlyReturns := range []string{"", threeEarlyReturns} {
			s := load(t, r, code, script(earlyReturns, "const doc = all(); "+c.prune+"; return doc", ""))
			value := func(n int) string { return fmt.Sprintf(`{"n":%d,%s}`, n, c.members) }
			result, reason := s.checkMergeNow(value(1), value(2), value(3))
			if reason != "" || laws.EqualJSON([]byte(result), []byte(value(3))) {
				t.Errorf("%s: got %s, %s; want a removal that is accepted", c.name, result, reason)
			}
			s.expect(c.name+": PUT", s.checkPut(value(1)), "")
		}
	}
}

// These bugs drop a whole object or all records, and so look like removals.
func TestForgottenObjectIsFound(t *testing.T) {
	const (
		billing   = `"billing":{"city":"Ulm","zip":89073,"checked":true}`
		addresses = `"addresses":{` + billing + `,"shipping":{"city":"Bonn","zip":53111,"checked":true}}`
		tasks     = `"tasks":{"a":{"title":"sweep","hours":2},"b":{"title":"cook","hours":1}}`
	)
	r, code := newRuntime(t), engine(t)
	for _, c := range []struct{ name, bug, members, loss string }{
		{"left out", "doc.addresses = { shipping: doc.addresses.shipping }", addresses, "addresses.billing."},
		{"deleted by name", "delete doc.addresses.billing", addresses, "addresses.billing."},
		{"null", "doc.addresses.billing = null", addresses, "addresses.billing."},
		{"name is mentioned", "delete doc.addresses.billing", addresses + `,"use":["billing"]`, "addresses.billing."},
		{"only member", "doc.addresses = { shipping: doc.addresses.shipping }", `"addresses":{` + billing + "}", "addresses.billing."},
		{"one of many", "delete doc.addresses.billing", `"addresses":{"a":{"zip":1},` + billing + `,"c":{"zip":3},"d":{"zip":4},"e":{"zip":5}}`, "addresses.billing."},
		{"in each element", "for (const user of doc.users) delete user.billing", `"users":[{"id":"a",` + billing + `,"shipping":{"city":"Bonn"}}]`, "users[].billing."},
		{"whole map", "doc.tasks = {}", tasks, "tasks.a."},
		{"whole list", "doc.tasks = []", `"tasks":[{"id":"a","done":true},{"id":"b"}]`, "tasks[]."},
		{"misspelled condition", "for (const id in doc.tasks) if (!(doc.tasks[id].hour > 0)) delete doc.tasks[id]", tasks, "tasks.a."},
		{"all arrays", "for (const name in doc) if (Array.isArray(doc[name])) delete doc[name]", `"tags":["x"],"name":"plan"`, "tags[] was"},
		{"field of an object that is then empty", "delete doc.style.color; if (!doc.style.bold) delete doc.style", `"style":{"color":"red","bold":false}`, "style.color was"},
		{"field of a list that is cut", "doc.log = doc.log.slice(-1).map(({ id }) => ({ id }))", `"log":[{"id":"a","by":"ann"},{"id":"b","by":"bob"}]`, "log[].by was"},
		{"rounded to zero", "doc.rate = Math.round(doc.rate)", `"rate":0.19`, "rate was"},
	} {
		for _, earlyReturns := range []string{"", threeEarlyReturns} {
			if testing.Short() && (earlyReturns != "" || c.members != addresses) {
				continue
			}
			t.Run(fmt.Sprintf("%s/early=%t", c.name, earlyReturns != ""), func(t *testing.T) {
				value := func(n int) string { return fmt.Sprintf(`{"n":%d,"t":"a",%s}`, n, c.members) }
				s := load(t, r, code, script(earlyReturns, "const doc = all(); "+c.bug+"; return doc", value(1)+","+value(2)))
				reason := s.checkMerge(value(1), value(2), value(3))
				s.expect("merge", reason, c.loss)
				s.expect("the way out", reason, "--check off")
				refusal, _ := s.checkUpload()
				s.expect("upload", refusal, c.loss)
				if earlyReturns == "" {
					s.expect("PUT", s.checkPut(value(1)), c.loss)
				}
			})
		}
	}
}

// The probes that show this bug change a field of the record, like those that break an arrow.
func TestRecordThatOnlyConflictsLoseIsFound(t *testing.T) {
	const body = `const mergeTask = (o, a, b) => { if (same(a, o)) return b; if (same(b, o)) return a; mergeFields([a, b], o) }
		const ids = Object.keys(newer.tasks)
		return all({ tasks: Object.fromEntries(ids.map(id => [id, mergeTask(base.tasks?.[id], older.tasks[id], newer.tasks[id])])) })`
	value := func(hours int) string {
		return fmt.Sprintf(`{"n":1,"tasks":{"a":{"title":"sweep","hours":%d},"b":{"title":"cook","hours":1}}}`, hours)
	}
	s := load(t, newRuntime(t), engine(t), script("", body, ""))
	s.expect("merge", s.checkMerge(value(1), value(2), value(3)), "tasks.a.")
}

// diagram removes flagged boxes, and arrows that are flagged, hidden by a marker, or attached to no box.
const diagram = `const doc = all()
	for (const [id, box] of Object.entries(doc.boxes ?? {})) if (box.deleted) delete doc.boxes[id]
	for (const [id, { from, to, deleted }] of Object.entries(doc.arrows ?? {})) {
		if (deleted || doc.removed?.[id] || !doc.boxes?.[from] || !doc.boxes?.[to]) delete doc.arrows[id]
	}`

// diagramWith returns a chain of boxes with 1 KB of text each. edits are pairs of old and new text.
func diagramWith(size int, edits ...string) string {
	var boxes, arrows []string
	for i := range size {
		boxes = append(boxes, fmt.Sprintf(`"b%d":{"x":%d,"text":"%s"}`, i, i+1, strings.Repeat("x", 1000)))
		arrows = append(arrows, fmt.Sprintf(`"e%d":{"from":"b%d","to":"b%d"}`, i, i, (i+1)%size))
	}
	const format = `{"n":1,"legend":{"title":"plan"},"removed":{},"boxes":{%s},"arrows":{%s}}`
	return strings.NewReplacer(edits...).Replace(fmt.Sprintf(format, strings.Join(boxes, ","), strings.Join(arrows, ",")))
}

// An excerpt lacks the boxes of an arrow, which is a second reason to remove it.
func TestRemovalInLargeValue(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	const size, maxMerges = 16, 64
	r, code := newRuntime(t), engine(t)
	base, newer := diagramWith(size), diagramWith(size, `"n":1`, `"n":2`, `"arrows":{`, `"arrows":{"new":{"from":"b2","to":"b7"},`)
	for _, earlyReturns := range []string{"", twoEarlyReturns} {
		right := load(t, r, code, script(earlyReturns, diagram+"; return doc", ""))
		for name, older := range map[string]string{
			"flagged arrow": diagramWith(size, `"e5":{`, `"e5":{"deleted":true,`),
			"marker":        diagramWith(size, `"removed":{}`, `"removed":{"e5":true}`),
			"flagged box":   diagramWith(size, `"b7":{`, `"b7":{"deleted":true,`),
			"removed box":   diagramWith(size, `"b7":{`, `"other":{`),
		} {
			right.expect(name+": PUT", right.checkPut(older), "")
			if merge, check := right.fuelOfMergeAndCheck(base, older, newer); check > maxMerges*merge {
				t.Errorf("%s: the check took %d units of fuel, and the merge %d", name, check, merge)
			}
		}
		wrong := load(t, r, code, script(earlyReturns, diagram+"; return without('legend', doc)", ""))
		wrong.expect("forgotten object "+earlyReturns, wrong.checkMerge(base, diagramWith(size, `"n":1`, `"n":3`), newer), "legend.title was")
	}
}

func TestRemovalByPlainMerge(t *testing.T) {
	const script = `
		export const samples = [{ tasks: { a: { title: 'sweep', deleted: true } } }, { tasks: { b: { title: 'cook' } } }]
		export function merge(docs, { ancestor }) {
			const doc = mergeFields(docs, ancestor)
			return { ...doc, tasks: Object.fromEntries(Object.entries(doc.tasks).filter(([, task]) => !task.deleted)) }
		}`
	s := load(t, newRuntime(t), engine(t), script)
	const base = `{"n":1,"tasks":{"a":{"title":"sweep"}}}`
	s.expect("merge", s.checkMerge(base, `{"n":1,"tasks":{"a":{"title":"sweep","deleted":true}}}`, `{"n":2,"tasks":{"a":{"title":"sweep"}}}`), "")
}
