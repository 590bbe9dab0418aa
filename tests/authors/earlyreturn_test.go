package authors

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"dynamo/resolver/laws"
)

const helpers = `
	const same = (a, b) => JSON.stringify(a) === JSON.stringify(b)
	const pick = (name, base, older, newer) => (same(newer[name], base[name]) ? older[name] : newer[name])
	const without = (name, { [name]: _, ...rest }) => rest
	const byID = (merge, ...lists) => [...new Set([...lists[1], ...lists[2]].map(e => e.id))].flatMap(id => {
		const [base, older, newer] = lists.map(list => list.find(e => e.id === id))
		return older && newer ? [merge(base ?? {}, older, newer)] : base ? [] : [older ?? newer]
	})
`

const (
	twoEarlyReturns   = "if (same(older, base)) return newer; if (same(newer, base)) return older;"
	threeEarlyReturns = twoEarlyReturns + "if (same(older, newer)) return newer;"
)

// script returns a merge3 with this body, in which all() merges field by field.
func script(earlyReturns, body, samples string) string {
	return fmt.Sprintf(`%s
		export const samples = [%s]
		export function merge3(base = {}, older, newer) {
			const all = merged => mergeFields([older, newer], base, merged)
			%s
			%s
		}`, helpers, samples, earlyReturns, body)
}

// conflict is the arguments of a merge, separated by spaces.
type conflict string

func (c conflict) values() (base, older, newer string) {
	values := strings.Fields(string(c))
	return values[0], values[1], values[2]
}

func (c conflict) samples() string { return strings.Join(strings.Fields(string(c)), ",") }

// These resolvers remove a field or refuse a conflict on purpose, or refuse the values that probes invent.
func TestRightResolversPass(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, c := range []struct {
		name, body string
		conflict   conflict
		// value is a further valid value, which the samples do not resemble.
		value string
		// warns is set if the check cannot tell the intention from a bug.
		warns bool
	}{
		{
			name:     "an edit withdraws the approval",
			body:     "const doc = all(); return doc.title === base.title && doc.text === base.text ? doc : without('approvedBy', doc)",
			conflict: `{"title":"a","text":"b","approvedBy":"ann"} {"title":"c","text":"b","approvedBy":"ann"} {"title":"a","text":"d","approvedBy":"ann"}`,
			warns:    true,
		},
		{
			name:     "an edit withdraws a list of approvals",
			body:     "const doc = all(); return doc.title === base.title && doc.text === base.text ? doc : without('by', doc)",
			conflict: `{"title":"a","text":"b","by":["ann"]} {"title":"c","text":"b","by":["ann"]} {"title":"a","text":"d","by":["ann"]}`,
			warns:    true,
		},
		{
			name:     "an edit resets a flag",
			body:     "const doc = all(); return doc.title === base.title && doc.text === base.text ? doc : { ...doc, reviewed: false }",
			conflict: `{"title":"a","text":"b","reviewed":true} {"title":"c","text":"b","reviewed":true} {"title":"a","text":"d","reviewed":true}`,
			warns:    true,
		},
		{
			name:     "a field depends on a state",
			body:     "const doc = all(); return doc.state === 'closed' ? doc : without('closedBy', doc)",
			conflict: `{"state":"closed","closedBy":"ann"} {"state":"closed","closedBy":"bob"} {"state":"open"}`,
			warns:    true,
		},
		{
			name:     "a count reaches zero",
			body:     "return all({ n: older.n + newer.n - (base.n ?? 0) })",
			conflict: `{"n":8,"t":"a"} {"n":3,"t":"a"} {"n":5,"t":"b"}`,
		},
		{
			name:     "a count has a limit",
			body:     "const n = older.n + newer.n - (base.n ?? 0); if (n > 100) throw new Error('too many'); return all({ n })",
			conflict: `{"n":8} {"n":3} {"n":9}`, value: `{"n":100}`,
		},
		{
			name: "quantities below one are removed",
			body: `const n = (doc, name) => doc[name] ?? 0
				return Object.fromEntries(Object.keys({ ...older, ...newer }).map(k => [k, n(older, k) + n(newer, k) - n(base, k)]).filter(e => e[1] > 0))`,
			conflict: `{"mug":1,"tea":3} {"mug":2,"tea":1} {"mug":1,"tea":1}`, value: `{"mug":1,"tea":-3}`,
		},
		{
			name:     "an old field is converted",
			body:     "const convert = ({ n, ...doc }) => ({ visits: n, ...doc }); return mergeFields([older, newer].map(convert), convert(base))",
			conflict: `{"n":1,"t":"a"} {"n":2,"t":"a"} {"n":1,"t":"b"}`,
		},
		{
			name: "balances are computed",
			body: `const costs = byID((o, a, b) => mergeFields([a, b], o), base.costs ?? [], older.costs, newer.costs), balances = {}
				for (const { by, cents } of costs) balances[by] = (balances[by] ?? 0) + cents
				return all({ costs, balances })`,
			conflict: `{"costs":[{"id":"a","by":"ann","cents":5}],"balances":{"ann":5}} {"costs":[{"id":"a","by":"bob","cents":5}],"balances":{"bob":5}}
				{"costs":[{"id":"a","by":"ann","cents":7}],"balances":{"ann":7}}`,
		},
		{
			name: "a checksum is verified",
			body: `for (const doc of [older, newer]) if (doc.sum && doc.sum !== doc.a + doc.b) throw new Error('wrong sum')
				const doc = all(); return doc.sum ? { ...doc, sum: doc.a + doc.b } : doc`,
			conflict: `{"a":1,"b":2} {"a":4,"b":2} {"a":1,"b":7}`, value: `{"a":1,"b":2,"sum":3}`, warns: true,
		},
		{
			name:     "a closed order cannot change",
			body:     "if (base.closed && !(same(older, base) && same(newer, base))) throw new Error('closed'); return all()",
			conflict: `{"a":1,"b":2} {"a":4,"b":2} {"a":1,"b":7}`, value: `{"a":1,"b":2,"closed":true}`,
		},
		{
			name:     "the ID cannot change",
			body:     "if (older.id !== newer.id) throw new Error('other id'); return all()",
			conflict: `{"id":"x","a":1} {"id":"x","a":2} {"id":"x","a":3}`, value: `{"id":"y"}`, warns: true,
		},
		{
			name:     "arrays are not merged",
			body:     "return all()",
			conflict: `{"a":1,"tags":["x"]} {"a":2,"tags":["x"]} {"a":3,"tags":["x"]}`, value: `{"tags":["y"]}`,
		},
	} {
		for i, earlyReturns := range []string{"", twoEarlyReturns} {
			if testing.Short() && earlyReturns == "" {
				continue
			}
			t.Run(fmt.Sprintf("%s/%d", c.name, i), func(t *testing.T) {
				s := load(t, r, code, script(earlyReturns, c.body, c.conflict.samples()))
				refusal, warnings := s.checkUpload()
				s.expect("upload", refusal, "")
				if !c.warns {
					s.expect("warnings", warnings, "")
				}
				base, older, newer := c.conflict.values()
				s.expect("PUT", s.checkPut(cmp.Or(c.value, base)), "")
				s.expect("merge", s.checkMerge(base, older, newer), "")
			})
		}
	}
}

func TestLossBehindEarlyReturns(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	for _, c := range []struct {
		name, body, loss string
		conflict         conflict
	}{
		{
			"text", "return without('owner', all())", "owner was",
			`{"t":"a","owner":"ann"} {"t":"b","owner":"ann"} {"t":"c","owner":"ann"}`,
		},
		{
			"flag", "return without('done', all())", "done was",
			`{"t":"a","n":1,"done":true} {"t":"b","n":1,"done":true} {"t":"a","n":2,"done":true}`,
		},
		{
			"list", "return without('tags', all())", "tags[] was",
			`{"n":1,"tags":["x"]} {"n":2,"tags":["x"]} {"n":3,"tags":["x"]}`,
		},
		{
			"scalars only in arrays",
			"return { items: byID((o, a, b) => ({ id: a.id, qty: pick('qty', o, a, b) }), base.items ?? [], older.items, newer.items) }", "items[].note was",
			`{"items":[{"id":"a","qty":1,"note":"x"}]} {"items":[{"id":"a","qty":2,"note":"x"}]} {"items":[{"id":"a","qty":3,"note":"x"}]}`,
		},
		{
			"one of two lists", "return { a: [...new Set([...older.a, ...newer.a])] }", "b[] was",
			`{"a":["x"],"b":["y"]} {"a":["x","p"],"b":["y"]} {"a":["x","q"],"b":["y"]}`,
		},
		{
			"validated enumeration",
			"if (![older, newer].every(doc => ['S', 'L'].includes(doc.size))) throw new Error('size'); return without('size', all())", "size was",
			`{"t":"a","n":1,"size":"S"} {"t":"b","n":1,"size":"S"} {"t":"a","n":2,"size":"S"}`,
		},
		{
			"two changes of one field are refused",
			"if (older.t !== base.t && newer.t !== base.t && older.t !== newer.t) throw new Error('both'); return without('owner', all())", "owner was",
			`{"t":"a","n":1,"owner":"ann"} {"t":"b","n":1,"owner":"ann"} {"t":"a","n":2,"owner":"ann"}`,
		},
	} {
		for i, earlyReturns := range []string{twoEarlyReturns, threeEarlyReturns} {
			t.Run(fmt.Sprintf("%s/%d", c.name, i), func(t *testing.T) {
				refusal, _ := load(t, r, code, script(earlyReturns, c.body, c.conflict.samples())).checkUpload()
				s := load(t, r, code, script(earlyReturns, c.body, "")) // nodes need no samples
				s.expect("upload", refusal, c.loss)
				s.expect("the call in the message", refusal, "merge3(ancestor,a,b)")
				base, older, newer := c.conflict.values()
				s.expect("PUT", s.checkPut(base), "")
				s.expect("merge", s.checkMerge(base, older, newer), c.loss)
			})
		}
	}
}

func TestLossInLargeValue(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	s := load(t, newRuntime(t), engine(t), script(twoEarlyReturns, "return without('owner', all())", ""))
	lines := strings.Repeat(`"`+strings.Repeat("x", 1000)+`",`, 70)
	value := func(n int) string { return fmt.Sprintf(`{"n":%d,"owner":"ann","lines":[%s""]}`, n, lines) }
	s.expect("merge", s.checkMerge(value(1), value(2), value(3)), "owner was")
}

func TestInventedConflictRefusesNoWrite(t *testing.T) {
	s := load(t, newRuntime(t), engine(t), script(twoEarlyReturns, "return without('approvedBy', all())", `{t:"a",n:1}, {t:"b",n:2}`))
	const approved = `{"t":"a","n":1,"approvedBy":"ann"}`
	s.expect("PUT", s.checkPut(approved), "")
	loss := laws.Loss(t.Context(), s.module, "ks", nil, maxValueBytes, sibling(approved, 1), sibling(`{"t":"a","n":1}`, 2))
	s.expect("operation that withdraws the approval", loss, "")
}

func TestCallsOfPutInOldSchema(t *testing.T) {
	const body = `const convert = cart => Object.fromEntries(Object.entries(cart).map(([sku, { qty, ...line }]) => [sku, { quantity: qty, ...line }]))
		return mergeFields([older, newer].map(convert), convert(base))`
	s := load(t, newRuntime(t), engine(t), script("", body, `{tea:{qty:1}}, {tea:{quantity:2}}`))
	var lines []string
	for i := range 20 {
		lines = append(lines, fmt.Sprintf(`"sku%d":{"name":"tea","price":4,"qty":%d}`, i, i+1))
	}
	s.expect("PUT", s.checkPut("{"+strings.Join(lines, ",")+"}"), "")
	if calls := s.module.Calls(); calls > 11 {
		t.Errorf("the PUT took %d calls, want at most 11", calls)
	}
}

func TestValidationBehindEarlyReturns(t *testing.T) {
	const body = "if (![older, newer].every(doc => Number.isInteger(doc.n))) throw new Error('n must be an integer'); return all()"
	r, code := newRuntime(t), engine(t)
	for _, earlyReturns := range []string{twoEarlyReturns, threeEarlyReturns} {
		s := load(t, r, code, script(earlyReturns, body, `{t:"a",n:1}, {t:"b",n:2}`))
		s.expect("valid value", s.checkPut(`{"t":"c","n":7}`), "")
		s.expect("wrong type", s.checkPut(`{"t":"c","n":"many"}`), "n must be an integer")
		s.expect("missing field", s.checkPut(`{"t":"c"}`), "n must be an integer")
	}
	s := load(t, r, code, script(twoEarlyReturns, body, `{t:"a",n:1}, {t:"b",n:2}`))
	s.expect("value without fields", s.checkPut(`"text"`), "n must be an integer")
}

func TestEarlyReturnsOfPlainMerge(t *testing.T) {
	const script = helpers + `
		export const samples = [{ n: 1, EXTRA }, { n: 2, EXTRA }, { n: 5, EXTRA }]
		export function merge(docs, { ancestor }) {
			const changed = docs.filter(doc => !same(doc, ancestor))
			if (changed.every(doc => same(doc, changed[0]))) return changed[0] ?? ancestor
			return { n: Math.max(...changed.map(doc => doc.n)) }
		}`
	r, code := newRuntime(t), engine(t)
	s := load(t, r, code, strings.ReplaceAll(script, "EXTRA", "owner: 'ann'"))
	refusal, _ := s.checkUpload()
	s.expect("field of the samples", refusal, "owner was")
	s = load(t, r, code, strings.ReplaceAll(script, "EXTRA", ""))
	_, warnings := s.checkUpload()
	s.expect("unknown field", warnings, "drops fields that it does not know")
}
