package status

import (
	"strings"
	"testing"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/model/backlog"
	"dynamo/node/model/clock"
	"dynamo/node/storage/store"
	"dynamo/tests/teststate"
)

// fakeNode is the store, the repairer and the failure detector of a Reporter.
type fakeNode struct {
	Store
	Members
	Horizon
	view           *cluster.View
	stall          error
	repaired       bool
	lost           int
	blockers, down []string
	engines        []string
}

func (n *fakeNode) View() *cluster.View           { return n.view }
func (n *fakeNode) Stalled() error                { return n.stall }
func (n *fakeNode) Slow() error                   { return nil }
func (n *fakeNode) DiskHung(string) bool          { return false }
func (n *fakeNode) Warnings() []string            { return nil }
func (n *fakeNode) Repaired() bool                { return n.repaired }
func (n *fakeNode) CountLost(uint64) (int, error) { return n.lost, nil }

func (n *fakeNode) backlog() backlog.Backlog {
	return backlog.Backlog{{Kind: backlog.Objects, Cause: backlog.NewDisk, From: n.blockers}}
}

func (n *fakeNode) Responding(id string) bool {
	return !strings.Contains(strings.Join(append(n.down, n.blockers...), " "), id)
}

func (n *fakeNode) reporter(t *testing.T, r config.Replication) *Reporter {
	file := config.Builtin(t.TempDir())
	file.Replication = r
	n.view = teststate.Open(t, file, time.Now).View()
	return &Reporter{
		Self: "n1", Members: n, Store: n, Horizon: n, TLSWarnings: n.Warnings, Backlog: n.backlog, Clock: clock.New(time.Now),
		EngineWarnings: func(*cluster.View) []string { return n.engines },
	}
}

func TestWarnings(t *testing.T) {
	usual := config.Majority(3)
	for _, tc := range []struct {
		node        fakeNode
		replication config.Replication
		want        string
	}{
		{fakeNode{}, usual, ""},
		{fakeNode{stall: &store.StallError{Reason: "compaction"}}, usual, "the disk of node n1 does not keep up, other nodes take its writes: compaction"},
		{fakeNode{engines: []string{"an old engine"}}, usual, "an old engine"},
		{fakeNode{repaired: true}, usual, "node n1 has repaired damaged tables"},
		{fakeNode{lost: 2}, usual, "node n1 has 2 keys in keyspace default of which no intact copy is left"},
		{fakeNode{blockers: []string{"n3"}}, usual, "the new disk of node n1 has not been filled from n3"},
		{fakeNode{}, config.Majority(1), "keyspace default has one copy of each value"},
		{fakeNode{}, config.Replication{N: 3, R: 1, W: 3}, "keyspace default needs all 3 nodes"},
	} {
		got := tc.node.reporter(t, tc.replication).Warnings(tc.node.view)
		if len(got) != min(len(tc.want), 1) || !strings.HasPrefix(strings.Join(got, ""), tc.want) {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}

func TestClockWarnings(t *testing.T) {
	now := time.Unix(1e9, 0)
	for offset, want := range map[time.Duration]string{30 * time.Second: "", -5 * time.Minute: "5 minutes behind", 3 * time.Hour: "3 hours ahead"} {
		s := &Reporter{Self: "n1", Clock: clock.New(func() time.Time { return now })}
		s.Clock.RecordReading("n2", now, now)
		s.Clock.RecordReading("n3", now.Add(offset), now)
		s.Clock.Recompute("n1", []string{"n2", "n3"})
		if got := s.clockWarnings(); len(got) != min(len(want), 1) || (want != "" && !strings.Contains(got[0], "node n3 is "+want)) {
			t.Errorf("offset %v: got %q, want %q", offset, got, want)
		}
	}
}

func TestCheckQuorum(t *testing.T) {
	for _, down := range [][]string{nil, {"n3"}, {"n2", "n3"}} {
		node := fakeNode{down: down}
		if err := node.reporter(t, config.Majority(3)).CheckQuorum(); (err != nil) != (len(down) == 2) {
			t.Errorf("with %v down: got %v", down, err)
		}
	}
}
