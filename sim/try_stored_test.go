package sim

import (
	"fmt"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// A trial of a stored key gives what clients get, and so does a trial of the inputs that it returns.
// With a candidate, it gives what clients get after the activation.
func TestTryStored(t *testing.T) {
	carts := keyspace("carts", config.PolicyResolver)
	carts.Ancestors = true
	simulate(t, newOptions(3, 1, carts), func(t *testing.T, h *Harness) {
		time.Sleep(5 * time.Second)
		all := coordinator.Options{W: coordinator.QuorumAll}
		resolvers := h.Node("n1").Resolvers()
		write := func(key string, quantities ...int) {
			var contexts []string
			for range quantities {
				contexts = append(contexts, h.Get(Call{Via: "n1", Keyspace: "carts", Key: key, Options: all}).Token)
			}
			for i, n := range quantities {
				h.Put(Call{Via: "n1", Keyspace: "carts", Key: key, Value: fmt.Sprintf(`{"items":{"tea":%d}}`, n), Token: contexts[i], Options: all})
				time.Sleep(time.Second)
			}
		}
		write("fork", 3)
		write("fork", 4, 6)
		write("new", 4, 6)
		for _, cart := range []string{`{"items":{"tea":4}}`, `{"items":{"tea":6}}`} {
			h.Put(Call{Via: "n1", Keyspace: "carts", Key: "blind", Value: cart, Options: all})
		}

		expect := func(key, candidate string, quantity int) {
			t.Helper()
			want := fmt.Sprintf(`{"items":{"tea":%d}}`, quantity)
			stored, err := resolvers.Try(h.Ctx, "carts", candidate, schema.TryRequest{Key: key, Stored: true})
			if err != nil || string(stored.Value) != want {
				t.Fatalf("%s: got %+v, %v; want %s", key, stored, err, want)
			}
			inputs := schema.TryRequest{Key: key, Siblings: stored.Inputs.Siblings, Ancestor: stored.Inputs.Ancestor}
			repeated, err := resolvers.Try(h.Ctx, "carts", candidate, inputs)
			if err != nil || string(repeated.Value) != want {
				t.Errorf("%s: its inputs gave %s, %v; want %s", key, repeated.Value, err, want)
			}
		}
		expectRead := func(key string, quantity int) {
			t.Helper()
			got := h.Get(Call{Via: "n1", Keyspace: "carts", Key: key, Options: all}).Value
			if want := fmt.Sprintf(`{"items":{"tea":%d}}`, quantity); got == nil || string(got.Bytes) != want {
				t.Errorf("%s: a read gave %+v, want %s", key, got, want)
			}
		}
		for key, quantity := range map[string]int{"fork": 7, "new": 10, "blind": 6} {
			expect(key, "", quantity)
			expectRead(key, quantity)
		}

		rules := schema.Upload{Module: []byte("items.*: min"), Media: "application/yaml", Check: schema.CheckOff, Inactive: true}
		candidate, err := resolvers.Upload(h.Ctx, "carts", rules)
		assert.OK(t, err)
		expect("fork", candidate.SHA256, 4)
		expectRead("fork", 7)
		if _, err := resolvers.Promote(h.Ctx, "carts", candidate.SHA256, schema.CheckOff, ""); err != nil {
			t.Fatal(err)
		}
		calls := func() uint64 {
			status, err := resolvers.Status("carts")
			assert.OK(t, err)
			return status.Purposes["merge"].Calls
		}
		// Trials have another purpose. The promotion may merge the key before the read, when it counts the conflicts.
		expectRead("fork", 4)
		if calls() == 0 {
			t.Error("the read got the cached result of the trial")
		}

		missing, err := resolvers.Try(h.Ctx, "carts", "", schema.TryRequest{Key: "none", Stored: true})
		if err != nil || missing.Status != "deleted" || len(missing.Inputs.Siblings) != 0 {
			t.Errorf("a missing key gave %+v, %v", missing, err)
		}
	})
}
