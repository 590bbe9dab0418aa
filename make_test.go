package dynamo_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"dynamo/internal/assert"
)

// readAll returns the contents of the files that match the patterns.
func readAll(t *testing.T, patterns ...string) string {
	t.Helper()
	var all strings.Builder
	for _, pattern := range patterns {
		names, err := filepath.Glob(pattern)
		assert.OK(t, err)
		for _, name := range names {
			text, err := os.ReadFile(name)
			assert.OK(t, err)
			all.Write(text)
		}
	}
	return all.String()
}

// testsIn returns the names of the tests in a directory.
func testsIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(`(?m)^func (Test\w*)\(`).FindAllStringSubmatch(readAll(t, dir+"/*_test.go"), -1) {
		names = append(names, m[1])
	}
	return names
}

// "go test -run" passes if it finds no test, so one that is renamed or moved would silently stop running.
func TestRunPatternsSelectTests(t *testing.T) {
	runFlag, packageArg := regexp.MustCompile(`-run '?([^' /]+)`), regexp.MustCompile(`^\./[\w/-]+$`)
	checked := 0
	for line := range strings.Lines(strings.ReplaceAll(readAll(t, "Makefile", "tools/*.mk", "tools/*.sh", "tools/*/*.sh", "tests/*/*.sh"), "$$", "$")) {
		m := runFlag.FindStringSubmatch(line)
		if m == nil || m[1] == "^$" || strings.Contains(m[1], "$(") { // no test on purpose, or a variable of make
			continue
		}
		pattern, err := regexp.Compile(strings.TrimSpace(m[1]))
		assert.OK(t, err)
		for dir := range strings.FieldsSeq(line) {
			if !packageArg.MatchString(dir) {
				continue
			}
			checked++
			if !slices.ContainsFunc(testsIn(t, dir), pattern.MatchString) {
				t.Errorf("-run %s selects no test in %s: %s", pattern, dir, line)
			}
		}
	}
	if checked == 0 {
		t.Error("found no -run pattern")
	}
}

// Pages, messages and the steps of CI name targets that exist, and a newcomer meets few of them.
func TestMakeTargets(t *testing.T) {
	const maxListed = 50
	makefile := readAll(t, "Makefile")
	if n := len(regexp.MustCompile(`(?m)^[a-z0-9-]+:.*## `).FindAllString(makefile, -1)); n > maxListed {
		t.Errorf(`"make help-all" lists %d targets, want at most %d: make one a SCOPE of another`, n, maxListed)
	}
	rules := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^([a-z][\w./ -]*):`).FindAllStringSubmatch(makefile, -1) {
		for name := range strings.FieldsSeq(m[1]) {
			rules[name] = true
		}
	}
	const target = `([a-z][a-z0-9-]*)(?: SCOPE=([a-z]+))?`
	pages := readAll(t, "*.md", "docs/*.md", "docs/*/*.md", "docs/*/*/*.md", "tests/README.md")
	named := regexp.MustCompile("`make "+target).FindAllStringSubmatch(pages, -1)
	for _, steps := range regexp.MustCompile(`(?m)^\t+\w+\+?=\(([^)]*)\)`).FindAllStringSubmatch(readAll(t, ".ci/run"), -1) {
		named = append(named, regexp.MustCompile(target+`(?: \w+=\w+)?`).FindAllStringSubmatch(steps[1], -1)...)
	}
	if len(named) < maxListed {
		t.Errorf("found only %d mentions of targets", len(named))
	}
	for _, m := range named {
		if name := strings.TrimSuffix(m[1]+"."+m[2], "."); !rules[name] {
			t.Errorf("the Makefile has no rule %s for %s", name, m[0])
		}
	}
}

func TestCoreListNamesQuickTests(t *testing.T) {
	mutants := readAll(t, "sim/mutants/*.go")
	for line := range strings.Lines(readAll(t, "tests/core.txt")) {
		if !strings.HasPrefix(line, ".") {
			continue
		}
		fields := strings.Fields(line)
		existing := testsIn(t, fields[0])
		if len(existing) == 0 {
			t.Errorf("%s has no tests", fields[0])
		}
		for _, name := range fields[1:] {
			test, drill, isDrill := strings.Cut(name, "/")
			if !slices.Contains(existing, test) {
				t.Errorf("%s has no %s", fields[0], test)
			}
			isQuick := strings.Contains(mutants, strconv.Quote(drill)) || strings.Contains(mutants, strconv.Quote(drill+"-format-8"))
			if isDrill && !isQuick {
				t.Errorf("the drill %s does not run under -short, because no mutant names it", drill)
			}
		}
	}
}

// The script must accept exactly the releases of Go with which swiss compiles.
func TestNewestGo(t *testing.T) {
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/cockroachdb/swiss").Output()
	assert.OK(t, err)
	m := regexp.MustCompile(`(?m)^//go:build .*!go1\.(\d+)`).FindStringSubmatch(readAll(t, strings.TrimSpace(string(dir))+"/runtime_*.go"))
	if m == nil {
		t.Fatal("swiss no longer excludes a release of Go: remove tools/go-version.sh")
	}
	excluded, err := strconv.Atoi(m[1])
	assert.OK(t, err)
	for version, isAccepted := range map[string]bool{
		fmt.Sprintf("go1.%d.3", excluded-1): true, fmt.Sprintf("go1.%d.0", excluded): false, fmt.Sprintf("go1.%drc1", excluded+1): false,
	} {
		fake := filepath.Join(t.TempDir(), "go")
		assert.OK(t, os.WriteFile(fake, []byte("#!/bin/sh\necho "+version+"\n"), 0o755))
		cmd := exec.Command("tools/go-version.sh")
		cmd.Env = append(os.Environ(), "GO="+fake)
		out, err := cmd.CombinedOutput()
		if (err == nil) != isAccepted || strings.Contains(string(out), "GOTOOLCHAIN=") == isAccepted {
			t.Errorf("%s: got %v, %q; want accepted = %t", version, err, out, isAccepted)
		}
	}
}

func TestProgressKeepsOutputAndExitCode(t *testing.T) {
	// The command ends only after a report.
	reports := filepath.Join(t.TempDir(), "reports")
	stderr, err := os.Create(reports)
	assert.OK(t, err)
	defer stderr.Close()
	cmd := exec.Command("tools/progress.sh", "-c", `for i in $(seq 120); do [ -s "$REPORTS" ] || sleep 1; done; echo result; exit 3`)
	cmd.Env = append(os.Environ(), "PROGRESS_SECONDS=1", "PROGRESS_TARGET=all", "REPORTS="+reports)
	cmd.Stderr = stderr
	out, err := cmd.Output()
	if string(out) != "result\n" || cmd.ProcessState.ExitCode() != 3 {
		t.Errorf("got %q, %v; want the command's output and exit code", out, err)
	}
	if got := readAll(t, reports); !strings.HasPrefix(got, "make all: still running after 1 s\n") {
		t.Errorf("reports: got %q", got)
	}
}

// When make is terminated, it signals only its shell.
func TestProgressPassesSignalsToProgram(t *testing.T) {
	program := filepath.Join(t.TempDir(), "program")
	script := "#!/bin/sh\ntrap 'exit 7' TERM\necho ready\nfor i in $(seq 600); do sleep 0.1; done\n"
	assert.OK(t, os.WriteFile(program, []byte(script), 0o755))
	cmd := exec.Command("tools/progress.sh", "-c", "sh '"+program+"' --flag=value")
	stdout, err := cmd.StdoutPipe()
	assert.OK(t, err)
	assert.OK(t, cmd.Start())
	_, err = stdout.Read(make([]byte, 1))
	assert.OK(t, err)
	assert.OK(t, cmd.Process.Signal(syscall.SIGTERM))
	err = cmd.Wait()
	if cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("got %v, want the exit code of the program's signal handler", err)
	}
}

func TestProgressRunsWholeCommand(t *testing.T) {
	// A pipe would stay open for a second after each command.
	stderr, err := os.Create(filepath.Join(t.TempDir(), "reports"))
	assert.OK(t, err)
	defer stderr.Close()
	for _, command := range []string{
		"env true; echo done", "env true && echo done", "env false || echo done", "env true\necho done",
		"A=done printenv A", "B=/bin A=done printenv A", "command echo done", "(echo done)",
	} {
		cmd := exec.Command("tools/progress.sh", "-c", command)
		cmd.Stderr = stderr
		if out, err := cmd.Output(); string(out) != "done\n" || err != nil {
			t.Errorf("%q: got %q, %v", command, out, err)
		}
	}
}

// Some systems, such as Alpine Linux, have no bash.
func TestBuildScriptNeedsOnlySh(t *testing.T) {
	dir := t.TempDir()
	for _, code := range []int{0, 2} {
		fake := filepath.Join(dir, "go"+strconv.Itoa(code))
		script := fmt.Sprintf("#!/bin/sh\necho dynamo/node >&2\necho 'a.go:1: message' >&2\nexit %d\n", code)
		assert.OK(t, os.WriteFile(fake, []byte(script), 0o755))
		cmd := exec.Command("tools/go-build.sh")
		cmd.Env = []string{"GO=" + fake, "PATH=" + dir}
		out, err := cmd.CombinedOutput()
		if string(out) != "a.go:1: message\n" || cmd.ProcessState.ExitCode() != code {
			t.Errorf("got %q, %v; want the compiler's message and exit code %d", out, err, code)
		}
	}
}
