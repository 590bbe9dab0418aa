package sim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/sim/oracle"
)

const addOne = `{"add":{"count":1}}`

// simulateBatches runs a test with a keyspace of each kind. "strict" and "exact" have the rule "count: sum".
func simulateBatches(t *testing.T, nodes int, test func(t *testing.T, h *Harness)) {
	newest := builtinKeyspace("lww", false)
	newest.Name = "newest"
	o := newOptions(nodes, 51, keyspace("lww", config.PolicyLWW), keyspace("siblings", config.PolicySiblings), newest)
	o.LawRounds = 16
	simulateFilled(t, o, func(t *testing.T, h *Harness) {
		for _, name := range []string{"strict", "exact"} {
			_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, name, schema.KeyspaceChange{Ancestors: new(true), Strict: new(name == "strict")})
			assert.OK(t, err)
			_, err = h.Node("n1").Resolvers().Upload(h.Ctx, name, rulesUpload("count: sum", schema.CheckStrict))
			assert.OK(t, err)
		}
		postBatch(t, h, "n1", "strict", "formats", lineOf("update", "formats", addOne))
		h.Wait(10 * time.Second)
		test(t, h)
	})
}

func lineOf(op, key, value string) schema.BatchLine {
	l := schema.BatchLine{Op: op, Key: &key}
	if value != "" {
		l.Value = new([]byte(value))
		l.ContentType = "application/json"
	}
	return l
}

// postBatch sends a batch once. name is its Idempotency-Key, or empty.
func postBatch(t *testing.T, h *Harness, via, keyspace, name string, lines ...schema.BatchLine) []schema.BatchResult {
	t.Helper()
	var body bytes.Buffer
	for _, l := range lines {
		assert.OK(t, json.NewEncoder(&body).Encode(l))
	}
	req, err := http.NewRequestWithContext(h.Ctx, http.MethodPost, "http://"+via+"/v1/kv/"+keyspace, &body)
	assert.OK(t, err)
	if name != "" {
		req.Header.Set("Idempotency-Key", name)
	}
	resp, err := h.RoundTrip(req)
	assert.OK(t, err)
	defer resp.Body.Close()
	results := make([]schema.BatchResult, len(lines))
	decoder := json.NewDecoder(resp.Body)
	for i := range results {
		assert.OK(t, decoder.Decode(&results[i]))
	}
	return results
}

// summaryOf returns the parts of a result that do not depend on the key's name or on the time.
func summaryOf(r schema.BatchResult) string {
	values := []string{string(*cmp.Or(r.Value, new([]byte)))}
	for _, s := range r.Siblings {
		values = append(values, string(s.Value))
	}
	slices.Sort(values)
	return fmt.Sprint(r.Status, " ", r.Code, " ", r.Inexact, " ", r.Replayed, " ", r.Expires.IsZero(), " ", values)
}

// A batch gives the results of its lines as single requests, and its repetition changes nothing.
func TestBatchEqualsSingleRequests(t *testing.T) {
	simulateBatches(t, 5, func(t *testing.T, h *Harness) {
		first := testenv.FirstSeed(t)
		for seed := first; seed < first+uint64(testenv.Size(2, 12)); seed++ {
			for _, ks := range []string{"strict", "exact", "lww", "siblings", "newest"} {
				together, singly := randomLines(t, h, ks, "a", seed), randomLines(t, h, ks, "b", seed)
				name := ""
				if seed%2 == 0 {
					name = fmt.Sprint("batch", seed)
				}
				got := postBatch(t, h, "n1", ks, name, together...)
				var history strings.Builder
				marks, earlierMarks := map[string]string{}, map[string][]string{}
				for i, l := range singly {
					if name != "" && l.Op != "get" {
						l.IdempotencyKey = fmt.Sprint(name, "/", i+1)
					}
					single := postBatch(t, h, "n1", ks, "", l)[0]
					// In the key's queue, a write also reports the mark that an earlier one has left on the value.
					marks[*l.Key] = cmp.Or(single.Inexact, marks[*l.Key])
					if l.Context != "" && got[i].Inexact == marks[*l.Key] {
						single.Inexact = got[i].Inexact
					}
					// A put that is stored without a merge is marked if its change may survive a delete. A merge can show that it does not.
					isOneMarked := l.Op == "put" && l.Context != "" && single.Inexact+got[i].Inexact == "concurrent-delete"
					if isOneMarked && postBatch(t, h, "n1", ks, "", lineOf("get", *l.Key, ""))[0].Status == http.StatusNotFound {
						single.Inexact = got[i].Inexact
					}
					// A value with two reasons for a mark shows one. Which one depends on whether its writes were merged one by one.
					if earlier := earlierMarks[*l.Key]; slices.Contains(earlier, single.Inexact) && slices.Contains(earlier, got[i].Inexact) {
						single.Inexact = got[i].Inexact
					} else if single.Inexact == "no-context" || single.Inexact == "concurrent-delete" {
						earlierMarks[*l.Key] = append(earlier, single.Inexact)
					}
					want := summaryOf(single)
					h.Wait(5 * time.Millisecond)
					fmt.Fprintf(&history, "%s %s %s context=%t: %s\n", *l.Key, l.Op, *cmp.Or(l.Value, new([]byte)), l.Context != "", want)
					if summaryOf(got[i]) != want {
						t.Fatalf("seed %d, %s: got %s (%s) for the last line of\n%s", seed, ks, summaryOf(got[i]), got[i].Detail, &history)
					}
				}
				if name == "" {
					continue
				}
				for i, r := range postBatch(t, h, "n2", ks, name, together...) {
					if got[i].Status == http.StatusNoContent && !r.Replayed {
						t.Fatalf("seed %d, %s: got %s for the repetition of line %d of\n%s", seed, ks, summaryOf(r), i, &history)
					}
				}
			}
		}
	})
}

// randomLines returns lines of all kinds on a few new keys, and then a get of each key.
func randomLines(t *testing.T, h *Harness, keyspace, prefix string, seed uint64) (lines []schema.BatchLine) {
	random := rand.New(rand.NewPCG(seed, 0))
	var gets []schema.BatchLine
	for i := range 6 {
		key := fmt.Sprint(prefix, seed, "-", i)
		gets = append(gets, lineOf("get", key, ""))
		if i%2 == 0 {
			postBatch(t, h, "n1", keyspace, "", lineOf("put", key, `{"count":1000}`))
		}
	}
	h.Wait(5 * time.Millisecond)
	for n := range 40 {
		get := gets[min(random.IntN(len(gets)), random.IntN(len(gets)))]
		put := lineOf("put", *get.Key, fmt.Sprintf(`{"count":%d}`, 100-n))
		update := lineOf("update", *get.Key, addOne)
		kinds := []schema.BatchLine{
			get, put, put, update, update, update, lineOf("delete", *get.Key, ""), lineOf("update", *get.Key, `{"add":{"count":"x"}}`),
		}
		l := kinds[random.IntN(len(kinds))]
		if (l.Op == "put" || l.Op == "delete") && random.IntN(3) == 0 {
			l.Context = postBatch(t, h, "n1", keyspace, "", get)[0].Context
		}
		if l.Value != nil && seed%4 < 2 && random.IntN(4) == 0 {
			l.Expires = time.Now().Add(24 * time.Hour).Format(time.RFC3339)
		}
		lines = append(lines, l)
	}
	return append(lines, gets...)
}

const batchRoundTrip = 80 * time.Millisecond

func moveApart(h *Harness) {
	h.Network.SetFaults(peer.Faults{MinDelay: batchRoundTrip / 2, MaxDelay: batchRoundTrip / 2})
	h.Wait(20 * time.Second) // until the nodes know their distances
}

func TestBatchSharesRoundTrips(t *testing.T) {
	const value = `{"count":1}`
	count, limit := testenv.Size(120, 1000), time.Duration(testenv.Size(20, 80))
	simulateBatches(t, 5, func(t *testing.T, h *Harness) {
		moveApart(h)
		for n, tc := range []struct {
			keyspace string
			ops      []string
			keys     int
			unkeyed  bool
		}{
			{"strict", []string{"put"}, count, false},
			{"strict", []string{"update"}, count, false},
			{"strict", []string{"delete"}, count, false},
			{"strict", []string{"update"}, count / 2, true},
			{"strict", []string{"delete"}, count, true},
			{"strict", []string{"put", "update", "update", "update", "delete"}, 1, false},
			{"strict", []string{"update"}, 1, false},
			{"lww", []string{"put"}, 1, false},
			{"siblings", []string{"put", "delete"}, 10, false},
		} {
			lines := make([]schema.BatchLine, count)
			for i := range lines {
				op := tc.ops[i/tc.keys%len(tc.ops)]
				lines[i] = lineOf(op, fmt.Sprint("k", i%tc.keys), map[string]string{"put": value, "update": addOne}[op])
			}
			name := fmt.Sprint("batch", n)
			if tc.unkeyed {
				name = ""
			}
			for _, via := range []string{"n1", "n2"} {
				start := time.Now()
				for i, r := range postBatch(t, h, via, tc.keyspace, name, lines...) {
					if r.Status != http.StatusNoContent || r.Inexact != "" || r.Replayed != (via == "n2" && !tc.unkeyed) {
						t.Fatalf("%+v via %s: line %d: got %s (%s)", tc, via, i, summaryOf(r), r.Detail)
					}
				}
				trips := time.Since(start) / batchRoundTrip
				t.Logf("%+v via %s: %d round trips", tc, via, trips)
				if trips > limit {
					t.Errorf("want at most %d", limit)
				}
			}
		}
	})
}

// Each get waits for the operation before it, so this batch cannot end within max_timeout.
func TestBatchRunsOutOfTime(t *testing.T) {
	simulateBatches(t, 3, func(t *testing.T, h *Harness) {
		moveApart(h)
		get := lineOf("get", "k", "")
		lines := slices.Repeat([]schema.BatchLine{lineOf("update", "k", addOne), lineOf("update", "k", addOne), get}, 300)
		stored, undecided, failed := 0, 0, 0
		for i, r := range postBatch(t, h, "n1", "strict", "", lines...) {
			switch {
			case r.Status == http.StatusNoContent:
				stored++
			case r.Status == http.StatusOK:
			case r.Code != "overloaded" || !strings.Contains(r.Detail, "max_timeout"):
				t.Fatalf("line %d: got %s (%s)", i, summaryOf(r), r.Detail)
			case r.MaybeStored != nil && *r.MaybeStored:
				undecided++
			default:
				failed++
			}
		}
		var total struct{ Count int }
		assert.OK(t, json.Unmarshal(*postBatch(t, h, "n2", "strict", "", get)[0].Value, &total))
		if failed == 0 || undecided > 2 || total.Count < stored || total.Count > stored+undecided {
			t.Errorf("the count is %d, after %d stored, %d undecided and %d failed lines", total.Count, stored, undecided, failed)
		}
	})
}

// The put is refused at first, because the key has a value. Its repetition comes after the delete.
func TestBatchMarksLineOutOfOrder(t *testing.T) {
	simulateBatches(t, 3, func(t *testing.T, h *Harness) {
		twice := lineOf("update", "other", addOne)
		twice.IdempotencyKey = "twice"
		lines := []schema.BatchLine{lineOf("update", "k", addOne), lineOf("put", "k", `{"count":9}`), lineOf("delete", "k", ""), twice, twice}
		for _, want := range []string{"[204 428 204 204 204]", "[204 204out-of-order 204 204 204]"} {
			var got []string
			for _, r := range postBatch(t, h, "n1", "strict", "batch", lines...) {
				got = append(got, fmt.Sprint(r.Status, r.Inexact))
			}
			if fmt.Sprint(got) != want {
				t.Errorf("got %v, want %s", got, want)
			}
		}
		metrics := oracle.Request{Method: http.MethodGet, Path: "/metrics"}.Send(h.Ctx, h.Cluster, "n1")
		if want := `dynamo_inexact_merges_total{reason="out-of-order"} 1` + "\n"; !strings.Contains(string(metrics.Body), want) {
			t.Errorf("the metrics lack %s", want)
		}
	})
}
