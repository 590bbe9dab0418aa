package sim

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// eachPolicy runs a test in a keyspace of each kind.
func eachPolicy(t *testing.T, test func(t *testing.T, ks config.Keyspace)) {
	for name, ks := range map[string]config.Keyspace{
		"siblings": keyspace("ks", config.PolicySiblings), "lww": keyspace("ks", config.PolicyLWW),
		"resolver": builtinKeyspace("cart", false), "exact": builtinKeyspace("cart", true),
	} {
		t.Run(name, func(t *testing.T) { test(t, ks) })
	}
}

func (u httpUser) apply(operation string, o client.CallOptions) client.Result {
	u.t.Helper()
	r, err := u.Apply(u.t.Context(), "ks", u.key, []byte(operation), o)
	assert.OK(u.t, err)
	return r
}

func (u httpUser) context() string {
	u.t.Helper()
	v, err := u.Get(u.t.Context(), "ks", u.key, client.CallOptions{})
	assert.OK(u.t, err)
	return v.Context
}

// userAt returns a client of the key "k" through one node.
func userAt(t *testing.T, h *Harness, id string) httpUser {
	u := httpUser{t: t, key: "k"}
	var err error
	u.Client, err = client.New(client.Options{Endpoints: []string{"http://" + id}, HTTP: &http.Client{Transport: h.Cluster}, FailFast: true})
	assert.OK(u.t, err)
	return u
}

const addTea = `{"add":{"tea":1}}`

func TestReplayedPutLeavesLaterWrites(t *testing.T) {
	eachPolicy(t, func(t *testing.T, ks config.Keyspace) {
		withHTTPUsers(t, ks, func(u httpUser) {
			o := client.CallOptions{IdempotencyKey: "first", TTL: time.Hour}
			first := u.put(cartOf(1), o)
			time.Sleep(time.Minute)
			u.put(cartOf(2), client.CallOptions{Context: first.Context})
			retry := u.put(cartOf(1), o)
			if first.Replayed || !retry.Replayed || retry.ETag != first.ETag || !retry.Expires.Equal(first.Expires) {
				t.Errorf("first attempt %+v, retry %+v", first, retry)
			}
			o.ReturnValue = true
			if r := u.put(cartOf(1), o); !r.Replayed || string(r.Value.Bytes) != cartOf(2) {
				t.Errorf("retry with return=value: %+v, %+v", r, r.Value)
			}
			if _, err := u.Put(u.t.Context(), "ks", u.key, []byte(cartOf(3)), o); !client.IsIdempotencyKeyReused(err) {
				t.Errorf("another body: %v", err)
			}
			if _, err := u.Delete(u.t.Context(), "ks", u.key, o); !client.IsIdempotencyKeyReused(err) {
				t.Errorf("a delete: %v", err)
			}
			u.want(cartOf(2), 0, nil)
		})
	})
}

func TestReplayedDeleteLeavesLaterWrites(t *testing.T) {
	eachPolicy(t, func(t *testing.T, ks config.Keyspace) {
		withHTTPUsers(t, ks, func(u httpUser) {
			for i := range 2 { // the key is absent at first
				for _, replayed := range []bool{false, true} {
					r, err := u.DeleteWithResult(u.t.Context(), "ks", u.key, client.CallOptions{IdempotencyKey: fmt.Sprint(i)})
					assert.OK(u.t, err)
					if r.Replayed != replayed {
						t.Errorf("delete %d: replayed is %t", i, r.Replayed)
					}
					if !replayed {
						u.put(cartOf(i+1), client.CallOptions{Context: u.want("", 0, nil).Context})
					}
					u.want(cartOf(i+1), 0, nil)
				}
			}
		})
	})
}

func TestOtherBodyWithSameContextAndKey(t *testing.T) {
	eachPolicy(t, func(t *testing.T, ks config.Keyspace) {
		withHTTPUsers(t, ks, func(u httpUser) {
			for _, ifMatch := range []string{"", "*"} {
				u.put(cartOf(1), client.CallOptions{Context: u.context()})
				o := client.CallOptions{Context: u.context(), IdempotencyKey: "k", IfMatch: ifMatch}
				u.put(cartOf(2), o)
				r, err := u.PutWithResult(u.t.Context(), "ks", u.key, []byte(cartOf(7)), o)
				if !client.IsIdempotencyKeyReused(err) || !strings.Contains(err.Error(), "first attempt is stored") {
					t.Errorf("If-Match %q: got %+v, %v", ifMatch, r, err)
				}
				u.want(cartOf(2), 0, nil)
			}
		})
	})
}

func TestReplayedConditionalWrites(t *testing.T) {
	eachPolicy(t, func(t *testing.T, ks config.Keyspace) {
		withHTTPUsers(t, ks, func(u httpUser) {
			create := client.CallOptions{IfNoneMatch: true, IdempotencyKey: "create"}
			first, retry := u.put(cartOf(1), create), u.put(cartOf(1), create)
			if !retry.Replayed || retry.ETag != first.ETag {
				t.Errorf("first attempt %+v, retry %+v", first, retry)
			}
			u.put(cartOf(2), client.CallOptions{IfMatch: retry.ETag})
			if r := u.put(cartOf(1), create); !r.Replayed || r.ETag != first.ETag {
				t.Errorf("retry after another write: %+v", r)
			}
			u.want(cartOf(2), 0, nil)

			request := client.Request{Method: "PUT", Path: client.Path("kv", "ks", u.key), Body: []byte(cartOf(3)), Header: http.Header{
				"If-Match": {u.want(cartOf(2), 0, nil).ETag}, "Idempotency-Key": {"change"},
			}}
			for range 2 {
				_, err := u.Do(u.t.Context(), request)
				assert.OK(u.t, err)
			}
			request.Header.Set("Idempotency-Key", "other")
			if resp, err := u.Do(u.t.Context(), request); !client.IsPreconditionFailed(err) || !strings.Contains(string(resp.Body), `"maybe_stored":false`) {
				t.Errorf("a new request with the old ETag: %v", err)
			}
		})
	})
}

func TestOperationsReturnTheirOwnValues(t *testing.T) {
	withHTTPUsers(t, builtinKeyspace("cart", true), func(u httpUser) {
		results := make([]client.Result, causal.MaxClients+20)
		options := func(i int) client.CallOptions {
			return client.CallOptions{IdempotencyKey: fmt.Sprint("random-", i), ReturnValue: true}
		}
		results[0] = u.apply(addTea, options(0))
		var wg sync.WaitGroup
		for i := 1; i < len(results); i++ {
			wg.Go(func() { results[i], _ = u.Apply(u.t.Context(), "ks", u.key, []byte(addTea), options(i)) })
		}
		wg.Wait()
		seen := map[string]bool{}
		for i, r := range results {
			if r.Value == nil || seen[string(r.Value.Bytes)] {
				u.t.Fatalf("operation %d: %+v", i, r.Value)
			}
			seen[string(r.Value.Bytes)] = true
		}
		retry := u.apply(addTea, options(0))
		if !retry.Replayed || string(retry.Value.Bytes) != cartOf(1) || retry.ETag != results[0].ETag {
			t.Errorf("retry: %+v, %+v", retry, retry.Value)
		}
		if _, err := u.Apply(u.t.Context(), "ks", u.key, []byte(`{"add":{"tea":2}}`), options(0)); !client.IsIdempotencyKeyReused(err) {
			t.Errorf("another body: %v", err)
		}
		u.put(cartOf(11), client.CallOptions{Context: retry.Context}) // a change from 1
		u.want(cartOf(len(results)+10), 0, nil)
	})
}

func TestReplayOfExpiredOperationHasNoValue(t *testing.T) {
	withHTTPUsers(t, builtinKeyspace("cart", true), func(u httpUser) {
		o := client.CallOptions{IdempotencyKey: "k", ReturnValue: true, TTL: time.Second}
		u.apply(addTea, o)
		for _, pause := range []time.Duration{2 * time.Second, time.Minute} { // before and after the sweep
			time.Sleep(pause)
			if r := u.apply(addTea, o); !r.Replayed || r.Value != nil {
				t.Errorf("after %v: %+v, %+v", pause, r, r.Value)
			}
			u.want("", 0, nil)
		}
	})
}

func TestRetryAfterVersionLogHasLostFirstAttempt(t *testing.T) {
	o := newOptions(3, 1, builtinKeyspace("cart", true))
	o.Config.Limits.HistoryBytes = 1
	simulate(t, o, func(t *testing.T, h *Harness) {
		u := userAt(t, h, "n1")
		o := client.CallOptions{Context: u.context(), IdempotencyKey: "put"}
		u.put(cartOf(1), o)
		for range 300 {
			u.apply(addTea, client.CallOptions{})
		}
		time.Sleep(10 * time.Second)
		if r := u.put(cartOf(1), o); !r.Replayed {
			t.Errorf("got %+v", r)
		}
		u.want(cartOf(301), 0, nil)
	})
}

func TestReplayMarkOnBatchLines(t *testing.T) {
	withHTTPUsers(t, builtinKeyspace("cart", true), func(u httpUser) {
		items := []client.BatchItem{
			{Op: client.BatchPut, Key: u.key, Value: []byte(cartOf(1)), Context: u.context()},
			{Op: client.BatchPut, Key: u.key + "put", Value: []byte(cartOf(1)), IdempotencyKey: "k"},
			{Op: client.BatchApply, Key: u.key + "apply", Value: []byte(addTea), IdempotencyKey: "k"},
			{Op: client.BatchDelete, Key: u.key + "delete", IdempotencyKey: "k"},
		}
		for _, replayed := range []bool{false, true} {
			results, err := u.Batch(u.t.Context(), "ks", items, client.BatchOptions{W: "all"})
			assert.OK(u.t, err)
			for i, r := range results {
				if r.Replayed != replayed {
					t.Errorf("line %d: replayed is %t", i, r.Replayed)
				}
			}
		}
		items[1].Value = []byte(cartOf(2))
		if results, _ := u.Batch(u.t.Context(), "ks", items, client.BatchOptions{}); !client.IsIdempotencyKeyReused(results[1].Err) {
			t.Errorf("another body: %v", results[1].Err)
		}
	})
}

func TestReceiptsFollowHints(t *testing.T) {
	simulate(t, newOptions(5, 1, keyspace("ks", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		at, err := h.Node("n1").Requests().Locate("ks", []byte("k"))
		assert.OK(t, err)
		primaries, fallbacks := at.PreferenceList[:3], at.PreferenceList[3:]
		h.Cut(primaries, fallbacks)
		time.Sleep(10 * time.Second)
		retry := func(id string, replayed bool) {
			t.Helper()
			r, err := userAt(t, h, id).PutWithResult(t.Context(), "ks", "k", []byte("old"), client.CallOptions{IdempotencyKey: "k"})
			if err != nil || r.Replayed != replayed {
				t.Fatalf("through %s: %+v, %v", id, r, err)
			}
		}
		retry(fallbacks[0], false)
		retry(fallbacks[1], true)
		h.Heal()
		time.Sleep(20 * time.Second)
		u := userAt(t, h, primaries[0])
		u.put("new", client.CallOptions{})
		retry(primaries[2], true)
		u.want("new", 0, nil)
	})
}

// A replay must not acknowledge a first attempt that has reached fewer than W replicas.
func TestReplayWaitsForW(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("ks", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		attempt := func(o coordinator.Options) (coordinator.Response, error) {
			ctx, cancel := context.WithTimeout(h.Ctx, 2*time.Second)
			defer cancel()
			return h.Node("n1").Requests().Write(ctx, coordinator.WriteRequest{
				Keyspace: "ks", Key: []byte("k"), IdempotencyKey: "k", Value: causal.Value{Bytes: []byte("v")}, Options: o,
			})
		}
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		for _, o := range []coordinator.Options{{}, {}, {W: 1, PrimariesOnly: true}} {
			if _, err := attempt(o); !isCode(err, problem.QuorumUnmet) {
				t.Fatalf("%+v without a quorum: %v", o, err)
			}
		}
		h.Heal()
		time.Sleep(10 * time.Second)
		if a, err := attempt(coordinator.Options{}); err != nil || !a.Replayed {
			t.Fatalf("got %+v, %v", a, err)
		}
		h.Crash("n1", 0)
		u := userAt(t, h, "n2")
		if r, err := u.PutWithResult(h.Ctx, "ks", "k", []byte("v"), client.CallOptions{IdempotencyKey: "k"}); !client.IsIdempotencyKeyReused(err) {
			t.Errorf("another content type, without the first node: %+v, %v", r, err)
		}
		u.want("v", 0, nil)
	})
}

func TestRecreatedKeyspaceHasNoReceipts(t *testing.T) {
	withHTTPUsers(t, keyspace("ks", config.PolicySiblings), func(u httpUser) {
		for _, value := range []string{"a", "b"} {
			u.wantBody("DELETE", "/v1/keyspaces/ks", "")
			u.wantBody("PUT", "/v1/keyspaces/ks", "{}")
			time.Sleep(5 * time.Second)
			u.put(value, client.CallOptions{IdempotencyKey: "k"})
			u.want(value, 0, nil)
		}
	})
}

func TestUpdateKeepsOwnDeadline(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	const hour = time.Hour
	eachPolicy(t, func(t *testing.T, ks config.Keyspace) {
		withHTTPUsers(t, ks, func(u httpUser) {
			update := func(takes time.Duration) {
				_, err := u.Update(u.t.Context(), "ks", u.key, func(client.Value) ([]byte, error) {
					time.Sleep(takes)
					return []byte(cartOf(2)), nil
				})
				assert.OK(u.t, err)
			}
			meta := client.Metadata{"by": "ann"}
			for _, tc := range []struct{ keyspace, own, want time.Duration }{
				{0, 0, 0},
				{0, hour, hour - 5*time.Second},
				{hour, 0, hour},
				{hour, hour, hour - 5*time.Second},
				{hour, 2 * hour, 2*hour - 5*time.Second},
				{hour, client.NoExpiry, 0},
				{0, 3 * time.Second, -1},
				{hour, 3 * time.Second, -1},
			} {
				u.wantBody("PUT", "/v1/keyspaces/ks", fmt.Sprintf(`{"ttl":%.0f}`, tc.keyspace.Seconds()))
				u.put(cartOf(1), client.CallOptions{Context: u.context(), TTL: tc.own, Meta: &meta})
				update(0)
				update(5 * time.Second)
				expiredAfterRead := tc.want < 0
				switch {
				case !expiredAfterRead:
					u.want(cartOf(2), tc.want, meta)
				case ks.Ancestors, ks.Conflict == config.PolicyLWW: // the function has run again, and has created the key
					u.want(cartOf(2), tc.keyspace, nil)
				default:
					u.want("", 0, nil)
				}
			}
			update(0)
			u.want(cartOf(2), hour, nil)
		})
	})
}

func TestUpdateKeepsDeadlineAcrossPartition(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("ks", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		time.Sleep(10 * time.Second)
		r, err := userAt(t, h, "n1").PutWithResult(h.Ctx, "ks", "k", []byte("a"), client.CallOptions{W: "1", TTL: time.Hour})
		u := userAt(t, h, "n2")
		assert.OK(u.t, err)
		_, err = u.Do(h.Ctx, client.Request{Method: "PUT", Path: "/v1/kv/ks/k", Body: []byte("b"), Header: http.Header{
			client.HeaderContext: {r.Context}, client.HeaderKeep: {fmt.Sprint("meta, ttl=", r.Expires.Unix())}, "X-Dynamo-Meta-By": {"ann"},
		}})
		assert.OK(u.t, err)
		u.want("b", time.Hour, client.Metadata{"by": "ann"})
	})
}

// The holder of a lease repeats its request after another client has acquired the lease.
func TestReplayedConditionShowsNoLaterValue(t *testing.T) {
	eachPolicy(t, func(t *testing.T, ks config.Keyspace) {
		withHTTPUsers(t, ks, func(u httpUser) {
			acquire := client.CallOptions{IfNoneMatch: true, IdempotencyKey: "a", TTL: 5 * time.Second, ReturnValue: true}
			first := u.put(cartOf(1), acquire)
			if r := u.put(cartOf(1), acquire); !r.Replayed || r.ETag != first.ETag || r.Value == nil {
				t.Errorf("retry while it holds the lease: %+v, want the value with %s", r, first.ETag)
			}
			time.Sleep(7 * time.Second)
			u.put(cartOf(2), client.CallOptions{IfNoneMatch: true})
			if r := u.put(cartOf(1), acquire); !r.Replayed || r.ETag != first.ETag || r.Value != nil {
				t.Errorf("retry after it has lost the lease: %+v, want no value and %s", r, first.ETag)
			}
		})
	})
}

func TestHeadersOfBatch(t *testing.T) {
	withHTTPUsers(t, builtinKeyspace("cart", true), func(u httpUser) {
		line := fmt.Sprintf(`{"op":"update","key":%q,"value_base64":%q}`+"\n", u.key, base64.StdEncoding.EncodeToString([]byte(addTea)))
		send := func(name, value string) error {
			_, err := u.Do(u.t.Context(), client.Request{Method: "POST", Path: client.Path("kv", "ks"), Body: []byte(line + line), Header: http.Header{name: {value}}})
			return err
		}
		for _, name := range []string{"If-Match", "If-None-Match", "X-Dynamo-Ttl", "X-Dynamo-Context", "X-Dynamo-Meta-Owner"} {
			if err := send(name, "*"); err == nil || !strings.Contains(err.Error(), "400") {
				t.Errorf("%s: got %v, want 400", name, err)
			}
		}
		for _, key := range []string{"first", "first", "second"} {
			assert.OK(u.t, send("Idempotency-Key", key))
		}
		if v, err := u.Get(u.t.Context(), "ks", u.key, client.CallOptions{}); err != nil || string(v.Bytes) != `{"items":{"tea":4}}` {
			t.Errorf("got %s, %v; want 4", v.Bytes, err)
		}
	})
}

// Receipts recognize the retries that the numbers in an object cannot.
func TestReceiptsExtendOperationKeys(t *testing.T) {
	simulate(t, newOptions(3, 1, builtinKeyspace("cart", true)), func(t *testing.T, h *Harness) {
		u := userAt(t, h, "n1")
		u.apply(addTea, client.CallOptions{IdempotencyKey: "inv/7"})
		u.apply(addTea, client.CallOptions{IdempotencyKey: "inv/007"})
		for n := range causal.MaxNumberRuns + 1 {
			u.apply(addTea, client.CallOptions{IdempotencyKey: fmt.Sprint("pay/", 10+2*n)})
		}
		u.apply(addTea, client.CallOptions{IdempotencyKey: "pay/1"})
		if !u.apply(addTea, client.CallOptions{IdempotencyKey: "inv/7"}).Replayed {
			t.Error("the retry is not a replay")
		}
		u.want(cartOf(causal.MaxNumberRuns+4), 0, nil)
	})
}
