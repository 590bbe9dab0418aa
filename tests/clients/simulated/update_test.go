// Package simulated tests the Go client against clusters on virtual time, whose networks can be cut.
package simulated

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/schema"
	"dynamo/plugins"
	"dynamo/sim"
)

// quotas is a cluster with the keyspace ks, in which the field left is a sum.
type quotas struct {
	*sim.Harness
	t *testing.T
}

func withQuotas(t *testing.T, nodes int, test func(q quotas)) {
	synctest.Test(t, func(t *testing.T) {
		file := sim.Config(nodes, 16)
		file.Limits.ResolverTimeout = time.Minute
		h := sim.NewHarness(t.Context(), t, sim.New(sim.Options{
			Config: file, Seed: 1, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
			Builtins: plugins.Module, LawRounds: 1, ModuleCache: testenv.ModuleCache(),
		}))
		t.Cleanup(h.Close)
		h.StartAll()
		h.Wait(5 * time.Second) // new nodes count as recovering until they have met
		q := quotas{h, t}
		_, err := q.via("n1").CreateKeyspace(t.Context(), "ks", schema.KeyspaceChange{Ancestors: new(true)})
		assert.OK(t, err)
		_, err = q.via("n1").UploadResolver(t.Context(), "ks", client.Upload{Rules: []byte("left: sum")})
		assert.OK(t, err)
		test(q)
	})
}

func (q quotas) via(node string) *client.Client {
	c, err := client.New(client.Options{Endpoints: []string{"http://" + node}, HTTP: &http.Client{Transport: q.Cluster}})
	assert.OK(q.t, err)
	return c
}

// take takes 1 from a quota that starts at 100. It calls afterRead between its first read and its write.
func (q quotas) take(node, key string, o client.UpdateOptions, afterRead func()) client.Result {
	q.t.Helper()
	r, err := q.via(node).UpdateWithOptions(q.t.Context(), "ks", key, func(v client.Value) ([]byte, error) {
		if afterRead != nil {
			afterRead()
			afterRead = nil
		}
		quota := map[string]int{"left": 100}
		if v.Found {
			assert.OK(q.t, json.Unmarshal(v.Bytes, &quota))
		}
		quota["left"]--
		return json.Marshal(quota)
	}, o)
	assert.OK(q.t, err)
	return r
}

func (q quotas) want(key, value string) {
	q.t.Helper()
	v, err := q.via("n1").Get(q.t.Context(), "ks", key, client.CallOptions{R: "all"})
	if err != nil || string(v.Bytes) != value {
		q.t.Errorf("%s: got %s, %v; want %s", key, v.Bytes, err, value)
	}
}

func TestFirstValuesDoNotAddUp(t *testing.T) {
	withQuotas(t, 3, func(q quotas) {
		q.take("n1", "deleted", client.UpdateOptions{}, nil)
		_, err := q.via("n1").Delete(q.t.Context(), "ks", "deleted", client.CallOptions{})
		assert.OK(q.t, err)
		q.take("n1", "expired", client.UpdateOptions{TTL: time.Second}, nil)
		q.Wait(2 * time.Second)
		for _, key := range []string{"new", "deleted", "expired"} {
			r := q.take("n1", key, client.UpdateOptions{}, func() { q.take("n2", key, client.UpdateOptions{}, nil) })
			if r.Inexact != "" {
				q.t.Errorf("%s has the mark %s", key, r.Inexact)
			}
			q.want(key, `{"left":98}`)
		}
	})
}

func TestFirstValuesDoNotAddUpWithALargeR(t *testing.T) {
	withQuotas(t, 4, func(q quotas) {
		q.take("n1", "first", client.UpdateOptions{}, nil) // activates the storage formats
		q.MustDo(q.via("n1").Do(q.t.Context(), client.Request{Method: "PUT", Path: "/v1/keyspaces/ks", Body: []byte(`{"r":3}`)}))
		q.Stop("n4")
		q.Wait(10 * time.Second)
		for _, r := range []string{"", "3", "all", "1"} {
			o := client.UpdateOptions{R: r}
			for _, key := range []string{"a" + r, "b" + r, "c" + r, "d" + r} {
				q.take("n1", key, o, func() { q.take("n2", key, o, nil) })
				q.want(key, `{"left":98}`)
			}
		}
	})
}

// A rival is first in each attempt, and deletes its value before the next read.
func TestLastAttemptKeepsItsCondition(t *testing.T) {
	withQuotas(t, 3, func(q quotas) {
		rival := q.via("n2")
		remove := func(key string) { q.MustDo(rival.Delete(q.Ctx, "ks", key, client.CallOptions{W: "all"})) }
		create := func(key string) {
			q.MustDo(rival.Create(q.Ctx, "ks", key, []byte(`{"left":7}`), client.CallOptions{W: "all"}))
		}
		for key, tc := range map[string]struct{ beforeRead, beforeWrite func(string) }{
			"missing": {remove, create},
			"gone":    {create, remove},
		} {
			transport := roundTripper(func(r *http.Request) (*http.Response, error) {
				if r.Method == http.MethodGet {
					tc.beforeRead(key)
				} else {
					tc.beforeWrite(key)
				}
				return q.RoundTrip(r)
			})
			r, err := q.clientOf(transport, "n1").Update(q.Ctx, "ks", key, func(client.Value) ([]byte, error) {
				return []byte(`{"left":100}`), nil
			})
			if err == nil || client.MaybeStored(err) || !strings.Contains(err.Error(), "call it again") {
				t.Errorf("%s: got %+v, %v", key, r, err)
			}
		}
		q.want("missing", `{"left":7}`)
		q.want("gone", "")
	})
}

// Each write of the replacement follows an operation. With W=1, its condition gets no vote.
func TestReplacementOfABusyKey(t *testing.T) {
	withQuotas(t, 3, func(q quotas) {
		for _, w := range []string{"quorum", "1"} {
			q.take("n1", w, client.UpdateOptions{W: "all"}, nil)
			transport := roundTripper(func(r *http.Request) (*http.Response, error) {
				if r.Method == http.MethodPut {
					q.MustDo(q.via("n2").Apply(q.Ctx, "ks", w, []byte(`{"add":{"left":3}}`), client.CallOptions{W: "all"}))
				}
				return q.RoundTrip(r)
			})
			q.MustDo(q.clientOf(transport, "n1").Put(q.Ctx, "ks", w, []byte(`{"left":0}`), client.CallOptions{Replace: true, W: w}))
			q.want(w, `{"left":0}`)
		}
	})
}

func TestFirstValueWithoutAVoteIsMarked(t *testing.T) {
	withQuotas(t, 3, func(q quotas) {
		if r := q.take("n1", "k", client.UpdateOptions{W: "1"}, nil); r.Inexact != "condition" {
			q.t.Errorf("got the mark %q", r.Inexact)
		}
	})
}

// n1 and n2 are two of five nodes, so they are a majority of the primaries of only some keys.
func TestFirstValueNeedsNoMajority(t *testing.T) {
	withQuotas(t, 5, func(q quotas) {
		marked := 0
		for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
			// No node has noticed the partition when the write arrives.
			minority := q.take("n1", key, client.UpdateOptions{}, func() { q.Cut([]string{"n1", "n2"}, []string{"n3", "n4", "n5"}) })
			majority := q.take("n3", key, client.UpdateOptions{}, nil)
			if (minority.Inexact == "") == (majority.Inexact == "") {
				q.t.Errorf("%s: one side must have a mark, got %q and %q", key, minority.Inexact, majority.Inexact)
			}
			if minority.Inexact == "partial" {
				marked++
			}
			q.Heal()
			q.Wait(20 * time.Second)
		}
		if marked == 0 {
			q.t.Error("the smaller side had a majority for every key")
		}
	})
}

// The value has no attributes. The node that gets the write cannot reach it, and so must be told that.
func TestUpdateNeedsNoReplicaOfItsValue(t *testing.T) {
	withQuotas(t, 5, func(q quotas) {
		q.take("n1", "k", client.UpdateOptions{}, nil)
		at, err := q.Node("n1").Requests().Locate("ks", []byte("k"))
		assert.OK(t, err)
		nodes := at.PreferenceList
		q.take(nodes[3], "k", client.UpdateOptions{}, func() {
			q.Cut(nodes[:3], nodes[3:])
			q.Wait(10 * time.Second)
		})
		q.Heal()
		q.Wait(20 * time.Second)
		q.want("k", `{"left":98}`)
	})
}

func TestReplacementsInAPartitionDoNotAddUp(t *testing.T) {
	withQuotas(t, 3, func(q quotas) {
		replace := func(node, value, w string) {
			_, err := q.via(node).Put(q.t.Context(), "ks", "k", []byte(value), client.CallOptions{Replace: true, R: w, W: w})
			assert.OK(q.t, err)
		}
		replace("n1", `{"left":500}`, "all")
		q.Cut([]string{"n1"}, []string{"n2", "n3"})
		q.Wait(10 * time.Second)
		replace("n1", `{"left":0}`, "1")
		replace("n2", `{"left":0}`, "")
		q.Heal()
		q.Wait(20 * time.Second)
		q.want("k", `{"left":0}`)
	})
}
