package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// searchPackage builds the tests of a package once, and runs them in rounds. Each round doubles the number
// of runs so far, and leaves out the tests that have failed or would exceed the budget.
func searchPackage(ctx context.Context, o options, p testPackage) (results, error) {
	dir, err := os.MkdirTemp("", "flakes-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, filepath.Base(p.path)+".test")
	if _, err := goTool(ctx, "test", "-c", "-o", binary, p.path); err != nil {
		return nil, err
	}

	seeds := rand.New(rand.NewPCG(o.seed, 0))
	all := results{}
	var failures []error
	// A round has two batches, which each run a test count times.
	pattern, count, runs := o.pattern, 1, 0
	for pattern != "" && count > 0 {
		for _, threads := range []int{1, 8} {
			b := batch{pattern: pattern, count: count, threads: threads, seed: 1 + seeds.Int32N(math.MaxInt32)}
			output, err := b.run(ctx, binary, p.dir)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			all.add(output)
			if err != nil {
				failures = append(failures, saveFailure(b.command(p), output, err))
			}
		}
		runs += 2 * count
		count = min(runs, o.maxRuns-runs+1) / 2
		pattern = all.patternWithin(o.budget / time.Duration(runs+2*count))
	}
	return all, errors.Join(failures...)
}

// saveFailure writes the command and the output of a failed batch to a file, which the returned error names.
func saveFailure(command, output string, cause error) error {
	f, err := os.CreateTemp("", "flakes-*.log")
	if err != nil {
		return errors.Join(cause, err)
	}
	_, err = fmt.Fprintf(f, "%s\n%s", command, output)
	return errors.Join(fmt.Errorf("%w; the command and its output are in %s", cause, f.Name()), err, f.Close())
}

// patternWithin returns a pattern for the tests that have not failed and take at most limit for a run,
// or "" if there are none.
func (rs results) patternWithin(limit time.Duration) string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(rs)) {
		if r := rs[name]; r.failures == 0 && r.meanTime() <= limit {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "^(" + strings.Join(names, "|") + ")$"
}

// print reports which tests have failed, and how many tests ran how often.
func (rs results) print(out io.Writer, p testPackage) {
	testsByRuns := map[int]int{}
	for _, name := range slices.Sorted(maps.Keys(rs)) {
		r := rs[name]
		testsByRuns[r.runs]++
		if r.failures > 0 {
			fmt.Fprintf(out, "%s: %s failed %d of %d runs\n", p.path, name, r.failures, r.runs)
		}
	}
	fmt.Fprintf(out, "%s: %d tests", p.path, len(rs))
	for _, runs := range slices.Backward(slices.Sorted(maps.Keys(testsByRuns))) {
		fmt.Fprintf(out, ", %d ran %dx", testsByRuns[runs], runs)
	}
	fmt.Fprintln(out)
}
