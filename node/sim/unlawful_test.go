package sim

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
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
	inLawBubble(t, 3, 46, func(*config.Limits) {}, func(t *testing.T, ctx context.Context, c *Cluster) {
		nodes := []string{"n1", "n2", "n3"}
		all := coordinator.Options{W: coordinator.QuorumAll}
		must := func(_ any, err error) {
			t.Helper()
			assert.OK(t, err)
		}
		upload := func(keyspace, check string) {
			t.Helper()
			must(c.Node("n1").Resolvers().Upload(ctx, keyspace, schema.Upload{Module: selectModule(1), Check: check}))
		}
		expectMerge := func(step, via, keyspace string, merges bool) {
			t.Helper()
			a := get(t, ctx, c, via, keyspace, "k", coordinator.Options{})
			stopped := len(a.Siblings) == 2 && a.ResolverError == conflict.CodeQuarantined && strings.Contains(a.ResolverMessage, "unlawful")
			if (merges && a.Value == nil) || (!merges && !stopped) {
				t.Errorf("%s: %s via %s: got %+v, want merged=%t", step, keyspace, via, a, merges)
			}
		}
		expectWarning := func(step, keyspace string, want bool) {
			t.Helper()
			for _, id := range nodes {
				warnings := c.Node(id).Cluster().Info().Warnings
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
			put(t, ctx, c, "n1", keyspace, "k", apples, "", all)
			put(t, ctx, c, "n2", keyspace, "k", pears, "", all)
			if keyspace == "read" || keyspace == "exact" {
				expectMerge("before the retest", "n3", keyspace, false)
			}
		}
		time.Sleep(time.Second)
		expectWarning("after one node has found the violation", "read", true)
		time.Sleep(time.Minute)
		expectState("after the retest")

		for _, id := range nodes {
			must(nil, c.Stop(ctx, id))
			if id == "n3" {
				c.Wipe(id)
			}
			must(nil, c.Start(ctx, id))
		}
		time.Sleep(time.Minute)
		expectState("after restarts and a new disk")

		must(c.Node("n2").Resolvers().Release(ctx, "read"))
		expectMerge("after a release", "n1", "read", false)

		upload("retested", schema.CheckWarn)
		time.Sleep(time.Minute)
		expectWarning("after an upload with check=warn", "retested", false)
		expectMerge("after an upload with check=warn", "n2", "retested", true)

		must(c.Node("n2").Resolvers().Rollback(ctx, "retested", 1))
		expectMerge("after a rollback to the quarantined version", "n3", "retested", false)
	}, keyspaces...)
}
