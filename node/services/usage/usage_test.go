package usage

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
	"dynamo/tests/teststate"
)

// fixture is a Tracker with a fake store and clock.
type fixture struct {
	*Tracker
	t     *testing.T
	state *cluster.State
	now   time.Time
	size  store.KeyspaceBytes
	// counted lists the calls of StartCount.
	counted []string
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, state: teststate.Open(t, nil, time.Now)}
	f.Tracker = &Tracker{
		View:       f.state.View,
		Bytes:      func(uint64) store.KeyspaceBytes { return f.size },
		StartCount: func(ks cluster.Keyspace) { f.counted = append(f.counted, ks.Name) },
		Now:        func() time.Time { return f.now },
	}
	return f
}

func (f *fixture) create(name string, maxBytes int64) {
	f.t.Helper()
	ks := f.View().Keyspaces()[0].Options()
	ks.MaxBytes = maxBytes
	k := cluster.Keyspace{Name: name}
	k.SetOptions(ks)
	_, err := f.state.UpdateKeyspace(f.t.Context(), name, func(_ *cluster.View, current *cluster.Keyspace) error {
		*current = k
		return nil
	})
	assert.OK(f.t, err)
}

// of returns the usage of a keyspace, or the zero value if it is not reported.
func (f *fixture) of(name string) schema.KeyspaceUsage {
	for _, k := range f.Local() {
		if k.Name == name {
			return k
		}
	}
	return schema.KeyspaceUsage{}
}

func TestCounters(t *testing.T) {
	f := newFixture(t)
	f.create("team", 1000)
	f.size = store.KeyspaceBytes{Live: 70, History: 30}
	f.CountRequest("team", Request{Kind: Read, Duration: time.Second, SentBytes: 5})
	f.CountRequest("team", Request{Kind: Read, Duration: -time.Hour, Failure: problem.QuorumUnmet})
	f.CountRequest("team", Request{Kind: Write, ReceivedBytes: 7, Failure: problem.QuotaExceeded})
	f.CountRequest("team", Request{Kind: Batch, Failure: problem.Overloaded})
	f.CountRequest("team", Request{Kind: Batch, Lines: 9})
	f.CountMerge("team", time.Second/2)
	f.CountMergeFailure("team")
	f.CountRequest("default", Request{Kind: Write})
	want := schema.KeyspaceUsage{
		Name: "team", Generation: 1, Reads: 2, Writes: 1, Batches: 2, BatchLines: 9, Overloaded: 1, OverQuota: 1, OtherErrors: 1,
		RequestSeconds: 1, ReceivedBytes: 7, SentBytes: 5, MergeSeconds: 0.5, MergeFailures: 1, StoredBytes: 70, MaxBytes: 1000, HistoryBytes: 30,
	}
	if got := f.of("team"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOnlyExistingKeyspacesHaveCounters(t *testing.T) {
	f := newFixture(t)
	for i := range 10 {
		name := fmt.Sprint("team", i)
		f.CountRequest("unknown-"+name, Request{})
		f.CountMerge("unknown-"+name, time.Second)
		f.create(name, 0)
		f.CountRequest(name, Request{})
		assert.OK(t, f.state.DropKeyspace(t.Context(), name))
	}
	entries := 0
	for range f.keyspaces.Range {
		entries++
	}
	if entries > 1 {
		t.Errorf("the tracker has %d entries, want at most that of the last keyspace", entries)
	}
	f.create("team9", 0)
	if got := f.of("team9"); got.Generation != 2 || got.Reads != 0 {
		t.Errorf("got %+v, want a new generation without requests", got)
	}
	if got := f.of("team8"); got.Name != "" {
		t.Errorf("a dropped keyspace is reported: %+v", got)
	}
}

func TestEstimates(t *testing.T) {
	f := newFixture(t)
	f.create("limited", 1000)
	f.size = store.KeyspaceBytes{Live: 1, Estimated: true}
	if got := f.of("limited"); !got.Estimated || fmt.Sprint(f.counted) != "[limited]" {
		t.Errorf("got %+v and counts of %v, want an estimate and a count of the keyspace with a limit", got, f.counted)
	}
	f.size = store.KeyspaceBytes{Live: 2}
	if limited, other := f.of("limited"), f.of("default"); limited.StoredBytes != 2 || other.StoredBytes != 1 {
		t.Errorf("got %+v and %+v, want the count and the earlier estimate", limited, other)
	}
	f.now = f.now.Add(estimateLifetime)
	if got := f.of("default"); got.StoredBytes != 2 {
		t.Errorf("got %+v, want a new size", got)
	}
}

func TestMemberWithoutReport(t *testing.T) {
	for want, got := range map[string]schema.NodeUsage{
		"no answer":  decode("n2", nil, context.DeadlineExceeded),
		"unreadable": decode("n2", &wire.UsageReply{Report: []byte(`[{"name":"a"},1]`)}, nil),
	} {
		if !strings.Contains(got.Error, want) || got.Keyspaces == nil || len(got.Keyspaces) > 0 {
			t.Errorf("got %+v, want an empty list and the error %q", got, want)
		}
	}
}
