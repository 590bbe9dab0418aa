package keyspaces

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/tests/teststate"
)

// noTransfers is a Catalog that does not wait for a change of N.
type noTransfers struct{ *cluster.State }

func (c noTransfers) ResizeKeyspace(ctx context.Context, name string, edit func(*cluster.View, *cluster.Keyspace) error) (*cluster.View, error) {
	return c.UpdateKeyspace(ctx, name, edit)
}

// When N changes, a default R or W follows it. An explicit one is kept, and must be changed too if
// it exceeds the new N.
func TestQuorumsFollowN(t *testing.T) {
	file := &config.Cluster{Name: "demo", Partitions: 16, Replication: config.Replication{N: 1, R: 1, W: 1}, Limits: config.DefaultLimits()}
	for i := range 5 {
		file.Nodes = append(file.Nodes, config.Node{ID: fmt.Sprint("n", i), Zone: "a", Weight: 1})
	}
	num := func(n int) *int { return &n }
	for _, c := range []struct {
		first, then schema.KeyspaceChange
		want        string
	}{
		{schema.KeyspaceChange{}, schema.KeyspaceChange{N: num(3)}, "3 2 2"},
		{schema.KeyspaceChange{N: num(3)}, schema.KeyspaceChange{N: num(1)}, "1 1 1"},
		{schema.KeyspaceChange{N: num(3)}, schema.KeyspaceChange{N: num(5), R: num(1), W: num(5)}, "5 1 5"},
		{schema.KeyspaceChange{N: num(3), W: num(3)}, schema.KeyspaceChange{N: num(5)}, "5 3 3"},
		{schema.KeyspaceChange{N: num(5), R: num(1), W: num(5)}, schema.KeyspaceChange{N: num(3), W: num(3)}, "3 1 3"},
		{schema.KeyspaceChange{N: num(5), R: num(1), W: num(5)}, schema.KeyspaceChange{N: num(3)}, "bad_request: w of keyspace notes was set to 5, more than n=3: set w as well"},
		{schema.KeyspaceChange{N: num(3)}, schema.KeyspaceChange{N: num(6)}, "conflict: n=6 needs 6 nodes, and the cluster has 5"},
		{schema.KeyspaceChange{N: num(3)}, schema.KeyspaceChange{N: num(0)}, "bad_request: n: 0 replicas are too few"},
		{schema.KeyspaceChange{N: num(3)}, schema.KeyspaceChange{N: num(2), W: num(3)}, "bad_request: w: 3 is out of the range 1 to n = 2"},
	} {
		s := teststate.Open(t, file, time.Now)
		k := New(noTransfers{s}, file)
		if _, created, err := k.PutKeyspace(t.Context(), "notes", c.first); err != nil || !created {
			t.Fatal(err)
		}
		info, _, err := k.PutKeyspace(t.Context(), "notes", c.then)
		got := fmt.Sprint(info.N, info.R, info.W)
		if e, ok := errors.AsType[*problem.Error](err); ok {
			got = fmt.Sprint(e.Code, ": ", e.Detail)
		} else if err != nil || !info.Moving {
			t.Errorf("unexpected result: %+v, %v", info, err)
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s, want %s", got, c.want)
		}
	}
}

// The first node keeps the file with which it was started alone. It must give a keyspace the same N as the nodes
// that have joined since.
func TestUnstatedNFollowsMembers(t *testing.T) {
	for _, c := range []struct {
		replication string
		members     int
		want        string
	}{
		{"", 1, "1 1 1"},
		{"", 2, "2 2 2"},
		{"", 5, "3 2 2"},
		{"replication: {w: 1}", 3, "3 2 1"},
		{"replication: {n: 1}", 3, "1 1 1"},
	} {
		alone := parseFile(t, 1, c.replication)
		s := teststate.Open(t, parseFile(t, c.members, c.replication), time.Now)
		info, _, err := New(noTransfers{s}, alone).PutKeyspace(t.Context(), "notes", schema.KeyspaceChange{})
		if got := fmt.Sprint(info.N, info.R, info.W); err != nil || got != c.want {
			t.Errorf("%q with %d members: got %s, %v; want %s", c.replication, c.members, got, err, c.want)
		}
	}
}

// After a change through the API, the status must advise undoing it only if the file has said otherwise.
func TestDefaultsAreNoSettings(t *testing.T) {
	for _, c := range []struct {
		settings, keyspace string
		warns              bool
	}{
		{"", config.DefaultKeyspace, false},
		{"replication: {n: 2, r: 2, w: 2}", config.DefaultKeyspace, false},
		{"keyspaces: [{name: carts}]", "carts", false},
		{"keyspaces: [{name: carts, r: 2}]", "carts", true},
		{"keyspaces: [{name: default, w: 2}]", config.DefaultKeyspace, true},
	} {
		file, one := parseFile(t, 2, c.settings), 1
		s := teststate.Open(t, file, time.Now)
		if _, _, err := New(noTransfers{s}, file).PutKeyspace(t.Context(), c.keyspace, schema.KeyspaceChange{R: &one, W: &one}); err != nil {
			t.Fatal(err)
		}
		s.WarnDifferences(file) // as after a restart
		if got := s.IgnoredSettings(); (len(got) > 0) != c.warns {
			t.Errorf("%q: got the warnings %q", c.settings, got)
		}
	}
}

func parseFile(t *testing.T, nodes int, settings string) *config.Cluster {
	t.Helper()
	text := []byte("cluster: demo\npartitions: 16\n" + settings + "\nnodes:\n")
	for i := range nodes {
		text = fmt.Appendf(text, "  - {id: n%d, http: 127.0.0.1:710%[1]d, peer: 127.0.0.1:720%[1]d, gossip: 127.0.0.1:730%[1]d, data: /n%[1]d}\n", i+1)
	}
	file, err := config.Parse(text, config.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return file
}
