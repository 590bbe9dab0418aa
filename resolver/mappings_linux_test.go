package resolver

import (
	"errors"
	"io/fs"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// executableMappings counts the anonymous executable mappings of the process.
func executableMappings(t *testing.T) int {
	t.Helper()
	b, err := os.ReadFile("/proc/self/maps")
	assert.OK(t, err)
	n := 0
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) == 5 && strings.Contains(f[1], "x") {
			n++
		}
	}
	return n
}

// watchMemory returns a function that reports the peak growth in resident memory since this call.
func watchMemory(t *testing.T) func() int {
	t.Helper()
	debug.FreeOSMemory()
	switch err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0o600); { // resets VmHWM
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission): // unsupported by the kernel or container
		t.Log("cannot measure peak memory:", err)
		return func() int { return 0 }
	case err != nil:
		t.Fatal(err)
	}
	before := statusKB(t, "VmRSS")
	return func() int { return (statusKB(t, "VmHWM") - before) << 10 }
}

func statusKB(t *testing.T, what string) int {
	t.Helper()
	b, err := os.ReadFile("/proc/self/status")
	assert.OK(t, err)
	_, after, _ := strings.Cut(string(b), what+":")
	n, err := strconv.Atoi(strings.Fields(after)[0])
	assert.OK(t, err)
	return n
}

// reservedBytes returns the size of the process's address space.
func reservedBytes(t *testing.T) int {
	t.Helper()
	return statusKB(t, "VmSize") << 10
}
