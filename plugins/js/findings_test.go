package js_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// checkWithFindings checks a script on its own samples and on stored values.
func checkWithFindings(t *testing.T, r *resolver.Runtime, script string, stored ...string) laws.Report {
	t.Helper()
	m, err := load(t, r, script)
	assert.OK(t, err)
	samples, err := laws.SamplesOf([]byte("\x00asm\x01\x00\x00\x00"), m) // a script without samples has those of its module
	assert.OK(t, err)
	for _, v := range stored {
		samples = append(samples, []byte(v))
	}
	return laws.CheckModule(t.Context(), m, "ks", nil, 1<<20, samples, laws.Options{Budget: time.Hour, Rounds: 8, Verbatim: true, Findings: true})
}

func TestCheckFindsBugsInThreeWayMerges(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	const profile = `
		export const samples = [{ name: 'a', n: 1, tags: ['x'], rev: 1 }, { name: 'b', n: 3, tags: ['x', 'y'], rev: 2 }]
		export function merge3(base = { n: 0, tags: [] }, older, newer) {
			const union = [...new Set([...older.tags, ...newer.tags])]
			const tags = union.filter(tag => !base.tags.includes(tag) || older.tags.includes(tag) && newer.tags.includes(tag))
			const right = mergeFields([older, newer], base, { tags, n: older.n + newer.n - base.n })
			return RESULT
		}`
	const cart = `
		export const samples = [
			{ lines: [{ sku: 'tea', qty: 2, price: 4 }], total: 8 },
			{ lines: [{ sku: 'mug', qty: 3, price: 9 }, { sku: 'tea', qty: 2, price: 4 }], total: 35 },
		]
		const otherFields = ({ sku, qty, price, ...others } = {}) => others
		export function merge3(base = { lines: [] }, older, newer) {
			const lines = [...new Set([...older.lines, ...newer.lines].map(line => line.sku))].sort().map(sku => {
				const [o, a, b] = [base, older, newer].map(cart => cart.lines.find(line => line.sku === sku))
				return { sku, qty: (a?.qty ?? 0) + (b?.qty ?? 0) - (o?.qty ?? 0), price: RESULT }
			}).filter(line => line.qty > 0)
			return { lines, total: lines.reduce((sum, line) => sum + line.qty * line.price, 0) }
		}`
	const plainMerge = `
		export const samples = [{ qty: 1, note: 'a', total: 3 }, { qty: 2, note: 'b', total: 6 }, { qty: 4, note: 'b', total: 12 }]
		export function merge(docs, { ancestor }) {
			const changed = docs.filter(doc => JSON.stringify(doc) !== JSON.stringify(ancestor))
			if (!ancestor || changed.length === 1) return greatest(changed)
			const right = mergeFields(docs, ancestor)
			return { ...RESULT, total: 3 * right.qty }
		}`
	r := newRuntime(t)
	for _, c := range []struct{ script, result, stored, finding, refusal string }{
		{script: profile, result: "right"},
		{script: profile, result: "{ ...right, n: Math.max(older.n, newer.n) }"},
		{script: profile, result: "{ ...right, rev: newer.rev + 1 }"},
		{script: profile, result: "{ ...right, name: newer.name }", finding: "else: a change of name\nHere older"},
		{script: profile, result: "{ ...right, name: older.name }", finding: "else: a change of name\nHere newer"},
		{script: profile, result: "{ ...right, name: base.name }", finding: "else: a change of name\n"},
		{script: profile, result: "{ ...right, tags: union }", finding: "else: a removal from tags\n"},
		{script: profile, result: "{ ...older, ...newer }", finding: "a change of n, a change of name"},
		{script: profile, result: "{ ...right, n: older.n + newer.n }", finding: "n was 1 and is 2"},
		{script: profile, result: "{ ...right, ...newer.vip !== undefined && { vip: newer.vip } }", stored: `{"n":1,"tags":[],"vip":true}`, finding: "a change of vip"},
		{script: profile, result: "{ n: right.n, tags, rev: right.rev }", refusal: `name was "a" and is gone`},
		{script: plainMerge, result: "right"},
		{script: plainMerge, result: "{ ...right, note: greatest(docs, doc => doc.qty).note }", finding: "else: a change of note\n"},
		{script: cart, result: "(b && b.price !== o?.price ? b : a ?? b).price, ...otherFields(a), ...otherFields(b)"},
		{script: cart, result: "(b && b.price !== o?.price ? b : a ?? b).price", finding: "drops fields that it does not know"},
		{script: cart, result: "(b ?? a).price", finding: "else: a change of lines[].price\n"},
	} {
		report := checkWithFindings(t, r, strings.Replace(c.script, "RESULT", c.result, 1), strings.Fields(c.stored)...)
		var refusal string
		if report.Violation != nil {
			refusal = report.Violation.Explain()
		}
		got, want := refusal+strings.Join(report.Findings, "\n"), cmp.Or(c.finding, c.refusal)
		if !strings.Contains(got, want) || (want == "" && got != "") || (report.Outcome == laws.Lawful) != (c.refusal == "") {
			t.Errorf("%s: got %s with %q, want %q", c.result, report.Outcome, got, want)
		}
	}
}

func TestCheckAcceptsConversions(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	r := newRuntime(t)
	for _, c := range []struct {
		name, convert, stored string
		losesData             bool
	}{
		{"rename", "({ n, ...d }) => ({ visits: n, ...d })", `{"n":100} {"n":7} {"n":5,"visits":5}`, false},
		{"nest", "({ city, ...d }) => ({ address: { city }, ...d })", `{"city":"Ulm"} {"city":"Bonn"}`, false},
		{"split", "({ name, ...d }) => name ? { ...d, first: name.split('-')[0], last: name.split('-')[1] } : d", `{"name":"a-b"} {"name":"c-d"}`, false},
		{"type", "d => ({ ...d, n: Number(d.n) })", `{"n":"5"} {"n":"70"}`, false},
		{"text to boolean", "({ status, ...d }) => ({ open: status === 'open', ...d })", `{"status":"open"} {"status":"closed"}`, false},
		{"enumeration", "d => ({ ...d, size: { S: 'small', M: 'medium' }[d.size] ?? d.size })", `{"size":"S"} {"size":"M"}`, false},
		{"unit", "d => d.v >= 2 ? d : { ...d, v: 2, price: Math.round(d.price * 100) }", `{"v":1,"price":4.5} {"v":1,"price":3}`, false},
		{"schema number", "({ n, ...d }) => ({ visits: n, ...d, schema: 2 })", `{"schema":1,"n":4} {"schema":1,"n":9}`, false},
		{"array to object", "({ ids, ...d }) => ids ? { ...d, has: Object.fromEntries(ids.map(id => [id, true])) } : d", `{"ids":["a"]} {"ids":["a","b"]}`, false},
		{"validated total", "d => { if (!d.qty) throw new Error('no qty'); return { ...d, total: 3 * d.qty } }", `{"qty":2,"total":5} {"qty":4,"total":12}`, false},
		{"rename and drop", "({ n, note, ...d }) => ({ visits: n, ...d })", `{"n":1,"note":"a"} {"n":2,"note":"b"}`, true},
		{"read and drop", "({ price, ...d }) => ({ ...d, total: price ? 2 * price : d.total })", `{"price":2,"total":4} {"price":3,"total":6}`, true},
	} {
		for _, entry := range []string{
			"export const merge3 = (base, a, b) => mergeFields([a, b].map(convert), base && convert(base))",
			"export const merge = (docs, { ancestor }) => mergeFields(docs.map(convert), ancestor && convert(ancestor))",
		} {
			report := checkWithFindings(t, r, "const convert = "+c.convert+"\n"+entry, strings.Fields(c.stored)...)
			isRefused := report.Violation != nil && report.Violation.Law == laws.Preserving
			isAccepted := report.Outcome == laws.Lawful && len(report.Findings) == 0
			if (c.losesData && !isRefused) || (!c.losesData && !isAccepted) {
				t.Errorf("%s, %.19s: got %s, %v, %q", c.name, entry, report.Outcome, report.Violation, report.Findings)
			}
		}
	}
}
