package sim

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// A resolver is usually uploaded before there is data to check it on. Once values exist, all nodes
// mark the same version lawful or unlawful. With a lawful version, blind writes no longer hit the
// sibling limit.
func TestResolverIsRecheckedOnceDataExists(t *testing.T) {
	fewSiblings := func(l *config.Limits) { l.MaxSiblings, l.SiblingRefusal = 4, 12 }
	inLawBubble(t, 3, 44, fewSiblings, func(t *testing.T, ctx context.Context, c *Cluster) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		outcome := func(id, keyspace string) string {
			t.Helper()
			st, err := c.Node(id).Resolvers().Status(keyspace)
			if err != nil || st.Active == nil || st.Active.Version != 1 || st.Active.Check == nil {
				t.Fatalf("Status = %+v, %v; want version 1 with a check result", st, err)
			}
			return st.Active.Check.Outcome
		}
		fill := func(keyspace string) error {
			for i := range 40 {
				if _, err := write(ctx, c, "n1", keyspace, "hot", fmt.Sprintf(`{"items":{"sku%d":1}}`, i), "", all); err != nil {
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
			if _, err := c.Node("n1").Resolvers().Upload(ctx, keyspace, schema.Upload{Module: module, Check: mode}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Minute)
		if got := outcome("n2", "notes"); got != "untested" {
			t.Fatalf("without data: got %s, want untested", got)
		}
		if err := fill("notes"); !isCode(err, problem.TooManySiblings) || !strings.Contains(err.Error(), "the law check of the resolver is untested") {
			t.Fatalf("before the recheck: got %v, want too_many_siblings because the resolver is untested", err)
		}
		for _, keyspace := range []string{"last", "off"} {
			for _, v := range []string{apples, pears, both} {
				put(t, ctx, c, "n2", keyspace, "cart", v, "", all)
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
	}, keyspace("notes", config.PolicySiblings), keyspace("last", config.PolicySiblings), keyspace("off", config.PolicySiblings))
}
