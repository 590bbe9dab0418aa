package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/node"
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
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), node.Options{
		Cluster: cfg, ID: "n1", Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) },
		Builtins: plugins.Module, CompileCommand: []string{"/nonexistent"},
	})
	if err != nil {
		t.Fatal(err)
	}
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
