package costs

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins/js"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// feedScript keeps the newest events of a feed, which is an object or an array.
const feedScript = `export function merge3(base, older, newer) {
	const byID = new Map([...Object.values(older.events), ...Object.values(newer.events)].map(e => [e.id, e]))
	const kept = [...byID.values()].sort((a, b) => a.at - b.at).slice(-newer.limit)
	return { ...newer, events: Array.isArray(newer.events) ? kept : Object.fromEntries(kept.map(e => [e.id, e])) }
}`

// feed is the form of a value for feedScript.
type feed struct {
	isArray bool
	events  int
}

func feedEvent(i int) string {
	var fields strings.Builder
	for name := range strings.FieldsSeq("user title city note lang code tag url") {
		fmt.Fprintf(&fields, `,"%s":"%s of %d","%sCount":%d`, name, name, i, name, 31*i+len(name))
	}
	return fmt.Sprintf(`{"id":"e%d","at":%d%s}`, i, i, fields.String())
}

// with returns the feed after a client has replaced its oldest events by these.
func (f feed) with(added ...int) []byte {
	var members []string
	for i := range f.events {
		number := 1000 + len(added) + i
		if j := i - (f.events - len(added)); j >= 0 {
			number = added[j]
		}
		member := feedEvent(number)
		if !f.isArray {
			member = fmt.Sprintf(`"e%d":%s`, number, member)
		}
		members = append(members, member)
	}
	format := `{"limit":%d,"events":{%s}}`
	if f.isArray {
		format = `{"limit":%d,"events":[%s]}`
	}
	return fmt.Appendf(nil, format, f.events, strings.Join(members, ","))
}

// TestDropCosts compares a merge that drops records with its check for lost data. Each side has added three events to a full feed.
func TestDropCosts(t *testing.T) {
	if !*enabled || *only != "" {
		t.Skip(`run by "make costs" without -load`)
	}
	engine, err := js.Engine()
	if err != nil {
		t.Skip("SKIPPED: ", err)
	}
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour
	runtime, err := resolver.New(resolver.Options{Limits: limits, CacheDir: testenv.ModuleCache()})
	assert.OK(t, err)
	defer func() { assert.OK(t, runtime.Close(t.Context())) }()

	var got table
	for _, form := range []string{"object", "array"} {
		for _, size := range []int{5 << 10, 50 << 10, 500 << 10} {
			m, err := runtime.Load(t.Context(), engine, []byte(feedScript))
			assert.OK(t, err)
			f := feed{isArray: form == "array", events: size / len(feedEvent(1000))}
			got = append(got, row{load: fmt.Sprintf("feed/%s/%d", form, size), counts: measureDrop(t, m, f)})
		}
	}
	names := []string{"merge-thousands", "check-calls", "check-thousands"}
	fmt.Printf("%s", got.format(names))
	checkTable(t, "testdata/drops.txt", got, names)
}

// measureDrop returns the fuel of the merge, and the calls and the fuel of its check. Fuel is in thousands.
func measureDrop(t *testing.T, m *resolver.Module, f feed) []float64 {
	const maxValueBytes = 1 << 20
	req := resolver.Request{Keyspace: "feeds", Key: []byte("k"), Siblings: []resolver.Sibling{
		{Value: f.with(), ContentType: "application/json", TimeMs: 1, Ancestor: true},
		{Value: f.with(5001, 5002, 5003), ContentType: "application/json", TimeMs: 2},
		{Value: f.with(5004, 5005, 5006), ContentType: "application/json", TimeMs: 3},
	}}
	var fuel uint64
	m.SetObserver(func(_ context.Context, call resolver.CallReport) { fuel += call.Fuel })
	resp, merge, err := m.Merge(t.Context(), req, maxValueBytes)
	assert.OK(t, err)
	broken, err := laws.CheckCall(t.Context(), m, req, maxValueBytes, resolver.Sibling{Value: resp.Payload})
	if broken != nil || err != nil {
		t.Errorf("%+v: the check has failed: %v, %v", f, broken, err)
	}
	return []float64{float64(merge.Fuel) / 1000, float64(m.Calls() - 1), float64(fuel-merge.Fuel) / 1000}
}
