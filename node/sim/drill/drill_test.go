package drill

import (
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/plugins"
)

var (
	seeds = flag.Uint64("drill.seeds", 3, "number of seeds for each drill")
	first = flag.Uint64("drill.first", 1, "the first seed")

	runs    = flag.Uint64("drill.runs", 1, "number of seeds for each scenario")
	changes = flag.Int("drill.changes", defaultChanges, "number of changes in each scenario")
	clients = flag.Int("drill.clients", 0, "number of clients; 0 uses each scenario's default")
	trace   = flag.Bool("drill.trace", false, "print all requests and the nodes' logs")
)

func TestDrills(t *testing.T) { runAll(t, All(), *seeds) }

func TestScenarios(t *testing.T) { runAll(t, Scenarios(), *runs) }

func runAll(t *testing.T, drills []Drill, seeds uint64) {
	if testing.Short() {
		t.Skip("skipped in short mode: simulates many cluster runs")
	}
	logger := slog.New(slog.DiscardHandler)
	if *trace {
		logger = slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	for _, d := range drills {
		for seed := *first; seed < *first+seeds; seed++ {
			t.Run(fmt.Sprint(d.Name, "/", seed), func(t *testing.T) {
				defer func() {
					if r := recover(); r != nil && !(d.StaysOpen() && strings.Contains(fmt.Sprint(r), "blocked goroutines remain")) {
						panic(r)
					}
				}()
				synctest.Test(t, func(t *testing.T) {
					broken, err := d.Run(t.Context(), Options{
						Seed: seed, Logger: logger, Now: time.Now, Builtins: plugins.Module,
						ModuleCache: filepath.Join(os.TempDir(), "dynamo-test-modules"),
						Changes:     *changes, Clients: *clients, Summary: func(line string) { t.Log(line) },
					})
					if err != nil {
						t.Error(err)
					}
					for _, b := range broken {
						t.Error(b)
					}
				})
			})
		}
	}
}
