package sim

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/plugins"
)

// fileWarnings collects the log lines about the cluster file.
type fileWarnings struct {
	mu    sync.Mutex
	lines []string
}

func (w *fileWarnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := string(line); strings.Contains(s, "level=WARN") && strings.Contains(s, "cluster file") {
		w.lines = append(w.lines, s)
	}
	return len(line), nil
}

// expect checks that there was one warning for each text since the last call, and no other.
func (w *fileWarnings) expect(t *testing.T, texts ...string) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	all := strings.Join(w.lines, "")
	if len(w.lines) != len(texts) || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(all, s) }) {
		t.Errorf("want warnings %q, got:\n%s", texts, all)
	}
	w.lines = nil
}

func TestIgnoredSettingsAreReported(t *testing.T) {
	module := filepath.Join(t.TempDir(), "merge.wasm")
	install := func(name string) {
		b, _ := plugins.Module(name)
		assert.OK(t, os.WriteFile(module, b, 0o600))
	}
	install("max")
	o := newOptions(1, 0)
	cfg := o.Config
	cfg.Keyspaces = []config.Keyspace{cfg.NewKeyspace("carts"), cfg.NewKeyspace("scores")}
	cfg.Keyspaces[1].Conflict, cfg.Keyspaces[1].Resolver = config.PolicyResolver, module
	log := &fileWarnings{}
	o.Logger = slog.New(slog.NewTextHandler(log, nil))
	simulate(t, o, func(t *testing.T, h *Harness) {
		h.Stop("n1")
		h.Start("n1")
		assert.OK(t, h.Node("n1").Reload(cfg))
		log.expect(t)

		h.Stop("n1")
		install("min")
		cfg.Keyspaces[0] = config.Keyspace{
			Name: "carts", N: 3, R: 2, W: 2, Conflict: config.PolicyResolver, Resolver: "builtin:cart",
			Durability: config.DurabilityBuffered, MaxValueBytes: 99, Ancestors: true, KeepStaleWrites: true,
		}
		h.Start("n1")
		ignored := []string{
			"keyspace carts: n is 1, not 3; r is 1, not 2", "builtin:cart", "dynamo keyspace apply scores -f FILE",
		}
		log.expect(t, ignored...)

		cfg.Limits.MaxSiblings++
		cfg.Partitions *= 2
		cfg.TLS = config.TLSInDir("certs")
		assert.OK(t, h.Node("n1").Reload(cfg))
		log.expect(t, append(ignored, "setting=limits", "setting=partitions", "setting=tls")...)

		status := func() *fileWarnings { return &fileWarnings{lines: h.Node("n1").Cluster().Info().Warnings} }
		status().expect(t, append(ignored, "limits needs a restart", "partitions is fixed", "tls needs a restart")...)
		_, err := h.Node("n1").Resolvers().Upload(h.Ctx, "scores", schema.Upload{Builtin: "min", Check: schema.CheckOff})
		assert.OK(t, err)
		assert.OK(t, h.Node("n1").DropKeyspace(h.Ctx, "carts"))
		status().expect(t, "limits", "partitions", "tls")
	})
}

func TestAddedKeyspaceDiffersUntilItHasItsOptions(t *testing.T) {
	o := newOptions(1, 0)
	simulate(t, o, func(t *testing.T, h *Harness) {
		file := *o.Config
		file.Keyspaces = []config.Keyspace{file.NewKeyspace("added")}
		file.Keyspaces[0].Conflict = config.PolicyLWW
		assert.OK(t, h.Node("n1").Reload(&file))
		const advice = `; run "dynamo keyspace apply added -f FILE"`
		status := func() *fileWarnings { return &fileWarnings{lines: h.Node("n1").Cluster().Info().Warnings} }
		status().expect(t, "was never created"+advice)

		_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "added", schema.KeyspaceChange{})
		assert.OK(t, err)
		status().expect(t, "conflict is siblings, not lww"+advice)

		_, _, err = h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "added", schema.KeyspaceChange{Conflict: new("lww")})
		assert.OK(t, err)
		status().expect(t)
	})
}

// A warning about the default policy would advise switching the resolver off.
func TestUploadedResolverDiffersOnlyFromExplicitPolicy(t *testing.T) {
	o := newOptions(1, 0)
	cfg := o.Config
	cfg.Keyspaces = []config.Keyspace{cfg.NewKeyspace("implicit"), cfg.NewKeyspace("explicit")}
	cfg.Keyspaces[1].ExcludesResolver = true
	log := &fileWarnings{}
	o.Logger = slog.New(slog.NewTextHandler(log, nil))
	simulate(t, o, func(t *testing.T, h *Harness) {
		for _, k := range cfg.Keyspaces {
			h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, k.Name, schema.Upload{Builtin: "max", Check: schema.CheckOff}))
		}
		assert.OK(t, h.Node("n1").Reload(cfg))
		log.expect(t, "explicit: conflict is resolver, not siblings")
	})
}

func TestWarningIfQuorumNeedsEveryNode(t *testing.T) {
	all := keyspace("all", config.PolicySiblings)
	all.W = 3
	for nodes, want := range map[int]int{3: 1, 4: 0} { // a fourth node serves as a fallback
		simulate(t, newOptions(nodes, 1, all, keyspace("majority", config.PolicySiblings)), func(t *testing.T, h *Harness) {
			got := h.Node("n1").Cluster().Info().Warnings
			if len(got) != want || (want > 0 && !strings.Contains(got[0], "keyspace update all --r 2 --w 2")) {
				t.Errorf("%d nodes: got warnings %q, want %d", nodes, got, want)
			}
		})
	}
}
