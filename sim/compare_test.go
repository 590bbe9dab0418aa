package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/services/resolvers"
)

func rulesUpload(rules, check string) schema.Upload {
	return schema.Upload{Module: []byte(rules), Media: resolvers.MediaYAML, Check: check}
}

// The keyspace has one value and no conflict, so all test merges are made from that value.
func TestUploadComparesResults(t *testing.T) {
	const active, typo = "sold: sum\ntags: set", "slod: sum\ntags: set"
	simulate(t, newOptions(3, 1, builtinKeyspace("json-merge", true)), func(t *testing.T, h *Harness) {
		resolvers := h.Node("n1").Resolvers()
		userAt(t, h, "n1").put(`{"sold":0,"tags":["a"]}`, client.CallOptions{ContentType: "application/json"})
		for _, tc := range []struct {
			rules, check, want string
			refused            bool
		}{
			{typo, schema.CheckStrict, `did you mean "sold"?`, true},
			{typo, schema.CheckSamples, "sold is 1 instead of 3", true},
			{typo, schema.CheckWarn, `did you mean "sold"?`, false},
			{typo, schema.CheckOff, "", false},
			{"sold: sum\ntag: set", schema.CheckStrict, `did you mean "tags"?`, true},
			{"sold: max\ntags: set", schema.CheckStrict, "test merges differ", false},
			{"sold: max\ntags: set", schema.CheckSame, "test merges differ", true},
			{"sold: sum", schema.CheckStrict, "test merges differ", false},
			{"sold: sum", schema.CheckSame, "test merges differ", true},
			{active + "\nsolds: max", schema.CheckSame, "", false},
			{active, schema.CheckSame, "", false},
		} {
			if _, err := resolvers.Upload(h.Ctx, "ks", rulesUpload(active, schema.CheckOff)); err != nil {
				t.Fatal(err)
			}
			up, err := resolvers.Upload(h.Ctx, "ks", rulesUpload(tc.rules, tc.check))
			report := fmt.Sprint(err, up.Warnings)
			if isCode(err, problem.ResolverInvalid) != tc.refused || (err != nil) != tc.refused ||
				!strings.Contains(report, tc.want) || strings.Contains(report, "test merges") != (tc.want != "") {
				t.Errorf("%q with check=%s: got %s; want %q, refused: %t", tc.rules, tc.check, report, tc.want, tc.refused)
			}
		}

		u := rulesUpload(typo, schema.CheckStrict)
		u.Inactive = true
		candidate, err := resolvers.Upload(h.Ctx, "ks", u)
		if err != nil || !strings.Contains(fmt.Sprint(candidate.Warnings), "did you mean") {
			t.Fatalf("candidate: got %q, %v; want a warning", candidate.Warnings, err)
		}
		if _, err := resolvers.Promote(h.Ctx, "ks", candidate.SHA256, schema.CheckStrict, ""); !isCode(err, problem.ResolverInvalid) {
			t.Errorf("promoting a misspelled rule: got %v, want resolver_invalid", err)
		}
	})
}

// A client reads a merged value, and adds 1 to it after the resolver has been replaced.
func TestPutKeepsBaseAcrossResolverChange(t *testing.T) {
	for name, replacements := range map[string][]string{"one change": {"sold: sum"}, "two changes": {"sold: min", "sold: sum"}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, newOptions(3, 1, builtinKeyspace("json-merge", true)), func(t *testing.T, h *Harness) {
				activate := func(rules string) {
					if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "ks", rulesUpload(rules, schema.CheckWarn)); err != nil {
						t.Fatal(err)
					}
					time.Sleep(5 * time.Second) // for gossip
				}
				u := userAt(t, h, "n2")
				sell := func(sold int, context string) {
					u.put(fmt.Sprintf(`{"sold":%d}`, sold), client.CallOptions{ContentType: "application/json", Context: context})
				}
				sell(10, "")
				activate("sold: max")
				first, second := u.context(), u.context()
				sell(12, first)
				sell(13, second)
				read := u.want(`{"sold":13}`, 0, nil)
				for _, rules := range replacements {
					activate(rules)
				}
				other := u.want(`{"sold":15}`, 0, nil)
				sell(115, other.Context)
				sell(14, read.Context)
				u.want(`{"sold":116}`, 0, nil)
			})
		})
	}
}
