package sim

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
)

const chosenID = "0123456789abcdef0123456789abcdef"

// statefulSet is six machines that share a cluster file like that of the Helm chart.
type statefulSet struct {
	*Harness
	// edits changes the file of single machines.
	edits map[string]func(*config.Cluster)
	// exited has the nodes that have asked for a restart.
	exited sync.Map
}

func withStatefulSet(t *testing.T, seed uint64, test func(s *statefulSet)) {
	t.Helper()
	s := &statefulSet{edits: map[string]func(*config.Cluster){}}
	o := newOptions(6, seed, keyspace("notes", config.PolicySiblings))
	fastGC(&o.Config.Limits)
	o.Fatal = func(id string, err error) { s.exited.Store(id, err) }
	o.Configure = func(id string) (string, *config.Cluster) {
		file := *o.Config
		file.Nodes = file.Nodes[:3]
		file.Template = &config.Node{Zone: "a", Weight: 1, HTTP: "{id}:1", Peer: "{id}:2", Gossip: "{id}:3", Data: "/{id}"}
		file.ID, file.Bootstrap, file.AutoJoin, file.Secret, file.Seed = chosenID, true, true, "the-secret-of-the-simulated-cluster", "seed"
		if edit := s.edits[id]; edit != nil {
			edit(&file)
		}
		return id, &file
	}
	simulateUnstarted(t, o, func(_ *testing.T, h *Harness) {
		s.Harness = h
		test(s)
	})
}

func (s *statefulSet) boot(ids ...string) {
	s.Helper()
	for _, id := range ids {
		s.Boot(id)
	}
}

// expect waits until n1, n2, ... have the given statuses, and those that are up are ready.
func (s *statefulSet) expect(statuses ...string) {
	s.Helper()
	want := map[string]string{}
	for i, status := range statuses {
		id := fmt.Sprint("n", i+1)
		want[id] = status
		if status == "up" && s.Node(id) != nil {
			within(s, time.Minute, id+" is not ready", func() bool { return s.Node(id).Readiness() == nil })
		}
	}
	waitForStatuses(s.Harness, want)
}

// staysOut checks that nodes are still refused for the given reason after a while.
func (s *statefulSet) staysOut(reason string, ids ...string) {
	s.Helper()
	time.Sleep(15 * time.Second)
	for _, id := range ids {
		if err := s.Node(id).Readiness(); err == nil || !strings.Contains(err.Error(), reason) {
			s.Fatalf("%s: got %v, want %q", id, err, reason)
		}
		if err, ok := s.exited.Load(id); ok {
			s.Fatalf("%s has exited: %v", id, err)
		}
	}
}

func TestAutoJoinOfSeveralNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	for seed := range uint64(3) {
		withStatefulSet(t, seed, func(s *statefulSet) {
			s.boot("n4", "n3", "n2", "n1") // n4 is no founder
			s.expect("up", "up", "up", "up")
			if id := s.Node("n4").Cluster().Info().ID; id != chosenID {
				s.Errorf("cluster ID %s, want %s", id, chosenID)
			}
			writeKeys(s.Harness, "n1", 0, 40)
			s.boot("n5", "n6")
			writeKeys(s.Harness, "n2", 40, 60)
			s.expect("up", "up", "up", "up", "up", "up")
			verifyKeys(s.Harness, "n6", 60)
		})
	}
}

func TestAutoJoinConditions(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	off := func(file *config.Cluster) { file.AutoJoin = false }
	for name, prepare := range map[string]func(s *statefulSet){
		"off on the new node": func(s *statefulSet) { s.edits["n4"] = off },
		"off on the members":  func(s *statefulSet) { s.edits["n1"], s.edits["n2"], s.edits["n3"] = off, off, off },
		"no secret":           func(s *statefulSet) { s.edits["n4"] = func(file *config.Cluster) { file.Secret = "" } },
		"other cluster_id":    func(s *statefulSet) { s.edits["n4"] = func(file *config.Cluster) { file.ID = strings.Repeat("f", 32) } },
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
					s.Stop("n3")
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
		writeKeys(s.Harness, "n1", 0, 30)
		_, err := s.Node("n1").Membership().Leave(s.Ctx, "n4", false)
		s.Must(err)
		s.expect("up", "up", "up", "removed")
		s.staysOut("was removed", "n4")
		s.Stop("n4")
		s.boot("n4")
		s.expect("up", "up", "up", "up")
		verifyKeys(s.Harness, "n4", 30)
	})
}

// The volume of a lost node has values that were deleted, and collected, after its removal.
func TestAutoJoinResurrectsNothing(t *testing.T) {
	withStatefulSet(t, 3, func(s *statefulSet) {
		all := coordinator.Options{R: coordinator.QuorumAll, W: coordinator.QuorumAll}
		s.boot("n1", "n2", "n3", "n4")
		s.expect("up", "up", "up", "up")
		writeKeys(s.Harness, "n1", 0, 40)
		s.Stop("n4")
		_, err := s.Node("n1").Membership().Remove(s.Ctx, "n4", false)
		s.Must(err)
		s.expect("up", "up", "up", "removed")
		for i := 20; i < 40; i++ {
			key := fmt.Sprint("k", i)
			s.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "", Token: s.Get(Call{Via: "n1", Keyspace: "notes", Key: key, Options: all}).Token, Options: all})
		}
		time.Sleep(3 * s.opts.Config.Limits.SettleAfter)

		s.boot("n4")
		within(s, time.Minute, "n4 has not set its database aside", func() bool { _, ok := s.exited.LoadAndDelete("n4"); return ok })
		s.Stop("n4")
		s.boot("n4")
		s.expect("up", "up", "up", "up")
		verifyKeys(s.Harness, "n4", 20)
		for i := 20; i < 40; i++ {
			if a := s.Get(Call{Via: "n4", Keyspace: "notes", Key: fmt.Sprint("k", i), Options: all}); a.Value != nil || len(a.Siblings) > 0 {
				s.Errorf("k%d is back: %+v", i, a)
			}
		}
	})
}

func TestAutoJoinKeepsDataOfOtherDisks(t *testing.T) {
	withStatefulSet(t, 4, func(s *statefulSet) {
		s.boot("n1", "n2", "n3", "n4")
		s.expect("up", "up", "up", "up")
		writeKeys(s.Harness, "n1", 0, 20)
		s.Stop("n1", "n2", "n3", "n4")
		for _, id := range []string{"n1", "n2", "n3"} {
			s.Wipe(id)
		}
		s.boot("n1", "n2", "n3") // another cluster with the same chosen ID
		s.expect("up", "up", "up")
		writeKeys(s.Harness, "n1", 0, 1)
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
		writeKeys(s.Harness, "n1", 0, 20)

		// Only the seed name shows that there is another node.
		founders := []string{"n1", "n2", "n3"}
		s.Stop(founders...)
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
