package sim

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/conflict"
	"dynamo/node/coordinator"
	"dynamo/node/schema"
)

// A resolver that depends on the order of the siblings is uploaded to empty keyspaces, so its upload
// cannot find that.
func TestUnlawfulResolverStopsOnAllNodes(t *testing.T) {
	exact := keyspace("exact", config.PolicySiblings)
	exact.Ancestors = true
	keyspaces := []config.Keyspace{exact}
	for _, name := range []string{"read", "retested", "warn", "off"} {
		keyspaces = append(keyspaces, keyspace(name, config.PolicySiblings))
	}
	o := newOptions(3, 46, keyspaces...)
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		nodes := []string{"n1", "n2", "n3"}
		all := coordinator.Options{W: coordinator.QuorumAll}
		upload := func(keyspace, check string) {
			t.Helper()
			h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, keyspace, schema.Upload{Module: selectModule(1), Check: check}))
		}
		expectMerge := func(step, via, keyspace string, merges bool) {
			t.Helper()
			a := h.Get(Call{Via: via, Keyspace: keyspace, Key: "k"})
			stopped := len(a.Siblings) == 2 && a.ResolverError == conflict.CodeQuarantined && strings.Contains(a.ResolverMessage, "unlawful")
			if (merges && a.Value == nil) || (!merges && !stopped) {
				t.Errorf("%s: %s via %s: got %+v, want merged=%t", step, keyspace, via, a, merges)
			}
		}
		expectWarning := func(step, keyspace string, want bool) {
			t.Helper()
			for _, id := range nodes {
				warnings := h.Node(id).Cluster().Info().Warnings
				explains := func(w string) bool {
					return strings.Contains(w, "keyspace "+keyspace+" is quarantined") && strings.Contains(w, "merge law")
				}
				if slices.ContainsFunc(warnings, explains) != want {
					t.Errorf("%s: %s has the warnings %q; want one about %s: %t", step, id, warnings, keyspace, want)
				}
			}
		}
		expectState := func(step string) {
			t.Helper()
			for _, keyspace := range []string{"exact", "read", "retested", "warn", "off"} {
				waived := keyspace == "warn" || keyspace == "off"
				expectWarning(step, keyspace, !waived)
				for _, id := range nodes {
					expectMerge(step, id, keyspace, waived)
				}
			}
		}
		checks := map[string]string{"warn": schema.CheckWarn, "off": schema.CheckOff}
		for _, keyspace := range []string{"warn", "off", "retested", "read", "exact"} {
			upload(keyspace, cmp.Or(checks[keyspace], schema.CheckStrict))
			h.Put(Call{Via: "n1", Keyspace: keyspace, Key: "k", Value: apples, Options: all})
			h.Put(Call{Via: "n2", Keyspace: keyspace, Key: "k", Value: pears, Options: all})
			if keyspace == "read" || keyspace == "exact" {
				expectMerge("before the retest", "n3", keyspace, false)
			}
		}
		time.Sleep(time.Second)
		expectWarning("after one node has found the violation", "read", true)
		time.Sleep(time.Minute)
		expectState("after the retest")

		for _, id := range nodes {
			h.Stop(id)
			if id == "n3" {
				h.Wipe(id)
			}
			h.Start(id)
		}
		time.Sleep(time.Minute)
		expectState("after restarts and a new disk")

		h.MustDo(h.Node("n2").Resolvers().Release(h.Ctx, "read"))
		expectMerge("after a release", "n1", "read", false)

		upload("retested", schema.CheckWarn)
		time.Sleep(time.Minute)
		expectWarning("after an upload with check=warn", "retested", false)
		expectMerge("after an upload with check=warn", "n2", "retested", true)

		h.MustDo(h.Node("n2").Resolvers().Rollback(h.Ctx, "retested", 1))
		expectMerge("after a rollback to the quarantined version", "n3", "retested", false)
	})
}
