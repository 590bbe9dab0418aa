package sim

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/plugins/js"
)

// simulateTrial uploads a script without samples to the strict keyspace "ks", which leaves ancestors to its resolver.
func simulateTrial(t *testing.T, script string, test func(t *testing.T, h *Harness)) {
	if _, err := js.Engine(); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	ks := keyspace("ks", config.PolicySiblings)
	ks.AutoAncestors, ks.Strict = true, true
	o := newOptions(3, 1, ks)
	o.JavaScript, o.LawRounds = js.Engine, 32
	o.Config.Limits.MaxSiblings, o.Config.Limits.SiblingRefusal = 4, 12
	simulate(t, o, func(t *testing.T, h *Harness) {
		h.ContentType = "application/json"
		h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "ks", schema.Upload{Module: []byte(script), Media: "text/javascript"}))
		test(t, h)
	})
}

// expectAncestors checks on all nodes that the keyspace records ancestors or not, and the option.
func expectAncestors(t *testing.T, h *Harness, remembers, option bool) {
	t.Helper()
	for _, id := range []string{"n1", "n2", "n3"} {
		if ks, _ := h.Node(id).View().Keyspace("ks"); ks.Remembers != remembers || ks.Ancestors != option {
			t.Errorf("%s: got %+v; want Remembers = %t, Ancestors = %t", id, ks, remembers, option)
		}
	}
}

const (
	countingScript = `export const merge = (values, { ancestor }) =>
  ancestor === undefined ? Math.max(...values) : values[0] + values[1] - ancestor`
	unitingScript = `export const merge = values => [...new Set(values.flatMap(v => v.map(n => n | 0)))].sort((a, b) => a - b)`
)

func TestFirstConflictHasItsAncestor(t *testing.T) {
	simulateTrial(t, countingScript, func(t *testing.T, h *Harness) {
		ttl := schema.TTL(time.Hour)
		_, _, err := h.Node("n2").Keyspaces().PutKeyspace(h.Ctx, "ks", schema.KeyspaceChange{TTL: &ttl})
		assert.OK(t, err)
		expectAncestors(t, h, true, false)
		token := h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: "10", Options: writeAll()})
		h.Wait(time.Minute) // one value decides nothing
		h.Put(Call{Via: "n2", Keyspace: "ks", Key: "k", Value: "12", Token: token, Options: writeAll()})
		h.Put(Call{Via: "n3", Keyspace: "ks", Key: "k", Value: "13", Token: token, Options: writeAll()})
		h.ExpectNow(Call{Via: "n1", Keyspace: "ks", Key: "k"}, "15")
		h.Wait(time.Minute)
		expectAncestors(t, h, true, true)
		h.Expect("ks", "k", "15")
	})
}

func TestTrialEndsForResolverThatUnites(t *testing.T) {
	simulateTrial(t, unitingScript, func(t *testing.T, h *Harness) {
		for i := range 3 {
			h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: fmt.Sprintf("[%d]", i), Options: writeAll()})
		}
		h.ExpectNow(Call{Via: "n2", Keyspace: "ks", Key: "k"}, "[0,1,2]")
		h.Wait(time.Minute)
		expectAncestors(t, h, false, false)
		for i, want := range []string{"[0,1,2]", "[0,1,2,3]"} {
			h.Expect("ks", "k", want)
			if got := h.Get(Call{Via: "n2", Keyspace: "ks", Key: "k"}); got.Inexact != "" {
				t.Errorf("%s is marked %s", want, got.Inexact)
			}
			h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: fmt.Sprintf("[%d]", 3+i), Options: writeAll()})
		}
	})
}

func TestTrialEndsWithItsResolver(t *testing.T) {
	simulateTrial(t, countingScript, func(t *testing.T, h *Harness) {
		resolvers := h.Node("n2").Resolvers()
		h.MustDo(resolvers.Upload(h.Ctx, "ks", schema.Upload{Builtin: "max"}))
		expectAncestors(t, h, false, false)
		h.MustDo(resolvers.Rollback(h.Ctx, "ks", 1, ""))
		expectAncestors(t, h, true, false)
		h.Must(resolvers.Remove(h.Ctx, "ks"))
		expectAncestors(t, h, false, false)

		h.MustDo(resolvers.Rollback(h.Ctx, "ks", 1, ""))
		_, _, err := h.Node("n2").Keyspaces().PutKeyspace(h.Ctx, "ks", schema.KeyspaceChange{Ancestors: new(false)})
		assert.OK(t, err)
		h.Wait(time.Minute)
		expectAncestors(t, h, false, false)
	})
}

func TestBurstWaitsForFirstCheck(t *testing.T) {
	for name, isBatch := range map[string]bool{"single writes": false, "a batch": true} {
		t.Run(name, func(t *testing.T) {
			simulateTrial(t, unitingScript, func(t *testing.T, h *Harness) {
				var reqs []coordinator.WriteRequest
				var all []string
				for i := range 40 {
					value := causal.Value{Bytes: fmt.Appendf(nil, "[%d]", i), ContentType: "application/json"}
					reqs, all = append(reqs, coordinator.WriteRequest{Keyspace: "ks", Key: []byte("k"), Value: value}), append(all, strconv.Itoa(i))
				}
				if isBatch {
					h.WriteBatch("n2", reqs)
				} else {
					for _, req := range reqs {
						h.Write("n2", req)
					}
				}
				h.Expect("ks", "k", "["+strings.Join(all, ",")+"]")
			})
		})
	}
}

// No check can decide on values that the resolver refuses, so a write must not wait for one.
func TestFullKeyOfRefusedValues(t *testing.T) {
	simulateTrial(t, `export const merge = values => { if (values.some(v => v !== values[0])) throw new Error('no'); return values[0] }`, func(t *testing.T, h *Harness) {
		var err error
		for i := 0; i < 20 && err == nil; i++ {
			_, err = h.TryPut(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: strconv.Itoa(i)})
		}
		if !isCode(err, problem.TooManySiblings) {
			t.Errorf("got %v, want too_many_siblings", err)
		}
	})
}

// The first conflict differs only in a field that the script merges without its ancestor.
func TestAncestorOfOneFieldEndsTrial(t *testing.T) {
	const script = `export const merge = (values, { ancestor }) => ({
  best: Math.max(...values.map(v => v.best)),
  games: ancestor ? values[0].games + values[1].games - ancestor.games : Math.max(...values.map(v => v.games)),
})`
	simulateTrial(t, script, func(t *testing.T, h *Harness) {
		token := h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: `{"best":1,"games":10}`, Options: writeAll()})
		for _, v := range []string{`{"best":2,"games":10}`, `{"best":3,"games":10}`} {
			h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: v, Token: token, Options: writeAll()})
		}
		h.Wait(time.Minute)
		expectAncestors(t, h, true, true)
	})
}
