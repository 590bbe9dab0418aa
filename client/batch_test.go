package client

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

func TestBatchResults(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"status":204,"context":"a"}
			{"status":404,"code":"not_found","context":"b"}
			{"status":409,"code":"stale_context"}`)
	})
	items := []BatchItem{{Op: BatchPut}, {Op: BatchGet}, {Op: BatchPut}, {Op: BatchPut}}
	r, err := c.Batch(t.Context(), "ks", items[:3], BatchOptions{})
	if outcome(err) != "maybe stored" || r[0].Value.Context != "a" || r[1].Value.Context != "b" || outcome(r[2].Err) != "stale" {
		t.Errorf("got %+v, %v", r, err)
	}
	if r, err = c.Batch(t.Context(), "ks", items, BatchOptions{}); err == nil || !MaybeStored(r[3].Err) {
		t.Errorf("truncated response: %+v, %v", r, err)
	}
}

// The first attempt is undecided. Only the refusal of a vote also holds for that one.
func TestBatchConditions(t *testing.T) {
	items := []BatchItem{
		{Op: BatchPut, Key: "a", IfMatch: `"1"`, Context: "AgAA"},
		{Op: BatchPut, Key: "b", IfMatch: ETagNoValue},
		{Op: BatchDelete, Key: "c", IfNoneMatch: true},
		{Op: BatchApply, Key: "d", Value: []byte{}, IfExists: true},
	}
	want := []string{`"idempotency_key":"job/1","if_match":"\"1\""}`, `2","if_none_match":"*"}`, `3","if_none_match":"*"}`, `4","if_gone":"refuse"}`}
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a part of it fails the comparison
		if got := strings.Fields(string(body)); !slices.EqualFunc(got, want, strings.HasSuffix) {
			t.Errorf("got the lines %s, want them to end with %s", got, want)
		}
		if !r.URL.Query().Has("require_receipts") {
			fmt.Fprint(w, strings.Repeat(`{"status":503,"code":"quorum_unmet","maybe_stored":true}`, len(items)))
			return
		}
		fmt.Fprint(w, strings.Repeat(`{"status":412,"code":"precondition_failed","maybe_stored":false}`, 3), `{"status":412,"code":"precondition_failed"}`)
	})
	results, _ := c.Batch(t.Context(), "ks", items, BatchOptions{IdempotencyKey: "job"}) // each result has its error
	for i, r := range results {
		if IsPreconditionFailed(r.Err) == items[i].IfExists || MaybeStored(r.Err) != items[i].IfExists {
			t.Errorf("item %d: got %+v", i, r.Err)
		}
	}
}

func TestBatchRetries(t *testing.T) {
	put := []BatchItem{{Op: BatchPut, Key: "k"}}
	for _, tc := range []struct {
		items       []BatchItem
		options     BatchOptions
		steps, want string
	}{
		{[]BatchItem{{Op: BatchGet}}, BatchOptions{}, "disconnect disconnect conflict", "failed"},
		{put, BatchOptions{NoRetry: true}, "disconnect", "maybe stored"},
		{put, BatchOptions{}, "not_ready not_ready not_ready conflict", "failed"},
		{put, BatchOptions{}, "disconnect not_ready proxy conflict", "maybe stored"},
		{append(put, put...), BatchOptions{}, "disconnect", "maybe stored"},
		{append(put, put...), BatchOptions{}, "not_ready not_ready disconnect", "maybe stored"},
	} {
		synctest.Test(t, func(t *testing.T) {
			steps := strings.Fields(tc.steps)
			c, s := newScript(t, 2, steps...)
			_, err := c.Batch(t.Context(), "ks", tc.items, tc.options)
			if outcome(err) != tc.want || len(s.keys) != len(steps) || len(slices.Compact(s.keys)) != 1 {
				t.Errorf("%+v: got %v with the keys %q", tc, err, s.keys)
			}
		})
	}
}

// batchRecorder accepts all batches, and describes each by its header and the idempotency keys of its lines.
type batchRecorder struct{ requests []string }

func (b *batchRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	w := newNodeRecorder()
	keys := []string{cmp.Or(r.Header[strings.ToLower(HeaderIdempotencyKey)]...)}
	for decoder := json.NewDecoder(r.Body); decoder.More(); {
		var line struct {
			Key string `json:"idempotency_key"`
		}
		if err := decoder.Decode(&line); err != nil {
			return nil, err
		}
		keys = append(keys, line.Key)
		fmt.Fprintln(w, `{"status":204}`)
	}
	b.requests = append(b.requests, strings.Join(keys, ","))
	return w.Result(), nil
}

func recordBatches(t *testing.T, o BatchOptions, batches ...[]BatchItem) []string {
	t.Helper()
	var recorder batchRecorder
	c, err := New(Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{Transport: &recorder}})
	assert.OK(t, err)
	for _, items := range batches {
		assert.OK(t, errorOf(c.Batch(t.Context(), "ks", items, o)))
	}
	return recorder.requests
}

func TestBatchIdempotencyKeys(t *testing.T) {
	items := []BatchItem{{Op: BatchPut}, {Op: BatchGet}, {Op: BatchApply}, {Op: BatchDelete, IdempotencyKey: "own"}}
	exact := []BatchItem{{Op: BatchPut, Context: "AgAA"}, {Op: BatchPut}}
	for _, tc := range []struct {
		options BatchOptions
		batches [][]BatchItem
		// want has A, B, C for the random names in the order of their appearance.
		want string
	}{
		{BatchOptions{}, [][]BatchItem{items, items}, "A,,,B/1,own C,,,B/2,own"},
		{BatchOptions{}, [][]BatchItem{exact}, ",,A/2"},
		{BatchOptions{}, [][]BatchItem{{{Op: BatchGet}}}, ","},
		{BatchOptions{NoRetry: true}, [][]BatchItem{items}, ",,,,own"},
		{BatchOptions{IdempotencyKey: "k"}, [][]BatchItem{items, exact}, "k,k/1,,k/3,own ,,k/2"},
	} {
		names := map[string]string{}
		got := strings.Join(recordBatches(t, tc.options, tc.batches...), " ")
		got = regexp.MustCompile(`[A-Z2-7]{16,}`).ReplaceAllStringFunc(got, func(name string) string {
			names[name] = cmp.Or(names[name], string(rune('A'+len(names))))
			return names[name]
		})
		if got != tc.want {
			t.Errorf("%+v: got %s, want %s", tc.options, got, tc.want)
		}
	}
}

func TestBatchPartsAreWithinTheLimits(t *testing.T) {
	for _, tc := range []struct{ lineBytes, want []int }{
		{slices.Repeat([]int{1}, 2*maxPartItems+1), []int{maxPartItems, 2 * maxPartItems, 2*maxPartItems + 1}},
		{[]int{maxPartBytes - 1, 1, 1, maxPartBytes + 1, 1}, []int{2, 3, 4, 5}},
	} {
		b := batch{items: make([]BatchItem, len(tc.lineBytes)), offsets: []int{0}}
		for i, n := range tc.lineBytes {
			b.offsets = append(b.offsets, b.offsets[i]+n)
		}
		var ends []int
		for b.sent < len(b.items) {
			b.sent = b.endOfPart()
			ends = append(ends, b.sent)
		}
		if !slices.Equal(ends, tc.want) {
			t.Errorf("the parts end at %v, want %v", ends, tc.want)
		}
	}
}

func TestBatchRejectsInvalidKey(t *testing.T) {
	c := serve(t, func(http.ResponseWriter, *http.Request) { t.Error("the batch was sent") })
	for _, key := range []string{strings.Repeat("k", maxBatchKeyBytes+1), "a\nb", "é"} {
		r, err := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchPut}}, BatchOptions{IdempotencyKey: key})
		if outcome(err) != "failed" || outcome(r[0].Err) != "failed" {
			t.Errorf("%q: got %v", key, err)
		}
	}
}

func TestBatchRejectsMetadataThatIsNotUTF8(t *testing.T) {
	c := serve(t, func(http.ResponseWriter, *http.Request) { t.Error("the batch was sent") })
	items := []BatchItem{{Op: BatchPut, Key: "k", Meta: Metadata{"name": "Zo\xeb"}}}
	if _, err := c.Batch(t.Context(), "ks", items, BatchOptions{}); outcome(err) != "failed" {
		t.Errorf("got %v", err)
	}
}

func TestBatchOutcomeWithoutResults(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}\n{}\n") })
	r, err := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchPut}, {Op: BatchGet}}, BatchOptions{})
	if outcome(err) != "maybe stored" || outcome(r[0].Err) != "maybe stored" || outcome(r[1].Err) != "failed" {
		t.Errorf("got %+v, %v", r, err)
	}
	if _, err := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchGet}}, BatchOptions{}); outcome(err) != "failed" {
		t.Errorf("only reads: got %v", err)
	}
}

// limitedNode answers two gets of each batch with their keys, and the others with 413. It always refuses
// the key "huge" with 413, and the key "busy" with 503 until it has done so busy times.
type limitedNode struct {
	busy int
	// requests has the keys of each request, followed by "!" if it requires receipts.
	requests []string
}

func (n *limitedNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w := newNodeRecorder()
	var keys []string
	room := 2
	for decoder := json.NewDecoder(r.Body); decoder.More(); {
		var line struct{ Op, Key string }
		if err := decoder.Decode(&line); err != nil {
			return nil, err
		}
		if line.Op != "" {
			keys = append(keys, line.Key)
		}
		switch {
		case line.Op == "":
			fmt.Fprintln(w, `{"status":400,"code":"bad_key"}`)
		case line.Key == "busy" && n.busy > 0:
			n.busy--
			fmt.Fprintln(w, `{"status":503,"code":"overloaded"}`)
		case line.Key == "huge", line.Op == "get" && room == 0:
			fmt.Fprintln(w, `{"status":413,"code":"too_large"}`)
		default:
			if line.Op == "get" {
				room--
			}
			fmt.Fprintf(w, "{\"status\":200,\"context\":%q}\n", line.Key)
		}
	}
	if r.URL.Query().Has("require_receipts") {
		keys = append(keys, "!")
	}
	n.requests = append(n.requests, strings.Join(keys, ","))
	return w.Result(), nil
}

func TestBatchRepeatsRefusedGets(t *testing.T) {
	for _, tc := range []struct {
		// items has the keys of gets, and those of puts after a "+".
		items            string
		noRetry          bool
		requests, failed string
		waits            bool
	}{
		{items: "a b c d e", requests: "a,b,c,d,e c,d,e e"},
		{items: "a b c d e", noRetry: true, requests: "a,b,c,d,e c,d,e e"},
		{items: "+c a b c", requests: "c,a,b,c c"},
		{items: "a b c +c d", requests: "a,b,c,c,d d", failed: "c"},
		{items: "a huge", requests: "a,huge huge", failed: "huge"},
		{items: "a +huge", requests: "a,huge", failed: "huge"},
		{items: "a busy", requests: "a,busy busy busy", waits: true},
		{items: "+a busy", requests: "a,busy busy busy", waits: true},
		{items: "+busy a b c", requests: "busy,a,b,c busy busy c", waits: true},
		{items: "busy a b c", noRetry: true, requests: "busy,a,b,c c", failed: "busy"},
	} {
		synctest.Test(t, func(t *testing.T) {
			node := &limitedNode{busy: 2}
			c, err := New(Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{Transport: node}})
			assert.OK(t, err)
			var items []BatchItem
			for word := range strings.FieldsSeq(tc.items) {
				key, isPut := strings.CutPrefix(word, "+")
				item := BatchItem{Op: BatchGet, Key: key}
				if isPut {
					item.Op = BatchPut
				}
				items = append(items, item)
			}
			start := time.Now()
			results, _ := c.Batch(t.Context(), "ks", items, BatchOptions{NoRetry: tc.noRetry})
			var failed []string
			for i, r := range results {
				if r.Err != nil || r.Value.Context != items[i].Key {
					failed = append(failed, items[i].Key)
				}
			}
			requests := strings.Join(node.requests, " ")
			waited := time.Since(start) > 0
			if requests != tc.requests || strings.Join(failed, " ") != tc.failed || waited != tc.waits {
				t.Errorf("%+v: sent %q, failed %q, waited %t", tc, requests, failed, waited)
			}
		})
	}
}

func TestBatchStopsRepeatingGets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &limitedNode{busy: math.MaxInt}
		c, err := New(Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{Transport: node}})
		assert.OK(t, err)
		results, _ := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchGet, Key: "busy"}}, BatchOptions{})
		if !isUnavailable(results[0].Err) || len(node.requests) < 2 {
			t.Errorf("got %v after %d requests", results[0].Err, len(node.requests))
		}
	})
}

func TestBatchItemErrorHasRequestID(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(headerRequestID, "r1")
		fmt.Fprint(w, `{"status":409,"code":"stale_context"}`)
	})
	results, _ := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchPut}}, BatchOptions{})
	if e, ok := errors.AsType[*Error](results[0].Err); !ok || e.RequestID != "r1" {
		t.Errorf("got %#v, want the request ID r1", results[0].Err)
	}
}
