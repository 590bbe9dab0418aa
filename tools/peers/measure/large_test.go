package measure

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLargeLoadsOnceForAllRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &memoryStore{}
		b := runModes(t, m, "large,large-cached -rounds 3 -large-keys 7500")
		if len(b.failures) > 0 || m.starts != 1 || m.batches != 8 || len(m.values) != 7500 {
			t.Fatalf("%d starts, %d batches and %d keys, want 1, 8 and 7500; failures: %v", m.starts, m.batches, len(m.values), b.failures)
		}
		for key, value := range m.values {
			if !json.Valid(value) {
				t.Fatalf("%s is not JSON: %q", key, value)
			}
		}
		tables := markdown([]report{{Settings: b.settings, Results: b.results}})
		for _, want := range []string{
			"One load, then medians of 3 × 8 s (2 s for only reads), with 16 clients and JSON values of 200 bytes, and 400MiB for each dynamo node",
			"| batch load, 7,500 keys | 375,000/s |", // four clients send two batches of 10 ms each
			"| half reads, 7,500 keys | 1,600/s |",
			"| only reads, 7,500 keys | 1,600/s |",
			"| only reads, 7,500 keys, less memory for dynamo | 1,600/s |",
		} {
			if !strings.Contains(tables, want) {
				t.Errorf("%q is missing from\n%s", want, tables)
			}
		}
	})
}

func TestLargeRatesIncludeBackgroundWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The load takes 10 ms, and leaves the servers busy for 2 s more.
		b := runModes(t, &memoryStore{busyUntil: time.Now().Add(2010 * time.Millisecond)}, "large")
		if got := b.results[0].Medians[batchKeysPerSecond]; math.Round(got) != 995 {
			t.Errorf("%v keys a second, want 2,000 in 2.01 s", got)
		}
	})
}

func TestLargeSettingsOfStores(t *testing.T) {
	for args, wantMemory := range map[string]string{"": "400MiB", "-memory 2GiB": "2GiB"} {
		o, err := parse(strings.Fields(args), io.Discard)
		if err != nil || !slices.Equal(o.modes, []string{"mixed", "large"}) || o.LargeKeys != 1_000_000 {
			t.Fatalf("parse(%q) = %+v, %v; want the modes mixed and large, with a million keys", args, o, err)
		}
		b, nodes, members := bench{settings: o.settings}, &dynamoStore{}, &etcdStore{}
		b.configureLarge(nodes, largeMode, "dynamo", 1)
		b.configureLarge(members, largeMode, "etcd", 1)
		if nodes.memory != wantMemory || members.retention != 3*time.Minute {
			t.Errorf("%q: memory %s and retention %s, want %s and 3m", args, nodes.memory, members.retention, wantMemory)
		}
	}
}

// stalledConn rejects batches until a given time.
type stalledConn struct {
	conn
	until time.Time
}

func (c stalledConn) putAll(context.Context, []entry) error {
	if time.Now().Before(c.until) {
		return errors.New("write stall")
	}
	return nil
}

func TestFillOutlastsAWriteStall(t *testing.T) {
	for stall, wantError := range map[time.Duration]bool{10 * time.Second: false, time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			clients := clientsOf(stalledConn{until: time.Now().Add(stall)})
			failed, err := fillInBatches(t.Context(), clients, batchKeys, newDataset(batchKeys, 1).entry, io.Discard)
			if failed == 0 || (err != nil) != wantError {
				t.Errorf("stall of %s: %d failed attempts, error %v", stall, failed, err)
			}
		})
	}
}

func TestProfilerSavesOnlyProfiles(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.RequestURI != "/debug/pprof/profile?seconds=20" {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, "samples")
	}))
	defer server.Close()
	p := profiler{dir: filepath.Join(t.TempDir(), "profiles"), store: "new", address: server.Listener.Addr().String()}
	if err := p.save(t.Context(), "reads", 20*time.Second); err != nil {
		t.Fatal(err)
	}
	if err := p.save(t.Context(), "reads", time.Second); err == nil {
		t.Error("save succeeded after status 404")
	}
	if got := readFile(t, filepath.Join(p.dir, "new-reads.pprof")); got != "samples" {
		t.Errorf("profile = %q, want the first response", got)
	}
}
