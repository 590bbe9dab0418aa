package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

type testPackage struct{ path, dir string }

// goTool runs the go command and returns its standard output.
func goTool(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, cmp.Or(os.Getenv("GO"), "go"), args...)
	cmd.Stderr = os.Stderr
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w", args[0], err)
	}
	return string(output), nil
}

// listPackages returns the packages that match the patterns and have tests.
func listPackages(ctx context.Context, patterns []string) ([]testPackage, error) {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"
	output, err := goTool(ctx, append([]string{"list", "-f", format}, patterns...)...)
	var packages []testPackage
	for line := range strings.Lines(output) {
		path, dir, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		packages = append(packages, testPackage{path, dir})
	}
	return packages, err
}

// batch describes one process of a test binary.
type batch struct {
	pattern string
	count   int
	threads int
	seed    int32
}

func (b batch) env() []string {
	return []string{fmt.Sprint("GOMAXPROCS=", b.threads), fmt.Sprint("RAPID_SEED=", b.seed), fmt.Sprint("TEST_SEED=", b.seed)}
}

// run returns the verbose output of the tests.
func (b batch) run(ctx context.Context, binary, dir string) (string, error) {
	cmd := exec.CommandContext(ctx, binary, "-test.short", "-test.v", "-test.timeout=30m", "-test.run="+b.pattern,
		fmt.Sprint("-test.count=", b.count), fmt.Sprint("-test.shuffle=", b.seed))
	cmd.Dir = dir
	// Without RAPID_NOFAILFILE, rapid would save a failing input in testdata, and "make test" would replay it.
	cmd.Env = append(cmd.Environ(), "RAPID_NOFAILFILE=true")
	cmd.Env = append(cmd.Env, b.env()...)
	cmd.WaitDelay = time.Minute // a child of a crashed test may keep the output open
	output, err := cmd.CombinedOutput()
	return string(output), err
}

// command returns a shell command that runs the same tests in the same order.
func (b batch) command(p testPackage) string {
	return fmt.Sprintf("%s go test %s -short -count %d -shuffle %d -run '%s'",
		strings.Join(b.env(), " "), p.path, b.count, b.seed, b.pattern)
}

// result sums up the runs of a top-level test.
type result struct {
	runs, failures int
	// The time that Go reports for a test includes its sequential subtests, but not its parallel ones.
	ownTime, subtestTime time.Duration
}

func (r result) meanTime() time.Duration {
	return max(r.ownTime, r.subtestTime) / time.Duration(r.runs)
}

// results has the result of each top-level test that was not skipped.
type results map[string]result

// add counts the runs in the verbose output of a test binary.
func (rs results) add(output string) {
	resultLine := regexp.MustCompile(`(?m)^(?:    )?--- (PASS|FAIL): (\S+) \(([\d.]+s)\)$`)
	for _, match := range resultLine.FindAllStringSubmatch(output, -1) {
		name, _, isSubtest := strings.Cut(match[2], "/")
		elapsed, _ := time.ParseDuration(match[3]) // the expression has checked the format
		r, known := rs[name]
		switch {
		case isSubtest && !known:
			continue
		case isSubtest:
			r.subtestTime += elapsed
		default:
			r.ownTime += elapsed
			r.runs++
			if match[1] == "FAIL" {
				r.failures++
			}
		}
		rs[name] = r
	}
}
