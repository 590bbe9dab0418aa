package sim

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
)

const chosenID = "0123456789abcdef0123456789abcdef"

// statefulSet is six machines that share a cluster file like that of the Helm chart.
type statefulSet struct {
	*Cluster
	t   *testing.T
	ctx context.Context
	// edits changes the file of single machines.
	edits map[string]func(*config.Cluster)
	// exited has the nodes that have asked for a restart.
	exited sync.Map
}

func withStatefulSet(t *testing.T, seed uint64, f func(s *statefulSet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := &statefulSet{t: t, ctx: ctx, edits: map[string]func(*config.Cluster){}}
		machines := Config(6, 16, keyspace("notes", config.PolicySiblings))
		fastGC(&machines.Limits)
		s.Cluster = New(Options{
			Config: machines, Seed: seed, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
			Fatal: func(id string, err error) { s.exited.Store(id, err) },
			Configure: func(id string) (string, *config.Cluster) {
				file := *machines
				file.Nodes, file.Template = machines.Nodes[:3], &config.Node{Zone: "a", Weight: 1, HTTP: "{id}:1", Peer: "{id}:2", Gossip: "{id}:3", Data: "/{id}"}
				file.ID, file.Bootstrap, file.AutoJoin, file.Secret, file.Seed = chosenID, true, true, "secret", "seed"
				if edit := s.edits[id]; edit != nil {
					edit(&file)
				}
				return id, &file
			},
		})
		defer func() { assert.OK(s.t, s.Close(ctx)) }()
		f(s)
	})
}

func (s *statefulSet) boot(ids ...string) {
	s.t.Helper()
	for _, id := range ids {
		assert.OK(s.t, s.Boot(s.ctx, id))
	}
}

func (s *statefulSet) halt(ids ...string) {
	s.t.Helper()
	for _, id := range ids {
		assert.OK(s.t, s.Stop(s.ctx, id))
	}
}

// expect waits until n1, n2, ... have the given statuses, and those that are up are ready.
func (s *statefulSet) expect(statuses ...string) {
	s.t.Helper()
	want := map[string]string{}
	for i, status := range statuses {
		id := fmt.Sprint("n", i+1)
		want[id] = status
		if status == "up" && s.Node(id) != nil {
			within(s.t, time.Minute, id+" is not ready", func() bool { return s.Node(id).Readiness() == nil })
		}
	}
	waitForStatuses(s.t, s.Cluster, want)
}

// staysOut checks that nodes are still refused for the given reason after a while.
func (s *statefulSet) staysOut(reason string, ids ...string) {
	s.t.Helper()
	time.Sleep(15 * time.Second)
	for _, id := range ids {
		if err := s.Node(id).Readiness(); err == nil || !strings.Contains(err.Error(), reason) {
			s.t.Fatalf("%s: got %v, want %q", id, err, reason)
		}
		if err, ok := s.exited.Load(id); ok {
			s.t.Fatalf("%s has exited: %v", id, err)
		}
	}
}

func TestAutoJoinOfSeveralNodes(t *testing.T) {
	for seed := range uint64(3) {
		withStatefulSet(t, seed, func(s *statefulSet) {
			s.boot("n4", "n3", "n2", "n1") // n4 is no founder
			s.expect("up", "up", "up", "up")
			if id := s.Node("n4").Cluster().Info().ID; id != chosenID {
				s.t.Errorf("cluster ID %s, want %s", id, chosenID)
			}
			writeKeys(s.t, s.ctx, s.Cluster, "n1", 0, 40)
			s.boot("n5", "n6")
			writeKeys(s.t, s.ctx, s.Cluster, "n2", 40, 60)
			s.expect("up", "up", "up", "up", "up", "up")
			verifyKeys(s.t, s.ctx, s.Cluster, "n6", 60)
		})
	}
}

func TestAutoJoinConditions(t *testing.T) {
	off := func(c *config.Cluster) { c.AutoJoin = false }
	for name, prepare := range map[string]func(s *statefulSet){
		"off on the new node": func(s *statefulSet) { s.edits["n4"] = off },
		"off on the members":  func(s *statefulSet) { s.edits["n1"], s.edits["n2"], s.edits["n3"] = off, off, off },
		"no secret":           func(s *statefulSet) { s.edits["n4"] = func(c *config.Cluster) { c.Secret = "" } },
		"other cluster_id":    func(s *statefulSet) { s.edits["n4"] = func(c *config.Cluster) { c.ID = strings.Repeat("f", 32) } },
		"a member is down":    nil,
	} {
		t.Run(name, func(t *testing.T) {
			withStatefulSet(t, 1, func(s *statefulSet) {
				if prepare != nil {
					prepare(s)
				}
				s.boot("n1", "n2", "n3")
				s.expect("up", "up", "up")
				if prepare == nil {
					s.halt("n3")
				}
				s.boot("n4")
				s.staysOut("this node ", "n4")
				s.expect("up", "up", "up")
			})
		})
	}
}

func TestDecommissionedNodeJoinsOnlyAfterRestart(t *testing.T) {
	withStatefulSet(t, 2, func(s *statefulSet) {
		s.boot("n1", "n2", "n3", "n4")
		s.expect("up", "up", "up", "up")
		writeKeys(s.t, s.ctx, s.Cluster, "n1", 0, 30)
		_, err := s.Node("n1").Membership().Leave(s.ctx, "n4", false)
		assert.OK(s.t, err)
		s.expect("up", "up", "up", "removed")
		s.staysOut("was removed", "n4")
		s.halt("n4")
		s.boot("n4")
		s.expect("up", "up", "up", "up")
		verifyKeys(s.t, s.ctx, s.Cluster, "n4", 30)
	})
}

// The volume of a lost node has values that were deleted, and collected, after its removal.
func TestAutoJoinResurrectsNothing(t *testing.T) {
	withStatefulSet(t, 3, func(s *statefulSet) {
		all := coordinator.Options{R: coordinator.QuorumAll, W: coordinator.QuorumAll}
		s.boot("n1", "n2", "n3", "n4")
		s.expect("up", "up", "up", "up")
		writeKeys(s.t, s.ctx, s.Cluster, "n1", 0, 40)
		s.halt("n4")
		_, err := s.Node("n1").Membership().Remove(s.ctx, "n4", false)
		assert.OK(s.t, err)
		s.expect("up", "up", "up", "removed")
		for i := 20; i < 40; i++ {
			key := fmt.Sprint("k", i)
			put(s.t, s.ctx, s.Cluster, "n1", "notes", key, "", get(s.t, s.ctx, s.Cluster, "n1", "notes", key, all).Token, all)
		}
		time.Sleep(3 * s.opts.Config.Limits.SettleAfter)

		s.boot("n4")
		within(s.t, time.Minute, "n4 has not set its database aside", func() bool { _, ok := s.exited.LoadAndDelete("n4"); return ok })
		s.halt("n4")
		s.boot("n4")
		s.expect("up", "up", "up", "up")
		verifyKeys(s.t, s.ctx, s.Cluster, "n4", 20)
		for i := 20; i < 40; i++ {
			if a := get(s.t, s.ctx, s.Cluster, "n4", "notes", fmt.Sprint("k", i), all); a.Value != nil || len(a.Siblings) > 0 {
				s.t.Errorf("k%d is back: %+v", i, a)
			}
		}
	})
}

func TestAutoJoinKeepsDataOfOtherDisks(t *testing.T) {
	withStatefulSet(t, 4, func(s *statefulSet) {
		s.boot("n1", "n2", "n3", "n4")
		s.expect("up", "up", "up", "up")
		writeKeys(s.t, s.ctx, s.Cluster, "n1", 0, 20)
		s.halt("n1", "n2", "n3", "n4")
		for _, id := range []string{"n1", "n2", "n3"} {
			s.Wipe(id)
		}
		s.boot("n1", "n2", "n3") // another cluster with the same chosen ID
		s.expect("up", "up", "up")
		writeKeys(s.t, s.ctx, s.Cluster, "n1", 0, 1)
		s.boot("n4")
		s.staysOut("another cluster", "n4")
	})
}

func TestBootstrapNeedsAllNodesEmpty(t *testing.T) {
	withStatefulSet(t, 5, func(s *statefulSet) {
		const waiting = "waiting for cluster " + chosenID
		s.boot("n1", "n2", "n4")
		s.staysOut(waiting, "n1", "n2", "n4")
		s.boot("n3")
		s.expect("up", "up", "up", "up")
		writeKeys(s.t, s.ctx, s.Cluster, "n1", 0, 20)

		// Only the seed name shows that there is another node.
		founders := []string{"n1", "n2", "n3"}
		s.halt(founders...)
		for _, id := range founders {
			s.Wipe(id)
		}
		s.Cut(founders, []string{"n4"})
		s.boot(founders...)
		s.staysOut(waiting, founders...)
		s.Heal()
		s.expect("up", "up", "up", "up")
	})
}
