package invariants_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/invariants"
)

// Between two scans, the last key of a tree is collected and the node restarts. The store then no
// longer lists the tree, but the watcher must notice that the key is gone.
func TestKeyCollectedBeforeRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		cfg := sim.Config(1, 16, config.Keyspace{Name: "ks", N: 1, R: 1, W: 1, Durability: config.DurabilitySync, MaxValueBytes: 1 << 10})
		cfg.Limits.ContextLifetime, cfg.Limits.SettleAfter = time.Second, 2*time.Second
		c := sim.New(sim.Options{Config: cfg, Logger: slog.New(slog.DiscardHandler), Now: time.Now})
		defer func() {
			if err := c.Close(ctx); err != nil {
				t.Error(err)
			}
		}()
		assert.OK(t, c.StartAll(ctx))
		began := time.Now()
		w := invariants.New(invariants.Options{
			Nodes: func() []string { return []string{"n1"} }, Node: c.Node, Since: func() time.Duration { return time.Since(began) },
			Violation: func(promise, key, format string, args ...any) {
				t.Errorf("%s: %s "+format, append([]any{promise, key}, args...)...)
			},
			Keyspaces: []invariants.Keyspace{{Name: "ks"}}, Most: 1, Siblings: 8, HintMaxBytes: 1 << 20, SettleAfter: cfg.Limits.SettleAfter,
		})
		for _, v := range []causal.Value{{Bytes: []byte("v")}, {Deleted: true}} {
			if _, err := c.Node("n1").Requests().Write(ctx, coordinator.WriteRequest{Keyspace: "ks", Key: []byte("k"), Value: v}); err != nil {
				t.Fatal(err)
			}
		}
		w.Scan()
		if key, _ := w.FindGarbage(); key != "ks/k" {
			t.Fatalf("after a delete %q is not settled", key)
		}
		time.Sleep(10 * time.Second)
		assert.OK(t, c.Stop(ctx, "n1"))
		assert.OK(t, c.Start(ctx, "n1"))
		w.Scan()
		if key, why := w.FindGarbage(); key != "" {
			t.Errorf("%s is not settled: %s", key, why)
		}
	})
}
