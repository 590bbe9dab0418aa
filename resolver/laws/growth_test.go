package laws

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

// costlyShapes make the member data of a value with about n bytes. Its scalars depend on version.
var costlyShapes = map[string]func(n, version int) string{
	"long name above many fields": func(n, version int) string {
		return `{"` + strings.Repeat("n", n/2) + `":{` + joined(n/2, `"%x":`+fmt.Sprint(version)) + `}}`
	},
	"long name above many elements": func(n, version int) string {
		return `{"` + strings.Repeat("n", n/2) + `":[` + joined(n/2, fmt.Sprint(version)+"%d") + `]}`
	},
	"deep and wide": func(n, version int) string {
		const depth = maxJSONDepth - 3
		level := `{"` + strings.Repeat("n", n/2/depth) + `":`
		return strings.Repeat(level, depth) + `{` + joined(n/2, `"%x":`+fmt.Sprint(version)) + strings.Repeat("}", depth+1)
	},
	"deep arrays": func(n, version int) string {
		const depth = maxJSONDepth - 3
		return strings.Repeat("[", depth) + joined(n, fmt.Sprint(version)+"%d") + strings.Repeat("]", depth)
	},
	"wide":          func(n, version int) string { return `{` + joined(n, `"%x":`+fmt.Sprint(version)) + `}` },
	"repeated name": func(n, version int) string { return `{` + joined(n, `"a":`+fmt.Sprint(version)+"%d") + `}` },
	"tiny elements": func(n, version int) string { return `[` + strings.Repeat(fmt.Sprint(version, ","), n/2) + `1]` },
	"tiny records":  func(n, version int) string { return `{` + joined(n, `"%x":{"a":`+fmt.Sprint(version)+`}`) + `}` },
	"empty arrays":  func(n, version int) string { return `[` + strings.Repeat("[],", n/3) + fmt.Sprint(version, "]") },
	"long text among short ones": func(n, version int) string {
		return `["z` + strings.Repeat(`\u00e9 `, n/14) + fmt.Sprint(version) + `",` + joined(n/2, "\"\xe9"+fmt.Sprint(version)+`%d"`) + `]`
	},
	"long number among short ones": func(n, version int) string {
		return `[9.` + strings.Repeat(fmt.Sprint(version), n/2) + `,` + joined(n/2, fmt.Sprint(version)+"%d") + `]`
	},
}

// joined returns about n bytes of numbered members.
func joined(n int, format string) string {
	b := fmt.Appendf(nil, format, 0)
	for i := 1; len(b) < n; i++ {
		b = fmt.Appendf(append(b, ','), format, i)
	}
	return string(b)
}

// costlyEdits are what a resolver does to the member data of the side that it returns.
var costlyEdits = map[string]func(root, data *tree){
	"keeps":   func(_, _ *tree) {},
	"drops":   func(root, _ *tree) { root.drop(slices.Index(root.fields, "data")) },
	"renames": func(root, _ *tree) { root.fields[slices.Index(root.fields, "data")] = "moved" },
	"cuts": func(_, data *tree) {
		for _, t := range data.nodes() {
			half := len(t.children) / 2
			t.dropIf(func(i int) bool { return i > half })
		}
	},
	"rewrites": func(_, data *tree) {
		for _, t := range data.nodes() {
			if t.isScalar() {
				*t = tree{kind: '"', text: "x" + strings.ToValidUTF8(t.text, "\uFFFD")}
			}
		}
	},
}

// costlyChecks are the ways into the check. in has an ancestor and two sides.
var costlyChecks = map[string]func(c *checker, in []resolver.Sibling){
	"merge": func(c *checker, in []resolver.Sibling) {
		resp, _ := c.merge(c.ctx, in)
		_, _ = c.checkCall(resolver.Request{Siblings: in}, value{bytes: resp.Payload})
	},
	"put": func(c *checker, in []resolver.Sibling) {
		c.opts.isPut = true
		resp, _ := c.merge(c.ctx, in[2:])
		c.lossOf(valueOf(in[2]), value{bytes: resp.Payload})
		_ = c.findRefusal(valueOf(in[2]))
		c.failedProbes(valueOf(in[2])) // findRefusal skips them for this resolver
	},
	"collapse": func(c *checker, in []resolver.Sibling) { _, _ = Agree(c.ctx, c.merge, in[1:], false) },
	"upload": func(c *checker, in []resolver.Sibling) {
		o := Options{Budget: time.Hour, Rounds: 6, Features: resolver.FeatureMerge3, Findings: true}
		Check(c.ctx, c.merge, [][]byte{in[1].Value, in[2].Value}, o)
	},
}

// costlyCase returns a checker whose resolver edits the greatest side, and the arguments of a merge. It calls onCall in each merge.
func costlyCase(ctx context.Context, shape, edit string, n int, onCall func()) (*checker, []resolver.Sibling) {
	merge := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		onCall()
		if err := ctx.Err(); err != nil {
			return resolver.Response{}, err
		}
		changed := slices.DeleteFunc(slices.Clone(in), func(s resolver.Sibling) bool { return in[0].Ancestor && slices.Equal(s.Value, in[0].Value) })
		if len(changed) == 0 {
			changed = in
		}
		greatest := slices.MaxFunc(changed, func(a, b resolver.Sibling) int { return slices.Compare(a.Value, b.Value) })
		root, err := parseLarge(greatest.Value)
		if err != nil {
			return resolver.Response{}, err
		}
		if i := slices.Index(root.fields, "data"); i >= 0 {
			costlyEdits[edit](root, root.children[i])
		}
		return resolver.Response{Payload: root.append(nil)}, nil
	}
	in := make([]resolver.Sibling, 3)
	for i := range in {
		in[i] = resolver.Sibling{Value: fmt.Appendf(nil, `{"n":%d,"data":%s}`, i+1, costlyShapes[shape](n, i+1)), Ancestor: i == 0}
	}
	o := Options{Quick: true, Features: resolver.FeatureMerge3, MergeNew: merge, ownSamples: samplesFrom(`{"n":1}`, `{"n":2}`)}
	return &checker{ctx: ctx, searchCtx: ctx, merge: merge, opts: o}, in
}

// forCostlyCases runs test for each shape, edit and check. An upload makes thousands of calls, so it gets two edits.
// Under -short, it takes only a merge with one edit.
func forCostlyCases(t *testing.T, test func(t *testing.T, shape, edit, check string)) {
	for shape := range costlyShapes {
		for edit := range costlyEdits {
			for check := range costlyChecks {
				isQuick, isSlow := check == "merge" && edit == "rewrites", check == "upload" && edit != "drops" && edit != "rewrites"
				if isQuick || (!isSlow && !testing.Short()) {
					t.Run(check+"/"+shape+"/"+edit, func(t *testing.T) { test(t, shape, edit, check) })
				}
			}
		}
	}
}

func allocatedBy(run func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	run()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Ten times the size costs at most twenty times the memory. That leaves room for slices and maps, which grow in steps.
func TestCheckGrowsLinearly(t *testing.T) {
	forCostlyCases(t, func(t *testing.T, shape, edit, check string) {
		allocated := func(n int) uint64 {
			c, in := costlyCase(t.Context(), shape, edit, n, func() {})
			return allocatedBy(func() { costlyChecks[check](c, in) })
		}
		if small, large := allocated(3_000), allocated(30_000); large > 20*small {
			t.Errorf("ten times the size allocates %d bytes instead of %d", large, small)
		}
	})
}

// After the end of its context, a check only completes its current step, which reads the values a few times.
func TestCheckEndsWithContext(t *testing.T) {
	const maxPasses = 12
	lastCalls := []int{1, 2, 3, 5, 8, 13, 21, 34}
	if testing.Short() {
		lastCalls = []int{2, 8}
	}
	for edit := range costlyEdits {
		for check, run := range costlyChecks {
			for _, lastCall := range lastCalls {
				ctx, cancel := context.WithCancel(t.Context())
				calls := 0
				var atEnd, after runtime.MemStats
				c, in := costlyCase(ctx, "tiny records", edit, 3_000, func() {
					calls++
					if calls == lastCall {
						cancel()
						runtime.ReadMemStats(&atEnd)
					}
				})
				run(c, in)
				runtime.ReadMemStats(&after)
				cancel()
				pass := allocatedBy(func() { contentsOf(in[0].Value) })
				if passes := (after.TotalAlloc - atEnd.TotalAlloc) / pass; calls >= lastCall && passes > maxPasses {
					t.Errorf("%s, %s: the check read its value about %d times after call %d", check, edit, passes, lastCall)
				}
			}
		}
	}
}

// The heap is measured during calls of the resolver, where a check can wait for a long time.
func TestMemoryEstimate(t *testing.T) {
	if testing.Short() {
		t.Skip("it collects garbage in each call")
	}
	for shape := range costlyShapes {
		for edit := range costlyEdits {
			var peak int64
			c, in := costlyCase(t.Context(), shape, edit, 30_000, func() { peak = max(peak, liveHeap()) })
			resp, err := c.merge(c.ctx, in)
			assert.OK(t, err)
			before := liveHeap()
			_, err = c.checkCall(resolver.Request{Siblings: in}, value{bytes: resp.Payload})
			assert.OK(t, err)
			sides, result := []value{valueOf(in[1]), valueOf(in[2])}, value{bytes: resp.Payload}
			toExamine := memoryToExamine(documentsOfMerge(new(valueOf(in[0])), sides, result), sides, result)
			if estimate := min(toExamine, memoryOfSiblings(in...)+memoryOf(resp.Payload)); peak-before > estimate {
				t.Errorf("%s, %s: the check took %d bytes, and has reserved %d", shape, edit, peak-before, estimate)
			}
		}
	}
}

func TestMemoryToCompare(t *testing.T) {
	if testing.Short() {
		t.Skip("it collects garbage in each case")
	}
	for shape := range costlyShapes {
		for edit := range costlyEdits {
			c, in := costlyCase(t.Context(), shape, edit, 30_000, func() {})
			resp, err := c.merge(c.ctx, in)
			assert.OK(t, err)
			before := liveHeap()
			merged, base, sides := contentsOfMerge(c.ctx, documentsOfMerge(new(valueOf(in[0])), []value{valueOf(in[1]), valueOf(in[2])}, value{bytes: resp.Payload}))
			changed := c.unexplainedChanges(sides[0], sides, base, merged, true)
			used := liveHeap() - before
			runtime.KeepAlive([]any{merged, base, sides, changed})
			if estimate := memoryToCompare(memoryOfSiblings(in...) + memoryOf(resp.Payload)); used > estimate {
				t.Errorf("%s, %s: the comparison took %d bytes, and has reserved %d", shape, edit, used, estimate)
			}
		}
	}
}

// The estimate is lowest for values that share nearly all their members.
func TestMemoryToExamine(t *testing.T) {
	if testing.Short() {
		t.Skip("it collects garbage in each call")
	}
	for shape := range costlyShapes {
		var peak, reserved int64
		c, in := costlyCase(t.Context(), shape, "drops", 300, func() { peak = max(peak, liveHeap()) })
		for i := range in {
			in[i].Value = slices.Concat([]byte(`{"shared":`+costlyShapes[shape](30_000, 1)+","), in[i].Value[1:])
		}
		c.reserveToExamine = func(bytes int64) error {
			reserved = bytes
			return nil
		}
		resp, err := c.merge(c.ctx, in)
		assert.OK(t, err)
		before := liveHeap()
		peak = before
		_, err = c.checkCall(resolver.Request{Siblings: in}, value{bytes: resp.Payload})
		assert.OK(t, err)
		if peak-before > reserved {
			t.Errorf("%s: the check took %d bytes, and has reserved %d", shape, peak-before, reserved)
		}
	}
}

// The check parses its variations between two calls, where the heap is not measured. They can be several times as
// large as the value.
func TestMemoryToExamineCoversVariations(t *testing.T) {
	for _, size := range []int{3_000, 20_000} {
		c, in := costlyCase(t.Context(), "repeated name", "drops", 300, func() {}) // it has many numbers that may be IDs
		for i := range in {
			in[i].Value = slices.Concat([]byte(`{"shared":`+costlyShapes["wide"](size, 1)+","), in[i].Value[1:])
		}
		var largest, reserved int64
		merge := c.merge
		c.merge = func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
			largest = max(largest, memoryOf(in[len(in)-1].Value))
			return merge(ctx, in)
		}
		c.opts.MergeNew = c.merge
		c.reserveToExamine = func(bytes int64) error {
			reserved = bytes
			return nil
		}
		resp, err := c.merge(c.ctx, in)
		assert.OK(t, err)
		_, err = c.checkCall(resolver.Request{Siblings: in}, value{bytes: resp.Payload})
		assert.OK(t, err)
		if needed := memoryToCompare(largest); needed > reserved {
			t.Errorf("%d bytes: a variation needs %d bytes, and the check has asked for %d", size, needed, reserved)
		}
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestLossBelowLongNameIsFound(t *testing.T) {
	c, in := costlyCase(t.Context(), "long name above many fields", "drops", 10_000, func() {})
	resp, err := c.merge(c.ctx, in)
	assert.OK(t, err)
	loss := c.lossOf(valueOf(in[2]), value{bytes: resp.Payload})
	if !strings.HasPrefix(loss, `"data.nnn`) || !strings.HasSuffix(loss, "was 3 and is gone") || len(loss) > 300 {
		t.Errorf("got the loss %.400q", loss)
	}
}

// A long list of copies must not multiply a large element.
func TestGeneratedListsAreBounded(t *testing.T) {
	long := strings.Repeat("x", 60_000)
	for _, sample := range []string{`["` + long + `"]`, `{"a":{"` + long + `":1}}`, long} {
		if n := len(longer([]byte(sample), 0, 0, 700, false)); n < 2*len(sample) || n > maxLongListBytes+2*len(sample) {
			t.Errorf("%.10s: the list has %d bytes", sample, n)
		}
	}
}
