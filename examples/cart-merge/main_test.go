package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUsage(t *testing.T) {
	for _, args := range [][]string{
		{},
		{"sing"},
		{"replay"},
		{"replay", "--file", "x", "--clients", "0"},
		{"replay", "--file", "x", "more"},
		{"demo", "--loud"},
		{"demo", "now"},
		{"replay", "--file", "x", "--faults", "--endpoints", "http://127.0.0.1:1"},
		{"replay", "--file", "x", "--config", "y"},
		{"replay", "--file", "x", "--aged", "--faults"},
		{"replay", "--file", "x", "--limit", "-1"},
	} {
		var errs strings.Builder
		if err := run(t.Context(), args, io.Discard, &errs); err != errUsage || errs.Len() == 0 {
			t.Errorf("%q: got %v, %q", args, err, errs.String())
		}
	}
	missing := filepath.Join(t.TempDir(), "none.csv")
	if err := run(t.Context(), []string{"replay", "--file", missing}, io.Discard, io.Discard); !os.IsNotExist(err) {
		t.Errorf("got %v", err)
	}
}
