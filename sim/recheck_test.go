package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/plugins"
	"dynamo/resolver/laws"
)

// A resolver is usually uploaded before there is data to check it on. Once values exist, all nodes
// mark the same version lawful or unlawful. With a lawful version, blind writes no longer hit the
// sibling limit.
func TestResolverIsRecheckedOnceDataExists(t *testing.T) {
	o := newOptions(3, 44, keyspace("notes", config.PolicySiblings), keyspace("last", config.PolicySiblings), keyspace("off", config.PolicySiblings))
	o.Config.Limits.MaxSiblings = 4
	o.Config.Limits.SiblingRefusal = 12
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		outcome := func(id, keyspace string) string {
			t.Helper()
			st, err := h.Node(id).Resolvers().Status(keyspace)
			if err != nil || st.Active == nil || st.Active.Version != 1 || st.Active.Check == nil {
				t.Fatalf("Status = %+v, %v; want version 1 with a check result", st, err)
			}
			return st.Active.Check.Outcome
		}
		fill := func(keyspace string) error {
			for i := range 40 {
				if _, err := h.TryPut(Call{Via: "n1", Keyspace: keyspace, Key: "hot", Value: fmt.Sprintf(`{"items":{"sku%d":1}}`, i), Options: all}); err != nil {
					return err
				}
			}
			return nil
		}
		for keyspace, module := range map[string][]byte{"notes": cartModule(t), "last": selectModule(1), "off": cartModule(t)} {
			mode := schema.CheckStrict
			if keyspace == "off" {
				mode = schema.CheckOff
			}
			if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, keyspace, schema.Upload{Module: module, Check: mode}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Minute)
		if got := outcome("n2", "notes"); got != "untested" {
			t.Fatalf("without data: got %s, want untested", got)
		}
		if err := fill("notes"); err != nil {
			t.Fatalf("the first conflict must start the recheck: %v", err)
		}
		for _, keyspace := range []string{"last", "off"} {
			for _, v := range []string{apples, pears, both} {
				h.Put(Call{Via: "n2", Keyspace: keyspace, Key: "cart", Value: v, Options: all})
			}
		}
		for keyspace, want := range map[string]string{"notes": "lawful", "last": "unlawful", "off": "off"} {
			within(t, time.Minute, keyspace+" is not "+want, func() bool {
				return outcome("n1", keyspace) == want && outcome("n2", keyspace) == want && outcome("n3", keyspace) == want
			})
		}
		if err := fill("notes"); err != nil {
			t.Fatalf("after the recheck: %v", err)
		}
	})
}

// A later check switches ancestors on under the same conditions as the check of an upload.
func TestRecheckSwitchesAncestorsOn(t *testing.T) {
	withoutSamples := func(name string) []byte {
		b, _ := plugins.Module(name)
		b, err := laws.WithSamples(b, nil)
		if err == nil {
			b, err = laws.WithOperations(b, nil)
		}
		assert.OK(t, err)
		return b
	}
	auto, off, ignored := keyspace("auto", config.PolicySiblings), keyspace("off", config.PolicySiblings), keyspace("ignored", config.PolicySiblings)
	auto.AutoAncestors, ignored.AutoAncestors = true, true
	o := newOptions(3, 45, auto, off, ignored)
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		all := coordinator.Options{W: coordinator.QuorumAll, R: coordinator.QuorumAll}
		tea := func(n int) string { return fmt.Sprintf(`{"items":{"tea":%d}}`, n) }
		for keyspace, module := range map[string]string{"auto": "cart", "off": "cart", "ignored": "max"} {
			up, err := h.Node("n1").Resolvers().Upload(h.Ctx, keyspace, schema.Upload{Module: withoutSamples(module), Check: schema.CheckStrict})
			if err != nil || up.Ancestors != (keyspace == "auto") || strings.Contains(up.AncestorsReason, "first conflict") != (keyspace == "auto") {
				t.Fatalf("upload to %s: %+v, %v", keyspace, up, err)
			}
		}
		var early string
		for _, n := range []int{1, 3, 5} {
			early = h.Put(Call{Via: "n1", Keyspace: "auto", Key: fmt.Sprint(n), Value: tea(n), Options: all})
			h.Put(Call{Via: "n1", Keyspace: "off", Key: fmt.Sprint(n), Value: tea(n), Options: all})
			h.Put(Call{Via: "n1", Keyspace: "ignored", Key: fmt.Sprint(n), Value: fmt.Sprint(n), Options: all})
		}
		for keyspace, want := range map[string]bool{"auto": true, "off": false, "ignored": false} {
			within(t, time.Minute, keyspace+" is not retested", func() bool {
				st, err := h.Node("n2").Resolvers().Status(keyspace)
				return err == nil && st.Active.Check.Outcome != schema.OutcomeUntested
			})
			if ks, err := h.Node("n2").Keyspaces().Keyspace(keyspace); err != nil || ks.Ancestors != want {
				t.Errorf("got %+v, %v; want ancestors = %v", ks, err, want)
			}
		}
		time.Sleep(10 * time.Second)
		// The context of key 5 is from before the switch.
		for key, base := range map[string]string{"5": early, "new": h.Put(Call{Via: "n1", Keyspace: "auto", Key: "new", Value: tea(5), Options: all})} {
			h.Put(Call{Via: "n2", Keyspace: "auto", Key: key, Value: tea(6), Token: base, Options: all})
			h.Put(Call{Via: "n3", Keyspace: "auto", Key: key, Value: tea(7), Token: base, Options: all})
			got := h.Get(Call{Via: "n1", Keyspace: "auto", Key: key, Options: all})
			if got.Value == nil || string(got.Value.Bytes) != tea(8) {
				t.Errorf("key %s: got %+v, want 8 teas", key, got)
			}
		}
	})
}
