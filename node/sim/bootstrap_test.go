package sim

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/conflict"
	"dynamo/node/coordinator"
	"dynamo/node/schema"
)

// withUnstartedCluster runs f on virtual time, with a cluster whose nodes have not been started.
func withUnstartedCluster(t *testing.T, n int, seed uint64, f func(t *testing.T, ctx context.Context, c *Cluster), ks ...config.Keyspace) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		cfg := Config(n, 16, ks...)
		cfg.Limits.ResolverTimeout = time.Minute
		c := New(Options{Config: cfg, Seed: seed, Logger: slog.New(slog.DiscardHandler), Now: time.Now, ModuleCache: filepath.Join(os.TempDir(), "dynamo-test-modules"), LawRounds: 1})
		defer func() {
			if err := c.Close(ctx); err != nil {
				t.Error(err)
			}
		}()
		f(t, ctx, c)
	})
}

// startWith starts a node with its own copy of the cluster file, modified by edit.
func (c *Cluster) startWith(ctx context.Context, id string, edit func(*config.Cluster)) error {
	original := c.opts.Config
	defer func() { c.opts.Config = original }()
	file := *original
	file.Keyspaces = slices.Clone(original.Keyspaces)
	edit(&file)
	c.opts.Config = &file
	return c.Start(ctx, id)
}

// The resolver in the cluster file is active from bootstrap. A member that lacks the module file
// fetches it from its peers. A member that cannot compile the module returns siblings until it can.
func TestBootstrapResolverMissingOnMember(t *testing.T) {
	withUnstartedCluster(t, 4, 51, func(t *testing.T, ctx context.Context, c *Cluster) {
		start := func(id string, edit func(*config.Cluster)) {
			t.Helper()
			assert.OK(t, c.startWith(ctx, id, edit))
		}
		start("n4", func(file *config.Cluster) { file.Keyspaces[0].Resolver = "/nonexistent/cart.wasm" })
		start("n3", func(file *config.Cluster) { file.Limits.ResolverModuleBytes = 1000 })
		for _, id := range []string{"n1", "n2"} {
			start(id, func(*config.Cluster) {})
		}
		time.Sleep(5 * time.Second)
		put(t, ctx, c, "n1", "carts", "k", apples, "", coordinator.Options{W: coordinator.QuorumAll})
		put(t, ctx, c, "n3", "carts", "k", pears, "", coordinator.Options{W: coordinator.QuorumAll})
		waitForMerge := func(id string) {
			t.Helper()
			within(t, time.Minute, id+" does not merge", func() bool {
				a := get(t, ctx, c, id, "carts", "k", coordinator.Options{})
				return a.Value != nil && string(a.Value.Bytes) == both && a.Merged != "" && a.Count == 2
			})
		}
		for _, id := range []string{"n1", "n2", "n4"} {
			waitForMerge(id)
		}
		for range 3 { // the result is stable over time
			if a := get(t, ctx, c, "n3", "carts", "k", coordinator.Options{}); a.Value != nil || len(a.Siblings) != 2 || a.ResolverError != "too_large" {
				t.Fatalf("read via n3: got %+v, want 2 siblings and too_large", a)
			}
			time.Sleep(20 * time.Second)
		}
		active := ""
		for _, id := range []string{"n1", "n2", "n3", "n4"} {
			st, err := c.Node(id).Resolvers().Status("carts")
			if err != nil || st.Active == nil || st.Active.Version != 1 || st.Loaded != (id != "n3") || (active != "" && active != st.Active.SHA256) {
				t.Fatalf("%s: got %+v, %v; want the same version 1 on all nodes, loaded except on n3", id, st, err)
			}
			active = st.Active.SHA256
		}
		waitConverged(t, c)
		assert.OK(t, c.Stop(ctx, "n3"))
		assert.OK(t, c.Start(ctx, "n3"))
		waitForMerge("n3")
		waitConverged(t, c)
	}, keyspace("carts", config.PolicyResolver))
}

// A member is down while the resolver version changes. Once it learns of the change, it returns
// siblings until it has loaded the new version, and never merges with the old one.
func TestRestartedMemberDoesNotUseOldResolver(t *testing.T) {
	inBubble(t, 3, 52, func(t *testing.T, ctx context.Context, c *Cluster) {
		off := schema.CheckOff
		if _, err := c.Node("n1").Resolvers().Upload(ctx, "carts", schema.Upload{Module: selectModule(0), Check: off}); err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"n1", "n2"} {
			put(t, ctx, c, id, "carts", "k", "by "+id, "", coordinator.Options{W: coordinator.QuorumAll})
		}
		first := get(t, ctx, c, "n3", "carts", "k", coordinator.Options{})
		if first.Value == nil || first.Merged == "" {
			t.Fatalf("got %+v, want a merged value", first)
		}
		assert.OK(t, c.Stop(ctx, "n3"))
		time.Sleep(5 * time.Second)
		up, err := c.Node("n1").Resolvers().Upload(ctx, "carts", schema.Upload{Module: selectModule(1), Check: off})
		if err != nil || up.Version != 2 {
			t.Fatalf("Upload = %+v, %v; want version 2", up, err)
		}
		assert.OK(t, c.Start(ctx, "n3"))
		knowsVersion2 := false
		within(t, time.Minute, "n3 does not merge with the new version", func() bool {
			st, err := c.Node("n3").Resolvers().Status("carts")
			assert.OK(t, err)
			knowsVersion2 = knowsVersion2 || st.Active.SHA256 == up.SHA256
			a := get(t, ctx, c, "n3", "carts", "k", coordinator.Options{})
			switch {
			case a.Merged == up.SHA256:
				return string(a.Value.Bytes) != string(first.Value.Bytes)
			case knowsVersion2 && (a.Merged != "" || a.ResolverError != conflict.CodePending):
				t.Fatalf("n3 knows of version 2: got %+v, want no merge while it is pending", a)
			}
			return false
		})
	}, keyspace("carts", config.PolicySiblings))
}

// The two sides of a partition have different active resolver versions, and both collapse siblings
// on disk. After the partition heals, the higher epoch wins and all replicas converge.
func TestDivergedVersionsConverge(t *testing.T) {
	fewSiblings := func(l *config.Limits) { l.MaxSiblings = 3 }
	inLawBubble(t, 3, 53, fewSiblings, func(t *testing.T, ctx context.Context, c *Cluster) {
		v2, err := os.ReadFile("../../plugins/wasm/lww.wasm")
		assert.OK(t, err)
		cart := func(sku string, n int) string { return fmt.Sprintf(`{"items":{%q:%d}}`, sku, n) }
		one := coordinator.Options{R: 1, W: 1}
		keys := []string{"a", "b", "c"}
		for _, key := range keys {
			put(t, ctx, c, "n1", "carts", key, cart("before", 1), "", coordinator.Options{W: coordinator.QuorumAll})
			put(t, ctx, c, "n2", "carts", key, cart("before", 2), "", coordinator.Options{W: coordinator.QuorumAll})
		}
		c.Cut([]string{"n1"}, []string{"n2", "n3"})
		time.Sleep(10 * time.Second)
		up, err := c.Node("n2").Resolvers().Upload(ctx, "carts", schema.Upload{Module: v2, Check: schema.CheckStrict})
		if err != nil || up.Version != 2 || up.Check.Outcome != "lawful" {
			t.Fatalf("Upload = %+v, %v; want a lawful version 2", up, err)
		}
		for i := range 6 {
			for _, key := range keys {
				put(t, ctx, c, "n1", "carts", key, cart(fmt.Sprint("left", i), 1), "", one)
				put(t, ctx, c, fmt.Sprint("n", 2+i%2), "carts", key, cart(fmt.Sprint("right", i), 1), "", one)
				time.Sleep(10 * time.Millisecond)
			}
		}
		merged := func(id, key string) string {
			t.Helper()
			a := get(t, ctx, c, id, "carts", key, one)
			if a.Value == nil || a.Count > 4 { // out of 8 blind writes
				t.Fatalf("%s, key %s: got %+v, want a value merged from at most 4 siblings", id, key, a)
			}
			return string(a.Value.Bytes)
		}
		for _, key := range keys {
			left, right := merged("n1", key), merged("n2", key)
			if left != `{"items":{"before":2,"left0":1,"left1":1,"left2":1,"left3":1,"left4":1,"left5":1}}` || right != cart("right5", 1) {
				t.Fatalf("%s during the partition: got %s and %s, want the union and the last write", key, left, right)
			}
		}
		c.Heal()
		waitConverged(t, c)
		within(t, time.Minute, "the members show different values", func() bool {
			for _, key := range keys {
				for _, id := range []string{"n1", "n2", "n3"} {
					if merged(id, key) != cart("right5", 1) {
						return false
					}
				}
			}
			return true
		})
		for _, id := range []string{"n1", "n2", "n3"} {
			if st, err := c.Node(id).Resolvers().Status("carts"); err != nil || st.Active.SHA256 != up.SHA256 {
				t.Fatalf("%s: got %+v, %v; want version 2 active", id, st, err)
			}
		}
		waitConverged(t, c)
	}, keyspace("carts", config.PolicyResolver))
}
