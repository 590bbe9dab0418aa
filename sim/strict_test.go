package sim

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// simulateStrict runs a test on three nodes with the strict keyspace "ks", whose rule is "count: sum".
func simulateStrict(t *testing.T, test func(t *testing.T, h *Harness)) {
	t.Helper()
	o := newOptions(3, 51)
	o.LawRounds = 16
	simulate(t, o, func(t *testing.T, h *Harness) {
		_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "ks", schema.KeyspaceChange{Ancestors: new(true), Strict: new(true)})
		assert.OK(t, err)
		_, err = h.Node("n1").Resolvers().Upload(h.Ctx, "ks", rulesUpload("count: sum", schema.CheckStrict))
		assert.OK(t, err)
		test(t, h)
	})
}

func strictPut(key, value string) coordinator.WriteRequest {
	return coordinator.WriteRequest{Keyspace: "ks", Key: []byte(key), Value: causal.Value{Bytes: []byte(value), ContentType: "application/json"}}
}

func TestStrictKeyspace(t *testing.T) {
	simulateStrict(t, func(t *testing.T, h *Harness) {
		with := func(r coordinator.WriteRequest, edit func(*coordinator.WriteRequest)) coordinator.WriteRequest {
			edit(&r)
			return r
		}
		expect := func(step, via string, r coordinator.WriteRequest, code problem.Code, stored string) {
			t.Helper()
			a, err := h.Node(via).Requests().Write(h.Ctx, r)
			if code == "" && (err != nil || a.Inexact != "") {
				t.Errorf("%s: got %+v, %v; want an exact write", step, a, err)
			}
			if code != "" && !isCode(err, code) {
				t.Errorf("%s: got %v, want %s", step, err, code)
			}
			got := ""
			if a := h.Get(Call{Via: "n2", Keyspace: "ks", Key: "k", Options: coordinator.Options{R: coordinator.QuorumAll}}); a.Value != nil {
				got = string(a.Value.Bytes)
			}
			if got != stored {
				t.Errorf("%s: the key has %q, want %q", step, got, stored)
			}
		}
		readContext := func(r *coordinator.WriteRequest) {
			r.Token = h.Get(Call{Via: "n1", Keyspace: "ks", Key: "k"}).Token
		}
		keyed := func(r *coordinator.WriteRequest) { r.IdempotencyKey = "first" }
		const three, one = `{"count":3}`, `{"count":1}`

		expect("invalid JSON", "n1", strictPut("k", `{count:1}`), problem.ValueRefused, "")
		expect("creation", "n1", with(strictPut("k", three), keyed), "", three)
		expect("its retry", "n3", with(strictPut("k", three), keyed), "", three)
		for _, via := range []string{"n1", "n2", "n3"} {
			expect("no context via "+via, via, strictPut("k", one), problem.ContextRequired, three)
		}
		expect("invalid JSON with a context", "n2", with(strictPut("k", `{`), readContext), problem.ValueRefused, three)
		expect("context", "n2", with(strictPut("k", one), readContext), "", one)
		expect("condition", "n3", with(strictPut("k", three), func(r *coordinator.WriteRequest) { r.IfMatch = "*" }), "", three)
		expect("delete", "n1", with(strictPut("k", ""), func(r *coordinator.WriteRequest) { r.Value = causal.Value{Deleted: true} }), "", "")
		ttl := time.Minute
		expect("creation after a delete", "n2", with(strictPut("k", one), func(r *coordinator.WriteRequest) { r.TTL = &ttl }), "", one)
		time.Sleep(2 * time.Minute)
		expect("creation after the expiry", "n3", strictPut("k", three), "", three)

		// A batch leaves both kinds of writes to the single path, or refuses them itself.
		results := h.Node("n1").Requests().WriteMany(h.Ctx, []coordinator.WriteRequest{strictPut("k", one), strictPut("other", `{`)}, coordinator.BatchOptions{})
		if !results[0].Alone || !isCode(results[1].Err, problem.ValueRefused) {
			t.Errorf("batch: got %+v, want one write alone and one refused", results)
		}
	})
}

// Merge rules refuse a put without a context over a value in any keyspace. The same engine without rules unites them.
func TestOnlySomeResolversNeedContext(t *testing.T) {
	for name, c := range map[string]struct {
		upload schema.Upload
		code   problem.Code
		want   string
	}{
		"rules":      {rulesUpload("count: sum", schema.CheckOff), problem.ContextRequired, `{"a":1}`},
		"json-merge": {schema.Upload{Builtin: "json-merge", Check: schema.CheckOff}, "", `{"a":1,"b":1}`},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, newOptions(4, 1), func(t *testing.T, h *Harness) {
				_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "ks", schema.KeyspaceChange{Ancestors: new(true)})
				assert.OK(t, err)
				h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "ks", c.upload))
				check := func(step string, err error) {
					t.Helper()
					if (c.code == "" && err != nil) || (c.code != "" && !isCode(err, c.code)) {
						t.Errorf("%s: got %v, want %q", step, err, c.code)
					}
				}
				for _, via := range h.IDs {
					single, line := "single-"+via, "line-"+via
					h.Write(via, strictPut(single, `{"a":1}`))
					_, err := h.TryWrite(via, strictPut(single, `{"b":1}`))
					check("a put via "+via, err)

					batch := []coordinator.WriteRequest{strictPut(line, `{"a":1}`), strictPut(line, `{"b":1}`)}
					var errs []error
					for i, r := range h.Node(via).Requests().WriteMany(h.Ctx, batch, coordinator.BatchOptions{}) {
						if r.Alone {
							_, r.Err = h.TryWrite(via, batch[i])
						}
						errs = append(errs, r.Err)
					}
					assert.OK(t, errs[0])
					check("a batch via "+via, errs[1])
					h.Expect("ks", single, c.want)
					h.Expect("ks", line, c.want)
				}
			})
		})
	}
}

// The coordinator's own copy must not decide: it may lack an acknowledged value, or a concurrent one.
func TestStrictKeyspaceHasOneCreator(t *testing.T) {
	simulateStrict(t, func(t *testing.T, h *Harness) {
		for round := range 8 {
			key := fmt.Sprint("race-", round)
			errs := make([]error, 3)
			var wg sync.WaitGroup
			for i, via := range []string{"n1", "n2", "n3"} {
				wg.Go(func() {
					_, errs[i] = h.Node(via).Requests().Write(h.Ctx, strictPut(key, fmt.Sprintf(`{"count":%d}`, i)))
				})
			}
			wg.Wait()
			refused := 0
			for _, err := range errs {
				if isCode(err, problem.ContextRequired) {
					refused++
				} else if err != nil {
					t.Fatal(err)
				}
			}
			if refused != 2 {
				t.Errorf("%s: %d of 3 concurrent creations were refused, want 2", key, refused)
			}
		}

		h.Cut([]string{"n1", "n2"}, []string{"n3"})
		time.Sleep(20 * time.Second)
		for i := range 8 {
			if _, err := h.Node("n1").Requests().Write(h.Ctx, strictPut(fmt.Sprint("missed-", i), `{"count":3}`)); err != nil {
				t.Fatal(err)
			}
		}
		h.Heal()
		for i := range 8 {
			_, err := h.Node("n3").Requests().Write(h.Ctx, strictPut(fmt.Sprint("missed-", i), `{"count":1}`))
			if !isCode(err, problem.ContextRequired) {
				t.Errorf("write %d via the node that missed the value: got %v, want context_required", i, err)
			}
		}
	})
}
