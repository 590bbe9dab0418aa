package main

import (
	"os"
	"path/filepath"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver/laws"
)

// If this test fails, run "make plugins".
func TestChecksumsAreCurrent(t *testing.T) {
	want, err := os.ReadFile("../" + sumsFile)
	assert.OK(t, err)
	got, err := sums("..")
	assert.OK(t, err)
	if string(got) != string(want) {
		t.Errorf("plugins/%s does not match the files: run make plugins\nthe files:\n%s\nthe list:\n%s", sumsFile, got, want)
	}
}

func TestRun(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, name)
		assert.OK(t, os.MkdirAll(filepath.Dir(path), 0o755))
		assert.OK(t, os.WriteFile(path, []byte(text), 0o644))
	}
	modules := filepath.Join(dir, "wasm")
	if run(dir, modules, true) == nil {
		t.Error("run succeeded without modules")
	}
	write("wasm/x.wasm", "\x00asm\x01\x00\x00\x00")
	if run(dir, modules, true) == nil {
		t.Error("run succeeded without samples")
	}
	write("samples/x.txt", "1\n2\n")
	write("COMPILER", "c")
	write("build.sh", "b")
	for range 2 { // the second time replaces the samples
		assert.OK(t, run(dir, modules, true))
	}
	b, err := os.ReadFile(filepath.Join(modules, "x.wasm"))
	assert.OK(t, err)
	if s, err := laws.Samples(b); err != nil || len(s) != 2 || string(s[1]) != "2" {
		t.Errorf("samples %q, %v", s, err)
	}
	before, err := os.ReadFile(filepath.Join(dir, sumsFile))
	assert.OK(t, err)
	for _, name := range []string{"wasm/x.wasm", "samples/x.txt", "src/y.c", "lib/y.h", "COMPILER", "build.sh", "js/engine.c", "js/prelude.js", "js/host.wasm"} {
		write(name, "changed")
		after, err := sums(dir)
		if err != nil || string(after) == string(before) {
			t.Errorf("changing %s did not change the checksums: %v", name, err)
		}
		before = after
	}
}
