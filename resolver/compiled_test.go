package resolver

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

func TestCacheSparesOpenModules(t *testing.T) {
	dir := t.TempDir()
	r := trialRuntime(t, Trial{Command: childCommand(t)}, &memVerdicts{}, dir)
	r.cache.limit = 1
	expectCached := func(text string, want bool) {
		t.Helper()
		if _, err := os.Stat(cacheEntryPath(t, dir, constantModule(text))); (err == nil) != want {
			t.Errorf("module %q: got %v, want an entry: %t", text, err, want)
		}
	}
	mustCompile(t, r, constantModule("open"))
	assert.OK(t, mustCompile(t, r, constantModule("closed")).Close(t.Context()))

	r.allowsEviction = func() bool { return false }
	mustCompile(t, r, constantModule("during the start"))
	expectCached("closed", true)

	r.allowsEviction = func() bool { return true }
	mustCompile(t, r, constantModule("new"))
	expectCached("closed", false)
	expectCached("open", true)
	expectCached("new", true)
}

// A module that has passed its trial is compiled in a child again, or the log says that it is not.
func TestLostMachineCode(t *testing.T) {
	module := constantModule("one")
	remove := func(t *testing.T, entry string) { assert.OK(t, os.Remove(entry)) }
	rename := func(old, replacement string) func(*testing.T, string) {
		return func(t *testing.T, entry string) {
			name, code, err := decodeEntry(mustRead(t, entry))
			assert.OK(t, err)
			mustWrite(t, entry, appendEntry(nil, strings.Replace(name, old, replacement, 1), code))
		}
	}
	makeUnwritable := func(t *testing.T, entry string) {
		assert.OK(t, os.RemoveAll(filepath.Dir(entry)))
		mustWrite(t, filepath.Dir(entry), nil)
	}
	working := Trial{Command: childCommand(t)}
	tooSlow := Trial{Command: []string{"sh", "-c", "echo ready; echo CPU time limit exceeded >&2; exit 3"}}
	noRoom := Trial{Command: tooSlow.Command, FreeBytes: func() int64 { return 30 << 20 }}
	for _, c := range []struct {
		name     string
		damage   func(t *testing.T, entry string)
		trial    Trial
		warnings int
		code     Code
	}{
		{"intact", func(*testing.T, string) {}, tooSlow, 0, ""},
		{"evicted", remove, working, 0, ""},
		{"other architecture", rename(runtime.GOARCH, "other"), working, 0, ""},
		{"ignored by the engine", rename("/", "/0"), working, 1, ""},
		{"unwritable", makeUnwritable, working, 1, ""},
		{"slower machine", remove, tooSlow, 1, ""},
		{"smaller container", remove, noRoom, 0, CodeUnavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, verdicts := filepath.Join(t.TempDir(), "compiled"), &memVerdicts{}
			mustCompile(t, trialRuntime(t, working, verdicts, dir), module)
			c.damage(t, cacheEntryPath(t, dir, module))

			var log bytes.Buffer
			r := trialRuntime(t, c.trial, verdicts, dir)
			r.log = slog.New(slog.NewTextHandler(&log, nil))
			if _, err := r.Load(t.Context(), module, nil); CodeOf(err) != c.code || verdicts.numFailed() > 0 {
				t.Errorf("got %v and %d stored failures, want the code %q and none", err, verdicts.numFailed(), c.code)
			}
			if got := strings.Count(log.String(), "without a memory limit"); got != c.warnings {
				t.Errorf("got %d warnings, want %d:\n%s", got, c.warnings, log.String())
			}
		})
	}
}
