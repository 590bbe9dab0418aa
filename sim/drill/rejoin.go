package drill

import (
	"fmt"
	"slices"
	"strings"

	"dynamo/node/schema"
	"dynamo/node/storage/store"
	"dynamo/sim"
	"dynamo/sim/history"
)

// rejoinDrills lists the drills in which two of five nodes start on empty disks before the others. The keyspace notes
// of the cluster file has been created again, so the cluster that they found has another keyspace of that name.
func rejoinDrills() []Drill {
	return []Drill{
		{"rejoining-nodes-keep-writes", history.NotLost, 5, rejoiningNodesKeepWrites, nil},
		{"rejoining-nodes-need-no-operator", history.NotLost, 5, rejoiningNodesNeedNoOperator, nil},
		{"rejoining-nodes-have-large-hints", history.NotLost, 5, rejoiningNodesHaveLargeHints, nil},
	}
}

// writeOnEmptyDisks writes count keys of a keyspace through the two nodes, and then starts the others. The value of
// each is the key and a suffix.
func (s *stage) writeOnEmptyDisks(keyspace string, count int, suffix string) (wiped, keys []string) {
	keyspaces := s.Node(s.IDs[0]).Keyspaces()
	s.Must(keyspaces.PurgeKeyspace(s.Ctx, notes, 0))
	_, _, err := keyspaces.PutKeyspace(s.Ctx, notes, schema.KeyspaceChange{})
	s.Must(err)
	s.Put(sim.Call{Via: s.IDs[0], Keyspace: notes, Key: "old", Value: "old"})
	s.Wait(detectionDelay)
	s.Stop(s.IDs...)

	wiped = s.IDs[3:]
	for _, id := range wiped {
		s.Wipe(id)
	}
	s.StartWithoutOthers(wiped...)
	s.Wait(detectionDelay)
	for i := range count {
		keys = append(keys, fmt.Sprint("new-", i))
		s.Put(sim.Call{Via: wiped[0], Keyspace: keyspace, Key: keys[i], Value: keys[i] + suffix})
	}
	s.Start(s.IDs[:3]...)
	s.Wait(4 * detectionDelay)
	return wiped, keys
}

func rejoiningNodesKeepWrites(s *stage) {
	wiped, keys := s.writeOnEmptyDisks(notes, 20, "")
	warnings := s.Node(s.IDs[0]).Cluster().Info().Warnings
	for _, id := range wiped {
		var hinted []string
		s.Must(s.Node(id).Disk().ScanHints("", func(h store.Hint) bool {
			hinted = append(hinted, string(h.Ref.Key))
			return true
		}))
		for _, key := range keys {
			if !slices.Contains(hinted, key) && !s.holds(id, key, key) {
				s.Errorf("%s has discarded %s", id, key)
			}
		}
		hasAdvice := func(w string) bool { return strings.Contains(w, "node "+id) && strings.Contains(w, "dynamo export") }
		if s.Node(id).Readiness() == nil || !slices.ContainsFunc(warnings, hasAdvice) {
			s.Errorf("%s must be quarantined, with advice on its writes; the warnings are %q", id, warnings)
		}
	}
}

func rejoiningNodesNeedNoOperator(s *stage) { s.rejoinWithHints(20, "") }

// rejoiningNodesHaveLargeHints leaves each of the two nodes with several megabytes of hints.
func rejoiningNodesHaveLargeHints(s *stage) { s.rejoinWithHints(150, strings.Repeat("x", 60_000)) }

// rejoinWithHints writes only a keyspace that both clusters have. Some of the writes are hints.
func (s *stage) rejoinWithHints(count int, suffix string) {
	wiped, keys := s.writeOnEmptyDisks(buffered, count, suffix)
	for _, id := range wiped {
		if err := s.Node(id).Readiness(); err != nil {
			s.Errorf("%s has not joined: %v", id, err)
			return
		}
	}
	for _, key := range keys {
		s.Expect(buffered, key, key+suffix)
	}
	s.Expect(notes, "old", "old")
}
