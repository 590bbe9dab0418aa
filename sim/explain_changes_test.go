package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

func explainCart(h *Harness) schema.Explanation {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Ctx, 2*time.Second)
	defer cancel()
	e, err := h.Node("n1").Requests().Explain(ctx, "carts", []byte("ann"))
	h.Must(err)
	return e
}

func TestExplainWithPausedMember(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("carts", config.PolicyResolver)), func(t *testing.T, h *Harness) {
		time.Sleep(5 * time.Second)
		for _, cart := range []string{`{"items":{"tea":1}}`, `{"items":{"mug":1}}`} {
			h.Put(Call{Via: "n2", Keyspace: "carts", Key: "ann", Value: cart, Options: writeAll()})
		}
		h.Pause("n3")
		defer h.Resume("n3")
		e := explainCart(h)
		if e.Result.Status != 200 || e.Result.Merge.Outcome != "merged" {
			t.Errorf("got status %d and merge %+v, want 200 and merged", e.Result.Status, e.Result.Merge)
		}
		for _, r := range e.Replicas {
			if r.Reachable != (r.Node != "n3") {
				t.Errorf("%s: got reachable=%v, want only n3 unreachable", r.Node, r.Reachable)
			}
		}
	})
}

func TestExplainShowsChanges(t *testing.T) {
	carts := keyspace("carts", config.PolicyResolver)
	carts.Ancestors = true
	simulate(t, newOptions(3, 1, carts), func(t *testing.T, h *Harness) {
		time.Sleep(5 * time.Second)
		all := coordinator.Options{W: coordinator.QuorumAll}
		// All clients read before the first one writes.
		overlap := func(items ...string) schema.Explanation {
			var contexts []string
			for range items {
				contexts = append(contexts, h.Get(Call{Via: "n1", Keyspace: "carts", Key: "ann", Options: all}).Token)
			}
			for i, s := range items {
				h.Put(Call{Via: "n1", Keyspace: "carts", Key: "ann", Value: `{"items":{` + s + `}}`, Token: contexts[i], Options: all})
				time.Sleep(time.Second)
			}
			h.Get(Call{Via: "n1", Keyspace: "carts", Key: "ann", Options: all}) // fills the merge cache, which has no steps
			return explainCart(h)
		}
		overlap(`"mug":1,"tea":5`)
		steps := overlap(`"tea":5`, `"mug":1,"tea":6`).Changes.Steps
		if len(steps) != 1 {
			t.Fatalf("fork: got steps %+v, want one", steps)
		}
		s := steps[0]
		sides := []string{fmt.Sprint(s.Sides[0].Diff), fmt.Sprint(s.Sides[1].Diff)}
		slices.Sort(sides)
		got := fmt.Sprintf("%s %s %s", s.Base.Preview, sides, s.Result.Preview)
		if got != `{"items":{"mug":1,"tea":5}} [[{items.mug 1 }] [{items.tea 5 6}]] {"items":{"tea":6}}` || len(s.Base.Dots) != 1 {
			t.Errorf("fork: unexpected step %s with base %v", got, s.Base.Dots)
		}

		e := overlap(`"tea":7`, `"tea":8`)
		if v := e.Replicas[0].Versions; len(v) != 1 || v[0].Kind != "checkpoint" {
			t.Errorf("busy key: got versions %+v, want one checkpoint", v)
		}
		var writes []string
		for _, w := range e.Changes.Writes {
			writes = append(writes, fmt.Sprint(w.Value.Diff))
		}
		want := []string{"[{items.tea 6 8}]", "[{items.tea 6 7}]", "[{items.tea 5 6}]", "[{items.mug 1 }]", "[{items.mug  1} {items.tea  5}]"}
		if !slices.Equal(writes, want) {
			t.Errorf("got writes %q, want %q", writes, want)
		}
	})
}

func TestExplainGivesReasons(t *testing.T) {
	carts := keyspace("carts", config.PolicyResolver)
	carts.Ancestors = true
	simulate(t, newOptions(3, 1, carts), func(t *testing.T, h *Harness) {
		time.Sleep(5 * time.Second)
		for _, cart := range []string{`{"items":{"tea":1}}`, `{"items":{"mug":1}}`} {
			h.Put(Call{Via: "n1", Keyspace: "carts", Key: "ann", Value: cart})
		}
		e := explainCart(h)
		if m := e.Result.Merge; m.Inexact != "no-context" || m.Detail == "" || e.Changes.Steps[0].Base != nil {
			t.Errorf("blind writes: got %+v, %+v; want no-context and no base", m, e.Changes)
		}
		h.Put(Call{Via: "n1", Keyspace: "carts", Key: "ann", Value: "not a cart"})
		e = explainCart(h)
		if m, s := e.Result.Merge, e.Changes.Steps; m.Outcome != "guest_error" || m.Detail == "" || len(s) == 0 || s[len(s)-1].Result != nil {
			t.Errorf("invalid cart: got %+v, %+v; want guest_error and no result", m, s)
		}
	})
}
