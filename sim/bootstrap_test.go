package sim

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// bootWith boots a node with its own copy of the cluster file, modified by edit.
func bootWith(h *Harness, id string, edit func(*config.Cluster)) {
	h.Helper()
	original := h.opts.Config
	defer func() { h.opts.Config = original }()
	file := *original
	file.Keyspaces = slices.Clone(original.Keyspaces)
	edit(&file)
	h.opts.Config = &file
	h.Boot(id)
}

// The resolver in the cluster file is active from bootstrap. A member that lacks the module file
// fetches it from its peers. A member that cannot compile the module returns siblings until it can.
func TestBootstrapResolverMissingOnMember(t *testing.T) {
	simulateUnstarted(t, newOptions(4, 51, keyspace("carts", config.PolicyResolver)), func(t *testing.T, h *Harness) {
		bootWith(h, "n4", func(file *config.Cluster) { file.Keyspaces[0].Resolver = "/nonexistent/cart.wasm" })
		bootWith(h, "n3", func(file *config.Cluster) { file.Limits.ResolverModuleBytes = 1000 })
		for _, id := range []string{"n1", "n2"} {
			bootWith(h, id, func(*config.Cluster) {})
		}
		h.Start(h.IDs...)
		time.Sleep(5 * time.Second)
		h.Put(Call{Via: "n1", Keyspace: "carts", Key: "k", Value: apples, Options: writeAll()})
		h.Put(Call{Via: "n3", Keyspace: "carts", Key: "k", Value: pears, Options: writeAll()})
		waitForMerge := func(id string) {
			t.Helper()
			within(t, time.Minute, id+" does not merge", func() bool {
				a := h.Get(Call{Via: id, Keyspace: "carts", Key: "k"})
				return a.Value != nil && string(a.Value.Bytes) == both && a.Merged != "" && a.Count == 2
			})
		}
		for _, id := range []string{"n1", "n2", "n4"} {
			waitForMerge(id)
		}
		for range 3 { // the result is stable over time
			if a := h.Get(Call{Via: "n3", Keyspace: "carts", Key: "k"}); a.Value != nil || len(a.Siblings) != 2 || a.ResolverError != "too_large" {
				t.Fatalf("read via n3: got %+v, want 2 siblings and too_large", a)
			}
			time.Sleep(20 * time.Second)
		}
		active := ""
		for _, id := range []string{"n1", "n2", "n3", "n4"} {
			st, err := h.Node(id).Resolvers().Status("carts")
			if err != nil || st.Active == nil || st.Active.Version != 1 || st.Loaded != (id != "n3") || (active != "" && active != st.Active.SHA256) {
				t.Fatalf("%s: got %+v, %v; want the same version 1 on all nodes, loaded except on n3", id, st, err)
			}
			active = st.Active.SHA256
		}
		waitConverged(h)
		h.Stop("n3")
		h.Start("n3")
		waitForMerge("n3")
		waitConverged(h)
	})
}

// A member is down while the resolver version changes. Once it learns of the change, it returns
// siblings until it has loaded the new version, and never merges with the old one.
func TestRestartedMemberDoesNotUseOldResolver(t *testing.T) {
	simulate(t, newOptions(3, 52, keyspace("carts", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		off := schema.CheckOff
		if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "carts", schema.Upload{Module: selectModule(0), Check: off}); err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"n1", "n2"} {
			h.Put(Call{Via: id, Keyspace: "carts", Key: "k", Value: "by " + id, Options: writeAll()})
		}
		first := h.Get(Call{Via: "n3", Keyspace: "carts", Key: "k"})
		if first.Value == nil || first.Merged == "" {
			t.Fatalf("got %+v, want a merged value", first)
		}
		h.Stop("n3")
		time.Sleep(5 * time.Second)
		up, err := h.Node("n1").Resolvers().Upload(h.Ctx, "carts", schema.Upload{Module: selectModule(1), Check: off})
		if err != nil || up.Version != 2 {
			t.Fatalf("Upload = %+v, %v; want version 2", up, err)
		}
		h.Start("n3")
		knowsVersion2 := false
		within(t, time.Minute, "n3 does not merge with the new version", func() bool {
			st, err := h.Node("n3").Resolvers().Status("carts")
			assert.OK(t, err)
			knowsVersion2 = knowsVersion2 || st.Active.SHA256 == up.SHA256
			a := h.Get(Call{Via: "n3", Keyspace: "carts", Key: "k"})
			switch {
			case a.Merged == up.SHA256:
				return string(a.Value.Bytes) != string(first.Value.Bytes)
			case knowsVersion2 && (a.Merged != "" || a.ResolverError != conflict.CodePending):
				t.Fatalf("n3 knows of version 2: got %+v, want no merge while it is pending", a)
			}
			return false
		})
	})
}

// With exact merges, a read cannot return siblings while its node loads the resolver. It waits instead.
func TestExactReadWaitsForResolver(t *testing.T) {
	o := newOptions(3, 54, builtinKeyspace("cart", true))
	o.Interceptable = true
	simulateFilled(t, o, func(t *testing.T, h *Harness) {
		h.Stop("n3")
		h.Wait(5 * time.Second)
		cart, err := os.ReadFile("../plugins/wasm/cart.wasm")
		assert.OK(t, err)
		customSection := []byte{0, 2, 1, 'x'} // gives the module another hash
		up, err := h.Node("n1").Resolvers().Upload(h.Ctx, "ks", schema.Upload{Module: append(cart, customSection...), Check: schema.CheckOff})
		assert.OK(t, err)

		h.Cut([]string{"n1"}, []string{"n2"})
		h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: apples, Options: coordinator.Options{W: 1}})
		h.Put(Call{Via: "n2", Keyspace: "ks", Key: "k", Value: pears, Options: coordinator.Options{W: 1}})

		mayFetch := make(chan struct{})
		h.Intercept(func(ctx context.Context, r Request) (wire.Message, error) {
			if r.Message.Kind() == wire.KindModuleGet {
				select {
				case <-mayFetch:
				case <-ctx.Done():
				}
			}
			return r.Send()
		})
		h.Boot("n3")
		within(t, 5*time.Second, "n3 does not serve the new version", func() bool {
			st, err := h.Node("n3").Resolvers().Status("ks")
			return err == nil && st.Active.SHA256 == up.SHA256 && h.Node("n3").Requests().CheckKeyspace("ks") == nil
		})
		time.AfterFunc(1500*time.Millisecond, func() { close(mayFetch) })
		got := h.Get(Call{Via: "n3", Keyspace: "ks", Key: "k", Options: coordinator.Options{R: coordinator.QuorumAll}})
		if got.Merged != up.SHA256 || string(got.Value.Bytes) != both {
			t.Errorf("got %+v, want %s from the new version", got, both)
		}
	})
}

// The two sides of a partition have different active resolver versions, and both collapse siblings
// on disk. After the partition heals, the higher epoch wins and all replicas converge.
func TestDivergedVersionsConverge(t *testing.T) {
	o := newOptions(3, 53, keyspace("carts", config.PolicyResolver))
	o.Config.Limits.MaxSiblings = 3
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		v2, err := os.ReadFile("../plugins/wasm/lww.wasm")
		assert.OK(t, err)
		// The built-in lww needs all members for its activation. An empty custom section makes it a user's module.
		v2 = append(v2, 0, 2, 1, 'x')
		cart := func(sku string, n int) string { return fmt.Sprintf(`{"items":{%q:%d}}`, sku, n) }
		one := coordinator.Options{R: 1, W: 1}
		keys := []string{"a", "b", "c"}
		for _, key := range keys {
			h.Put(Call{Via: "n1", Keyspace: "carts", Key: key, Value: cart("before", 1), Options: writeAll()})
			h.Put(Call{Via: "n2", Keyspace: "carts", Key: key, Value: cart("before", 2), Options: writeAll()})
		}
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		time.Sleep(10 * time.Second)
		up, err := h.Node("n2").Resolvers().Upload(h.Ctx, "carts", schema.Upload{Module: v2, Check: schema.CheckStrict})
		if err != nil || up.Version != 2 || up.Check.Outcome != "lawful" {
			t.Fatalf("Upload = %+v, %v; want a lawful version 2", up, err)
		}
		for i := range 6 {
			for _, key := range keys {
				h.Put(Call{Via: "n1", Keyspace: "carts", Key: key, Value: cart(fmt.Sprint("left", i), 1), Options: one})
				h.Put(Call{Via: fmt.Sprint("n", 2+i%2), Keyspace: "carts", Key: key, Value: cart(fmt.Sprint("right", i), 1), Options: one})
				time.Sleep(10 * time.Millisecond)
			}
		}
		merged := func(id, key string) string {
			t.Helper()
			a := h.Get(Call{Via: id, Keyspace: "carts", Key: key, Options: one})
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
		h.Heal()
		waitConverged(h)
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
			if st, err := h.Node(id).Resolvers().Status("carts"); err != nil || st.Active.SHA256 != up.SHA256 {
				t.Fatalf("%s: got %+v, %v; want version 2 active", id, st, err)
			}
		}
		waitConverged(h)
	})
}
