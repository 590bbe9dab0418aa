package sim

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// simulateCarts runs a test on a cluster whose keyspace carts has exact merges.
func simulateCarts(t *testing.T, nodes int, test func(t *testing.T, h *Harness)) {
	t.Helper()
	carts := keyspace("carts", config.PolicyResolver)
	carts.Ancestors = true
	o := newOptions(nodes, 1, carts)
	o.Interceptable = true
	simulate(t, o, func(t *testing.T, h *Harness) {
		h.Wait(5 * time.Second) // until all members have announced their formats
		test(t, h)
	})
}

// A replica is sent no past version that it has. One that lacks some, or runs release 0.3, gets the whole
// object before it counts toward W.
func TestPartialObjects(t *testing.T) {
	simulateCarts(t, 3, func(t *testing.T, h *Harness) {
		q, writes := Call{Via: "n1", Keyspace: "carts", Key: "k"}, 0
		// write returns the messages to n3. fault may answer them in its place.
		write := func(w coordinator.Quorum, fault func(*wire.Apply) error) (sent []string) {
			var mu sync.Mutex
			h.Intercept(func(_ context.Context, r Request) (wire.Message, error) {
				m, ok := r.Message.(*wire.Apply)
				if !ok || r.To != "n3" {
					return r.Send()
				}
				o, err := causal.DecodeObject(m.Object)
				mu.Lock()
				sent = append(sent, fmt.Sprintf("partial %v, past %d", m.Partial(), len(o.Past)))
				mu.Unlock()
				if err == nil && fault != nil {
					err = fault(m)
				}
				if err != nil {
					return nil, err
				}
				return r.Send()
			})
			defer h.Intercept(nil)
			writes++
			q.Value, q.W = fmt.Sprintf(`{"items":{"milk":%d}}`, writes), w
			q.Token = h.Put(q)
			if w != coordinator.QuorumAll {
				synctest.Wait()
			}
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(sent)
		}
		expect := func(when string, fault func(*wire.Apply) error, want ...string) {
			t.Helper()
			if got := write(coordinator.QuorumAll, fault); !slices.Equal(got, want) {
				t.Errorf("%s: n3 was sent %q, want %q", when, got, want)
			}
			e, err := h.Node("n1").Requests().Explain(h.Ctx, "carts", []byte("k"))
			h.Must(err)
			for _, r := range e.Replicas {
				if len(r.Past) != writes-1 || !reflect.DeepEqual(r.Past, e.Replicas[0].Past) {
					t.Errorf("%s: %s has the past %+v after %d writes", when, r.Node, r.Past, writes)
				}
			}
		}
		const partial = "partial true, past 0"
		expect("first write", nil, "partial false, past 0")
		expect("second write", nil, partial)
		expect("third write", nil, partial)

		write(coordinator.QuorumMajority, func(*wire.Apply) error { return &problem.Error{Code: problem.Overloaded} })
		expect("after a missed write", nil, partial, "partial false, past 4")
		expect("soon after a refusal", nil, "partial false, past 5")
		h.Wait(5 * time.Second)
		expect("long after a refusal", nil, partial)
	})
}

// Batches and conditional writes send partial objects too, also through a node that has no replica of the key.
func TestPartialObjectsOfOtherWrites(t *testing.T) {
	for name, tt := range map[string]struct {
		via         int // a position in the preference list
		conditional bool
	}{"batch": {0, false}, "batch via a fallback": {3, false}, "conditional": {0, true}} {
		t.Run(name, func(t *testing.T) {
			simulateCarts(t, 4, func(t *testing.T, h *Harness) {
				at, err := h.Node("n1").Requests().Locate("carts", []byte("k"))
				h.Must(err)
				via, watched := at.PreferenceList[tt.via], at.PreferenceList[2]
				q := Call{Via: via, Keyspace: "carts", Key: "k", Value: `{"items":{}}`}
				q.W = coordinator.QuorumAll
				h.Put(q)

				var mu sync.Mutex
				var sent []string
				refuse := false
				h.Intercept(func(_ context.Context, r Request) (wire.Message, error) {
					object, partial := replicated(r.Message)
					if object == nil || r.To != watched {
						return r.Send()
					}
					o, err := causal.DecodeObject(object)
					mu.Lock()
					sent = append(sent, fmt.Sprintf("partial %v, past %d", partial, len(o.Past)))
					if refuse && partial {
						err = &problem.Error{Code: problem.PastMissing, Retryable: true}
					}
					mu.Unlock()
					if err != nil {
						return nil, err
					}
					return r.Send()
				})
				defer h.Intercept(nil)
				for i, want := range [][]string{{"partial true, past 0"}, {"partial true, past 0"}, {"partial true, past 0", "partial false, past 3"}} {
					mu.Lock()
					sent, refuse = nil, len(want) > 1
					mu.Unlock()
					read := h.Get(q)
					q.Value = fmt.Sprintf(`{"items":{"milk":%d}}`, i+1)
					req := coordinator.WriteRequest{Keyspace: "carts", Key: []byte("k"), Token: read.Token, Options: q.Options}
					req.Value.Bytes = []byte(q.Value)
					if tt.conditional {
						req.IfMatch = read.ETag
						h.Write(via, req)
					} else {
						h.WriteBatch(via, []coordinator.WriteRequest{req})
					}
					mu.Lock()
					if !slices.Equal(sent, want) {
						t.Errorf("write %d: %s was sent %q, want %q", i+1, watched, sent, want)
					}
					mu.Unlock()
				}
				h.Expect("carts", "k", q.Value)
			})
		})
	}
}

// replicated returns the first object of a write between nodes, or nil for another message.
func replicated(m wire.Message) (object []byte, partial bool) {
	switch m := m.(type) {
	case *wire.Apply:
		return m.Object, m.Partial()
	case *wire.ObjectsPut:
		if len(m.Entries) > 0 {
			return m.Entries[0].Object, len(m.Whole) > 0
		}
	}
	return nil, false
}
