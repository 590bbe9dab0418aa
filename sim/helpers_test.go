package sim

// This file has the helpers that the tests of this package share. A test describes its cluster with
// newOptions, and runs its steps on the Harness that simulate passes to it:
//
//	o := newOptions(3, 1, keyspace("notes", config.PolicySiblings))
//	simulate(t, o, func(t *testing.T, h *Harness) {
//		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "v"})
//		h.Expect("notes", "k", "v")
//	})

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/testenv"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/plugins"
)

// fullLawCheck is the value of Options.LawRounds that selects the rounds of a real node.
const fullLawCheck = 0

// newOptions describes a cluster with 16 partitions. Its law checks run a single round, which shows
// that a resolver works, but not that it is lawful.
func newOptions(nodes int, seed uint64, keyspaces ...config.Keyspace) Options {
	cfg := Config(nodes, 16, keyspaces...)
	cfg.Limits.ResolverTimeout = time.Minute
	return Options{
		Config:      cfg,
		Seed:        seed,
		Logger:      slog.New(slog.DiscardHandler),
		Now:         time.Now,
		ModuleCache: testenv.ModuleCache(),
		Builtins:    plugins.Module,
		LawRounds:   1,
	}
}

// optionsWithSpares is like newOptions, but adds spare nodes that can join later, and applies fastGC.
func optionsWithSpares(members, spares int, seed uint64, keyspaces ...config.Keyspace) Options {
	o := newOptions(members+spares, seed, keyspaces...)
	fastGC(&o.Config.Limits)
	for _, n := range o.Config.Nodes[members:] {
		o.Spare = append(o.Spare, n.ID)
	}
	return o
}

// simulateUnstarted runs a test on virtual time, with a cluster whose nodes are all down. It stops the
// nodes when the test ends.
func simulateUnstarted(t *testing.T, o Options, test func(t *testing.T, h *Harness)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		h := harness(t, ctx, New(o))
		defer h.Close()
		test(t, h)
	})
}

// simulate is like simulateUnstarted, but first starts all nodes except the spares.
func simulate(t *testing.T, o Options, test func(t *testing.T, h *Harness)) {
	t.Helper()
	simulateUnstarted(t, o, func(t *testing.T, h *Harness) {
		h.StartAll()
		test(t, h)
	})
}

// simulateFilled is like simulate, but first waits until the new disks count toward R, which they do
// after their first anti-entropy pass.
func simulateFilled(t *testing.T, o Options, test func(t *testing.T, h *Harness)) {
	t.Helper()
	simulate(t, o, func(t *testing.T, h *Harness) {
		h.Wait(10 * time.Second)
		test(t, h)
	})
}

// harness returns the harness for the tests of this package, which write JSON.
func harness(r Reporter, ctx context.Context, c *Cluster) *Harness {
	h := NewHarness(ctx, r, c)
	h.ContentType, h.ReadTimeout = "application/json", 10*time.Second
	return h
}

func keyspace(name string, p config.Policy) config.Keyspace {
	k := config.Keyspace{Name: name, N: 3, R: 2, W: 2, Conflict: p, Durability: config.DurabilitySync, MaxValueBytes: 1 << 20}
	if p == config.PolicyResolver {
		k.Resolver, _ = filepath.Abs("../plugins/wasm/cart.wasm")
	}
	return k
}

// builtinKeyspace returns the keyspace "ks" with a built-in resolver.
func builtinKeyspace(name string, ancestors bool) config.Keyspace {
	ks := keyspace("ks", config.PolicyResolver)
	ks.Resolver, ks.Ancestors = "builtin:"+name, ancestors
	return ks
}

func writeAll() coordinator.Options { return coordinator.Options{W: coordinator.QuorumAll} }

func isCode(err error, code problem.Code) bool {
	e, ok := err.(*problem.Error)
	return ok && e.Code == code
}

// fastGC sets limits under which tombstones are collected after 30 seconds.
func fastGC(l *config.Limits) {
	l.ContextLifetime, l.MaxTimeout, l.RequestTimeout, l.SettleAfter = 20*time.Second, 5*time.Second, 2*time.Second, 30*time.Second
}

// within polls f every second, and fails the test with the given message after limit.
func within(t Reporter, limit time.Duration, message string, f func() bool) {
	t.Helper()
	for range int(limit / time.Second) {
		if f() {
			return
		}
		time.Sleep(time.Second)
	}
	t.Fatal(fmt.Sprintf("after %v: %s", limit, message))
}

// eventually polls f on virtual time until it returns nil, and fails the test after limit.
func eventually(t *testing.T, limit time.Duration, what string, f func() error) {
	t.Helper()
	start := time.Now()
	for {
		err := f()
		if err == nil {
			return
		}
		if time.Since(start) > limit {
			t.Fatalf("%s: timed out after %v: %v", what, limit, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
