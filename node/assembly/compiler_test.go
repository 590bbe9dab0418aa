package assembly_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/assembly"
	"dynamo/node/config"
	"dynamo/plugins"
	"dynamo/tests/testcluster"
)

func TestReadinessNamesCompilerFailure(t *testing.T) {
	c := testcluster.New(t, testcluster.Config{
		Nodes: testcluster.Nodes(t, 1),
		YAML:  "keyspaces: [{name: carts, conflict: resolver, resolver: 'builtin:cart'}]\n",
	})
	cfg, err := config.Load(c.File, os.LookupEnv)
	assert.OK(t, err)
	n, err := assembly.Open(t.Context(), assembly.Options{
		Cluster: cfg, ID: "n1", Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) },
		Builtins: plugins.Module, CompileCommand: []string{"/nonexistent"},
	})
	assert.OK(t, err)
	defer func() {
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	testcluster.Eventually(t, "/readyz names the keyspace and the cause", func() error {
		_, err := c.Client().Do(t.Context(), client.Request{Method: "GET", Path: "/readyz"})
		if text := fmt.Sprint(err); !strings.Contains(text, "keyspace carts") || !strings.Contains(text, "/nonexistent") {
			return fmt.Errorf("got %s", text)
		}
		return nil
	})
}

// A node whose compiler takes long is not ready until the compiler has ended.
func TestReadinessWaitsForSlowCompiler(t *testing.T) {
	c := testcluster.New(t, testcluster.Config{
		Nodes: testcluster.Nodes(t, 1),
		YAML:  "keyspaces: [{name: carts, conflict: resolver, resolver: 'builtin:cart'}]\n",
	})
	cfg, err := config.Load(c.File, os.LookupEnv)
	assert.OK(t, err)
	// run opens the node without cached machine code, calls starting, and closes the node once it is ready.
	run := func(compiler []string, starting func(*assembly.Node)) {
		n, err := assembly.Open(t.Context(), assembly.Options{
			Cluster: cfg, ID: "n1", Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) },
			Builtins: plugins.Module, CompileCommand: compiler, Seams: assembly.Seams{ModuleCache: t.TempDir()},
		})
		assert.OK(t, err)
		defer func() {
			if err := n.Close(context.Background()); err != nil {
				t.Error(err)
			}
		}()
		starting(n)
		testcluster.Eventually(t, "the node is ready", n.Readiness)
	}
	run(nil, func(*assembly.Node) {}) // binds the resolver

	// This compiler takes longer than the node retries failed fetches, says so with a file, and then waits
	// for the file finish. It reports success without machine code, so the node compiles the module itself.
	finish := filepath.Join(t.TempDir(), "finish")
	const script = `PATH=/bin:/usr/bin; cat >/dev/null; echo ready; sleep 3; touch "$0.awaited"
		until [ -e "$0" ]; do sleep 0.1; done; echo '{"version":1}'`
	run([]string{"/bin/sh", "-c", script, finish}, func(n *assembly.Node) {
		testcluster.Eventually(t, "the compiler has run for a while", func() error {
			_, err := os.Stat(finish + ".awaited")
			return err
		})
		if err := n.Readiness(); err == nil || !strings.Contains(err.Error(), "compiling the active resolvers") {
			t.Errorf("readiness: got %v, want the compilation", err)
		}
		assert.OK(t, os.WriteFile(finish, nil, 0o600))
	})
}
