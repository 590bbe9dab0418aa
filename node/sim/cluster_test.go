package sim

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/plugins"
)

const (
	apples = `{"items":{"apple":2}}`
	pears  = `{"items":{"pear":1}}`
	both   = `{"items":{"apple":2,"pear":1}}`
)

// inBubble runs f with a cluster of n nodes on virtual time. Law checks run a single round, which
// shows that a resolver works but not that it is lawful.
func inBubble(t *testing.T, n int, seed uint64, f func(t *testing.T, ctx context.Context, c *Cluster), ks ...config.Keyspace) {
	t.Helper()
	inTunedBubble(t, n, seed, func(*config.Limits) {}, f, ks...)
}

// inTunedBubble is like inBubble, but lets tune change the limits.
func inTunedBubble(t *testing.T, n int, seed uint64, tune func(*config.Limits), f func(t *testing.T, ctx context.Context, c *Cluster), ks ...config.Keyspace) {
	t.Helper()
	runInBubble(t, n, seed, 1, tune, f, ks...)
}

// inLawBubble is like inTunedBubble, but runs full law checks.
func inLawBubble(t *testing.T, n int, seed uint64, tune func(*config.Limits), f func(t *testing.T, ctx context.Context, c *Cluster), ks ...config.Keyspace) {
	t.Helper()
	runInBubble(t, n, seed, 0, tune, f, ks...)
}

func runInBubble(t *testing.T, n int, seed uint64, lawRounds int, tune func(*config.Limits), f func(t *testing.T, ctx context.Context, c *Cluster), ks ...config.Keyspace) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		cfg := Config(n, 16, ks...)
		cfg.Limits.ResolverTimeout = time.Minute
		tune(&cfg.Limits)
		c := New(Options{
			Config: cfg, Seed: seed, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
			ModuleCache: filepath.Join(os.TempDir(), "dynamo-test-modules"), LawRounds: lawRounds, Builtins: plugins.Module,
		})
		h := harness(t, ctx, c)
		defer h.Close()
		h.StartAll()
		f(t, ctx, c)
	})
}

func keyspace(name string, p config.Policy) config.Keyspace {
	k := config.Keyspace{Name: name, N: 3, R: 2, W: 2, Conflict: p, Durability: config.DurabilitySync, MaxValueBytes: 1 << 20}
	if p == config.PolicyResolver {
		k.Resolver, _ = filepath.Abs("../../plugins/wasm/cart.wasm")
	}
	return k
}

// harness returns the harness for the tests of this package, which write JSON.
func harness(r Reporter, ctx context.Context, c *Cluster) *Harness {
	h := NewHarness(ctx, r, c)
	h.ContentType, h.ReadTimeout = "application/json", 10*time.Second
	return h
}

func put(t *testing.T, ctx context.Context, c *Cluster, id, ks, key, value, token string, o coordinator.Options) string {
	t.Helper()
	return harness(t, ctx, c).Put(Call{Via: id, Keyspace: ks, Key: key, Value: value, Token: token, Options: o})
}

func write(ctx context.Context, c *Cluster, id, ks, key, value, token string, o coordinator.Options) (coordinator.Response, error) {
	return harness(nil, ctx, c).TryPut(Call{Via: id, Keyspace: ks, Key: key, Value: value, Token: token, Options: o})
}

func get(t *testing.T, ctx context.Context, c *Cluster, id, ks, key string, o coordinator.Options) coordinator.Response {
	t.Helper()
	return harness(t, ctx, c).Get(Call{Via: id, Keyspace: ks, Key: key, Options: o})
}

// Both sides of a partition write the same cart. After the partition heals, every node returns the
// merged cart, and the next write replaces it.
func TestMergeAfterPartition(t *testing.T) {
	inBubble(t, 3, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		one := coordinator.Options{R: 1, W: 1}
		c.Cut([]string{"n1"}, []string{"n2", "n3"})
		put(t, ctx, c, "n1", "carts", "alice", apples, "", one)
		put(t, ctx, c, "n2", "carts", "alice", pears, "", coordinator.Options{})
		if a := get(t, ctx, c, "n1", "carts", "alice", one); string(a.Value.Bytes) != apples {
			t.Fatalf("n1 during the partition: got %q, want %q", a.Value.Bytes, apples)
		}
		if a := get(t, ctx, c, "n3", "carts", "alice", coordinator.Options{}); string(a.Value.Bytes) != pears {
			t.Fatalf("n3 during the partition: got %q, want %q", a.Value.Bytes, pears)
		}
		if _, err := write(ctx, c, "n1", "carts", "alice", apples, "", coordinator.Options{}); !isCode(err, problem.QuorumUnmet) {
			t.Fatalf("W=2 on the minority side: got %v, want quorum_unmet", err)
		}
		c.Heal()
		time.Sleep(5 * time.Second)
		token := ""
		for i, id := range []string{"n1", "n2", "n3"} {
			o := coordinator.Options{}
			if i == 0 {
				o.R = coordinator.QuorumAll
			}
			a := get(t, ctx, c, id, "carts", "alice", o)
			if a.Value == nil || string(a.Value.Bytes) != both || a.Merged == "" || a.Count < 2 {
				t.Fatalf("%s: got %+v, want the merged cart", id, a)
			}
			token = a.Token
			time.Sleep(time.Second)
		}
		put(t, ctx, c, "n3", "carts", "alice", apples, token, coordinator.Options{})
		for _, id := range []string{"n1", "n2", "n3"} {
			if a := get(t, ctx, c, id, "carts", "alice", coordinator.Options{}); a.Count != 1 || string(a.Value.Bytes) != apples {
				t.Fatalf("%s: got %+v, want only the write that replaced both siblings", id, a)
			}
		}
	}, keyspace("carts", config.PolicyResolver))
}

func isCode(err error, code problem.Code) bool {
	e, ok := err.(*problem.Error)
	return ok && e.Code == code
}

// All nodes lose power at the same time.
func TestAcknowledgedWritesSurviveClusterCrash(t *testing.T) {
	for _, percent := range []int{0, 50, 100} {
		t.Run(fmt.Sprintf("%d%% of unsynced data survives", percent), func(t *testing.T) {
			inBubble(t, 3, uint64(percent)+2, func(t *testing.T, ctx context.Context, c *Cluster) {
				ids := []string{"n1", "n2", "n3"}
				for i := range 30 {
					put(t, ctx, c, ids[i%3], "notes", fmt.Sprint("k", i), fmt.Sprint("v", i), "", coordinator.Options{})
				}
				for _, id := range ids {
					if err := c.Crash(ctx, id, percent); err != nil {
						t.Log("close after power loss:", err)
					}
				}
				assert.OK(t, c.StartAll(ctx))
				for i := range 30 {
					a := get(t, ctx, c, ids[(i+1)%3], "notes", fmt.Sprint("k", i), coordinator.Options{})
					if a.Value == nil || string(a.Value.Bytes) != fmt.Sprint("v", i) {
						t.Fatalf("k%d: got %+v, want v%d", i, a, i)
					}
				}
			}, keyspace("notes", config.PolicySiblings))
		})
	}
}

// Two blind writes through one node get two dots of the same actor. The second writer has not seen
// the first value, so its next write must not replace that value.
func TestWriteTokenDoesNotClaimUnseenSiblings(t *testing.T) {
	inBubble(t, 3, 7, func(t *testing.T, ctx context.Context, c *Cluster) {
		put(t, ctx, c, "n1", "notes", "k", "first", "", coordinator.Options{})
		token := put(t, ctx, c, "n1", "notes", "k", "second", "", coordinator.Options{})
		put(t, ctx, c, "n2", "notes", "k", "second, edited", token, coordinator.Options{})
		a := get(t, ctx, c, "n3", "notes", "k", coordinator.Options{})
		var got []string
		for _, s := range a.Siblings {
			got = append(got, string(s.Bytes))
		}
		slices.Sort(got)
		if fmt.Sprint(got) != "[first second, edited]" {
			t.Fatalf("got siblings %q, want the first value and the edited second one", got)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// A delete removes only the versions that its context covers.
func TestDeleteLeavesConcurrentWrite(t *testing.T) {
	inBubble(t, 3, 8, func(t *testing.T, ctx context.Context, c *Cluster) {
		token := put(t, ctx, c, "n1", "notes", "k", "old", "", coordinator.Options{})
		put(t, ctx, c, "n2", "notes", "k", "new", "", coordinator.Options{})
		put(t, ctx, c, "n3", "notes", "k", "", token, coordinator.Options{})
		if a := get(t, ctx, c, "n1", "notes", "k", coordinator.Options{}); a.Value == nil || string(a.Value.Bytes) != "new" {
			t.Fatalf("got %+v, want the concurrent write", a)
		}
		put(t, ctx, c, "n1", "notes", "k", "", "", coordinator.Options{})
		if a := get(t, ctx, c, "n2", "notes", "k", coordinator.Options{}); a.Found() || a.Token == "" {
			t.Fatalf("after a delete without a context: got %+v, want no value and a context", a)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// With all primaries of a key down, fallbacks serve writes and reads. They hand the value off when
// the primaries return.
func TestFallbacksAcceptWrites(t *testing.T) {
	inBubble(t, 6, 9, func(t *testing.T, ctx context.Context, c *Cluster) {
		loc, err := c.Node("n1").Requests().Locate("notes", []byte("k"))
		assert.OK(t, err)
		primaries, fallbacks := loc.PreferenceList[:3], loc.PreferenceList[3:]
		for _, id := range primaries {
			assert.OK(t, c.Stop(ctx, id))
		}
		put(t, ctx, c, fallbacks[0], "notes", "k", "v", "", coordinator.Options{})
		if a := get(t, ctx, c, fallbacks[1], "notes", "k", coordinator.Options{}); a.Value == nil || string(a.Value.Bytes) != "v" {
			t.Fatalf("read through fallbacks: got %+v, want v", a)
		}
		if _, err := write(ctx, c, fallbacks[0], "notes", "k", "w", "", coordinator.Options{PrimariesOnly: true}); !isCode(err, problem.QuorumUnmet) {
			t.Fatalf("sloppy=false with no primary: got %v, want quorum_unmet", err)
		}
		assert.OK(t, c.StartAll(ctx))
		time.Sleep(20 * time.Second)
		for _, id := range fallbacks {
			assert.OK(t, c.Stop(ctx, id))
		}
		if a := get(t, ctx, c, primaries[2], "notes", "k", coordinator.Options{R: 2}); !a.Found() {
			t.Fatalf("after hinted handoff: got %+v, want a value", a)
		}
	}, keyspace("notes", config.PolicySiblings))
}
