package refpage

import (
	"os"
	"path/filepath"
	"testing"

	"dynamo/internal/assert"
)

func TestCheck(t *testing.T) {
	const before, after = "intro\n<!-- begin a: written by make reference -->\n", "<!-- end a -->\nrest\n"
	path := filepath.Join(t.TempDir(), "page.md")
	assert.OK(t, os.WriteFile(path, []byte(before+"old\n"+after), 0o644))
	blocks := map[string]string{"a": "new\n"}
	if Check(path, blocks, false) == nil {
		t.Error("a stale page has passed")
	}
	assert.OK(t, Check(path, blocks, true))
	assert.OK(t, Check(path, blocks, false))
	page, err := os.ReadFile(path)
	assert.OK(t, err)
	if want := before + "\nnew\n\n" + after; string(page) != want {
		t.Errorf("got page %q, want %q", page, want)
	}
	if Check(path, map[string]string{"a": "new", "b": "more"}, true) == nil {
		t.Error("a page that lacks a block has passed")
	}
	if Check(path, nil, true) == nil {
		t.Error("a page with a block that nothing renders has passed")
	}
}

func TestRowOfText(t *testing.T) {
	got := Row(Text("with --sloppy=false, $A_B or max_bytes"), Text("a|b, * or <c>"))
	if want := "| with `--sloppy=false`, `$A_B` or `max_bytes` | a\\|b, \\* or \\<c> |\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
