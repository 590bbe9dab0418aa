package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

func TestUnfitToolchainIsRefused(t *testing.T) {
	changed := t.TempDir()
	first := filepath.Join(changed, "src", edits()[0].file)
	assert.OK(t, os.MkdirAll(filepath.Dir(first), 0o700))
	assert.OK(t, os.WriteFile(first, []byte("package runtime\n"), 0o600))
	for want, tc := range map[string]toolchain{
		"not for go1.99.1": {version: "go1.99.1", root: "/go", moduleCache: "/mod"},
		"not for devel":    {version: "devel", root: "/go", moduleCache: "/mod"},
		"has downloaded":   {version: goRelease + ".3", root: "/mod/golang.org/toolchain", moduleCache: "/mod"},
		edits()[0].reason:  {version: goRelease + ".3", root: changed, moduleCache: "/mod"},
	} {
		dir := t.TempDir()
		if err := tc.writeOverlay(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got error %v, want %q", tc, err, want)
		}
		if files, _ := os.ReadDir(dir); len(files) > 0 {
			t.Errorf("%+v: wrote %v", tc, files)
		}
	}
}

func TestEditStaysInItsFunction(t *testing.T) {
	const source = "package p\n\nfunc a() {\n\tx()\n}\n\nfunc b() {\n\tx()\n}\n"
	got, err := edit{function: "b", text: "x()", with: "y(); §"}.apply(source)
	assert.OK(t, err)
	if want := "package p\n\nfunc a() {\n\tx()\n}\n\nfunc b() {\n\ty(); x()\n}\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, err := (edit{text: "x()"}).apply(source); err == nil {
		t.Error("an edit whose text occurs twice was applied")
	}
}
