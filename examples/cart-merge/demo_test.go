package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/plugins/js"
	"dynamo/tests/testcluster"
)

// TestDemo runs both forms of the demo, while another program has a port of its cluster file.
func TestDemo(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	t.Chdir("../..")
	if taken, err := net.Listen("tcp", "127.0.0.1:7131"); err == nil {
		defer taken.Close()
	}

	t.Run("script", func(t *testing.T) {
		if _, err := js.Engine(); err != nil {
			t.Skip(`SKIPPED: the JavaScript engine is missing: run "make js"`)
		}
		checkDemo(t, builder.Build(t), "uploading examples/cart-merge/merge.js", "and merge.js merges")
	})

	t.Run("module", func(t *testing.T) {
		withoutEngine := filepath.Join(t.TempDir(), "dynamo")
		wrapper := fmt.Sprintf("#!/bin/sh\n[ \"$1\" = version ] || exec '%s' \"$@\"\necho javascript missing\n", builder.Binary(t))
		assert.OK(t, os.WriteFile(withoutEngine, []byte(wrapper), 0o755))
		checkDemo(t, withoutEngine, "has no JavaScript engine", "uploading examples/cart-merge/cart.wasm", "and cart.wasm merges")
	})
}

func checkDemo(t *testing.T, binary string, wanted ...string) {
	var out strings.Builder
	if err := run(t.Context(), []string{"demo", "--dynamo", binary}, &out, &out); err != nil {
		t.Fatalf("%v after:\n%s", err, &out)
	}
	wanted = append(wanted, "export function update(", `{"items":{"apples":1}}, as on one machine`)
	for _, want := range append(wanted, "count(older) + count(newer) - count(base)", "12 + 13 - 10 = 15", strings.TrimSpace(sumRules[strings.Index(sumRules, "\n"):]), "\nNext, ") {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
}
