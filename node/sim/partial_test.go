package sim

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/wire"
	"dynamo/plugins"
)

// A replica is sent no past version that it has. One that lacks some, or runs release 0.3, gets the whole
// object before it counts toward W.
func TestPartialObjects(t *testing.T) {
	carts := keyspace("carts", config.PolicyResolver)
	carts.Ancestors = true
	synctest.Test(t, func(t *testing.T) {
		cfg := Config(3, 16, carts)
		cfg.Limits.ResolverTimeout = time.Minute
		h := harness(t, t.Context(), New(Options{
			Config: cfg, Seed: 1, Logger: slog.New(slog.DiscardHandler), Now: time.Now, Builtins: plugins.Module, Interceptable: true,
			ModuleCache: filepath.Join(os.TempDir(), "dynamo-test-modules"), LawRounds: 1, MaxFormat: map[string]int{},
		}))
		defer h.Close()
		h.StartAll()
		h.Wait(5 * time.Second) // until all members have announced their formats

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

		expect("just after a downgrade", func(m *wire.Apply) error {
			if m.Partial() {
				return &problem.Error{Code: problem.BadRequest}
			}
			return nil
		}, partial, "partial false, past 7")
		h.Stop("n3")
		h.opts.MaxFormat["n3"] = 3
		h.Start("n3")
		h.Wait(10 * time.Second)
		expect("without format 4", nil, "partial false, past 8")
	})
}
