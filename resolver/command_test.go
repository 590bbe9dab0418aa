package resolver

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
	"dynamo/resolver/sandbox/wasi"
)

// commandModule returns a command-form module that runs code. It imports fd_write (0), fd_read (1)
// and proc_exit (2). text is stored at address 1024, and printTo prints it.
func commandModule(text string, code []byte) wasm.Module {
	vector := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, 1024), uint32(len(text)))
	return wasm.Module{
		Imports: []wasm.Import{wasiImport("fd_write"), wasiImport("fd_read"), {Module: wasi.Module, Name: "proc_exit", Params: "i"}},
		Funcs:   []wasm.Func{{Code: code}},
		Exports: []wasm.Export{wasm.ExportMemory(), wasm.ExportFunc("_start", 3)},
		Memory:  []byte{0, 4},
		Data: [][]byte{
			wasm.ActiveData(16, vector),
			wasm.ActiveData(1024, []byte(text)),
		},
	}
}

func printTo(fd int64) []byte {
	return slices.Concat(wasm.I32(fd), wasm.I32(16), wasm.I32(1), wasm.I32(8), wasm.Call(0), ops(0x1a))
}

func printingModule(text string) wasm.Module { return commandModule(text, printTo(1)) }

func TestCommands(t *testing.T) {
	value := `{"status":"value","value_base64":"bWVyZ2Vk","content_type":"a/b"}`
	exit := func(code int64) []byte { return slices.Concat(wasm.I32(code), wasm.Call(2)) }
	r := newRuntime(t, testLimits())
	for _, c := range []struct {
		name   string
		module wasm.Module
		want   Code
		resp   Response
	}{
		{"value", printingModule(value), "", Response{ContentType: "a/b", Payload: []byte("merged")}},
		{"exit 0", commandModule(value, slices.Concat(printTo(1), exit(0))), "", Response{ContentType: "a/b", Payload: []byte("merged")}},
		{"default content type", printingModule(`{"status":"value","value_base64":""}`), "", Response{ContentType: "text/a", Payload: []byte{}}},
		{"deleted", printingModule(`{"status":"deleted"}`), "", Response{Status: StatusDeleted}},
		{"keep", printingModule(`{"status":"keep"}`), CodeKeep, Response{Status: StatusKeep}},
		{"error", printingModule(`{"status":"error","message":"no"}`), CodeGuestError, Response{Status: StatusError, Payload: []byte("no")}},
		{"exit 3", commandModule(value, slices.Concat(printTo(1), exit(3))), CodeExit, Response{}},
		{"trap", commandModule(value, slices.Concat(printTo(1), trapOp)), CodeTrap, Response{}},
		{"loop", commandModule(value, slices.Concat(printTo(1), infiniteLoop)), CodeFuel, Response{}},
		{"no output", commandModule(value, nil), CodeInvalidOutput, Response{}},
		{"on standard error", commandModule(value, printTo(2)), CodeInvalidOutput, Response{}},
		{"two responses", commandModule(value, slices.Concat(printTo(1), printTo(1))), CodeInvalidOutput, Response{}},
		{"large value", printingModule(`{"status":"value","value_base64":"` + strings.Repeat("A", 136) + `"}`), CodeOversize, Response{}},
		{"endless output", commandModule(value, slices.Concat(ops(wasm.OpLoop, 0x40), printTo(1), ops(0x0c, 0, wasm.OpEnd))), CodeOversize, Response{}},
		{"out-of-bounds address", commandModule(value, slices.Concat(wasm.I32(1), wasm.I32(-1), wasm.I32(1), wasm.I32(8), wasm.Call(0), ops(0x1a))), CodeInvalidOutput, Response{}},
	} {
		m := mustCompile(t, r, c.module.Encode())
		if m.Info().ABI != ABICommand {
			t.Fatalf("%s: %+v", c.name, m.Info())
		}
		for range 2 {
			got, _, err := m.Merge(t.Context(), twoSiblings(), 100)
			if CodeOf(err) != c.want || got.Status != c.resp.Status || got.ContentType != c.resp.ContentType || !bytes.Equal(got.Payload, c.resp.Payload) {
				t.Errorf("%s: got %+v, %v, want %+v, %q", c.name, got, err, c.resp, c.want)
			}
		}
	}
}

// The module copies its standard input to standard error, so the request appears in the log.
func TestCommandReadsRequest(t *testing.T) {
	var out bytes.Buffer
	withRepeats := &slog.HandlerOptions{Level: slog.LevelDebug}
	r, err := New(Options{Limits: testLimits(), Logger: slog.New(slog.NewTextHandler(&out, withRepeats))})
	assert.OK(t, err)
	// Read the request to address 1024 in 7-byte chunks, using an iovec at 32, then print it.
	code := slices.Concat(
		wasm.I32(32), wasm.I32(1024), ops(0x36, 2, 0), wasm.I32(36), wasm.I32(7), ops(0x36, 2, 0),
		ops(wasm.OpLoop, 0x40), wasm.I32(0), wasm.I32(32), wasm.I32(1), wasm.I32(8), wasm.Call(1), ops(0x1a),
		wasm.I32(32), wasm.I32(32), ops(0x28, 2, 0), wasm.I32(8), ops(0x28, 2, 0, 0x6a, 0x36, 2, 0),
		wasm.I32(8), ops(0x28, 2, 0, wasm.OpBrIf, 0, wasm.OpEnd),
		wasm.I32(20), wasm.I32(32), ops(0x28, 2, 0), wasm.I32(1024), ops(0x6b, 0x36, 2, 0), printTo(2))
	m := mustCompile(t, r, commandModule("", code).Encode())
	for range 2 {
		out.Reset()
		if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeInvalidOutput {
			t.Errorf("got %v, want %v", err, CodeInvalidOutput)
		}
		if want := strings.TrimSuffix(string(frame.AppendJSONRequest(nil, twoSiblings())), "\n"); !strings.Contains(strings.ReplaceAll(out.String(), `\"`, `"`), want) {
			t.Errorf("logged %s, want %s in it", out.String(), want)
		}
	}
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// goCommand builds the program in testdata with the toolchain that runs the tests.
func goCommand(t testing.TB) []byte {
	t.Helper()
	out := filepath.Join(t.TempDir(), "command.wasm")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid=", "-o", out, "./testdata/command")
	cmd.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	b, err := os.ReadFile(out)
	assert.OK(t, err)
	return b
}

// TestGoCommand runs an ordinary Go program that uses a global counter, random numbers, the clock
// and its environment.
func TestGoCommand(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: compiles a Go program as WebAssembly")
	}
	if raceEnabled {
		t.Skip("too slow with the race detector, and nothing in it runs concurrently")
	}
	t.Parallel()
	r := newCachedRuntime(t, testLimits(), sharedCacheDir())
	m := mustCompile(t, r, goCommand(t))
	fresh := mustCompile(t, r, goCommand(t))
	fresh.restorable = false
	req := cartRequest("pear\napple", "fig\napple")
	var first string
	for i := range 4 {
		on := m
		if i == 2 {
			on = fresh
		}
		got, _, err := on.Merge(t.Context(), req, 1<<20)
		assert.OK(t, err)
		text := string(got.Payload)
		if !strings.HasPrefix(text, "apple\nfig\npear\nruns 1, clock 1700000000001, random ") || !strings.Contains(text, "environment [], arguments [resolver], file refused") {
			t.Fatalf("got %s", text)
		}
		if first == "" {
			first = text
		}
		if text != first {
			t.Errorf("got %s, want %s as in the first merge", text, first)
		}
	}
	req.Key = []byte("bob")
	if got, _, err := m.Merge(t.Context(), req, 1<<20); err != nil || string(got.Payload) == first {
		t.Errorf("a different request got the same random numbers: %s, %v", got.Payload, err)
	}
	if n, _ := r.Idle(); n == 0 {
		t.Error("no instance was kept for reuse")
	}
	if _, _, err := m.Merge(t.Context(), cartRequest("a", ""), 1<<20); CodeOf(err) != CodeExit {
		t.Errorf("got %v, want %v", err, CodeExit)
	}
}
