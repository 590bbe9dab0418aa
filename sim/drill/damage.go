package drill

import (
	"bytes"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store"
	"dynamo/sim"
	"dynamo/sim/history"
)

// damageKeys is the number of keys in these drills. Each value is large enough to fill a block.
const damageKeys = 12

func damageDrills() []Drill {
	configure := func(o *sim.Options) {
		withBaskets(o)
		o.Fatal = func(string, error) {} // see restartForRepair
	}
	strict := func(o *sim.Options) {
		configure(o)
		o.Config.Keyspaces[len(o.Config.Keyspaces)-1].Strict = true
	}
	interceptable := func(o *sim.Options) {
		configure(o)
		o.Interceptable = true
	}
	return []Drill{
		{"bad-blocks-on-all-disks", history.NotLost, 3, badBlocksOnAllDisks, configure},
		{"tables-are-lost", history.NotLost, 3, tablesAreLost, configure},
		{"all-copies-are-damaged", history.NotLost, 3, allCopiesAreDamaged, configure},
		{"damaged-key-exists-nowhere", history.NotLost, 3, damagedKeyExistsNowhere, interceptable},
		{"lost-keys-are-written", history.NotLost, 3, lostKeysAreWritten, strict},
		{"lost-keys-move", history.NotLost, 2, lostKeysMove, withLostKeys},
		{"unknown-keys-are-lost", history.NotLost, 2, unknownKeysAreLost, withLostKeys},
	}
}

// StaysOpen reports whether the drill makes a store fail. Such a store cannot be closed, so its
// goroutines outlive the run.
func (d Drill) StaysOpen() bool {
	return slices.ContainsFunc(damageDrills(), func(other Drill) bool { return other.Name == d.Name })
}

// noiseValue returns a JSON array that does not compress, so that it can be found in a table.
func noiseValue(key, version int) string {
	var b []byte
	for i := range 112 {
		sum := sha512.Sum512(fmt.Append(nil, key, version, i))
		b = append(b, sum[:]...)
	}
	return `["` + base64.StdEncoding.EncodeToString(b) + `"]`
}

// fillTables writes versions 0 and 1 of all keys, each into its own tables, and stops the nodes.
func (s *stage) fillTables(keyspace string) {
	tokens := make([]string, damageKeys)
	for version := range 2 {
		s.Converge()
		for key := range tokens {
			q := sim.Call{Via: s.IDs[0], Keyspace: keyspace, Key: fmt.Sprint(key), Value: noiseValue(key, version), Token: tokens[key]}
			q.W = coordinator.QuorumAll
			tokens[key] = s.Put(q)
		}
		s.Stop(s.IDs...)
	}
}

// Ways to damage a file at an offset. A nil result removes the file.
func flipBit(file []byte, at int) []byte  { file[at] ^= 1; return file }
func truncate(file []byte, at int) []byte { return file[:at] }
func removeFile([]byte, int) []byte       { return nil }

// damageKey damages the files of a stopped node that hold the current value of a key.
func (s *stage) damageKey(id string, key int, damage func(file []byte, at int) []byte) {
	fs, dir := s.Snapshot(id), "/"+id+"/db"
	names, err := fs.List(dir)
	s.Must(err)
	result := fmt.Errorf("no table of %s holds key %d", id, key)
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") && !strings.HasSuffix(name, ".blob") {
			continue
		}
		file, err := disk.ReadFile(fs, dir+"/"+name, 64<<20)
		s.Must(err)
		at := bytes.Index(file, []byte(noiseValue(key, 1)[3000:3032]))
		if at < 0 {
			continue
		}
		if file = damage(file, at); file == nil {
			result = errors.Join(fs.Remove(dir+"/"+name), disk.SyncDir(fs, dir))
		} else {
			result = disk.ReplaceFile(fs, dir, name, file)
		}
	}
	s.Restore(id, fs)
	s.Must(result)
}

// restartForRepair boots nodes, reads all their data, and restarts those that ask for a repair, as
// "dynamo serve" does.
func (s *stage) restartForRepair(ids ...string) {
	for _, id := range ids {
		err := s.Cluster.Boot(s.Ctx, id)
		if err == nil {
			d := s.Node(id).Disk()
			for _, t := range slices.Repeat(d.Trees(), 3) {
				err = d.Scan(t.Partition, t.Keyspace, nil, nil, func([]byte, store.Record) bool { return true })
			}
			if !errors.Is(err, store.ErrNeedsRepair) {
				continue
			}
			err = s.Cluster.Stop(s.Ctx, id)
		}
		if errors.Is(err, store.ErrNeedsRepair) {
			err = s.Cluster.Boot(s.Ctx, id)
		}
		s.Must(err)
	}
	s.Wait(15 * time.Second)
}

// unreadableKeys returns the keys whose reads fail. All others must have their current value.
func (s *stage) unreadableKeys(via, keyspace string, o coordinator.Options) (keys []int) {
	for key := range damageKeys {
		a, err := s.TryGet(sim.Call{Via: via, Keyspace: keyspace, Key: fmt.Sprint(key), Options: o})
		if err != nil {
			keys = append(keys, key)
		} else if got := sim.Values(a); !slices.Equal(got, []string{noiseValue(key, 1)}) {
			s.Errorf("key %d via %s is %.20q, want its current value", key, via, got)
		}
	}
	return keys
}

func (s *stage) expectAllCopies() {
	if keys := s.unreadableKeys(s.IDs[0], notes, coordinator.Options{R: coordinator.QuorumAll}); len(keys) > 0 {
		s.Errorf("keys %v were not restored on all replicas", keys)
	}
	s.Converge()
}

// badBlocksOnAllDisks leaves each of three keys with a single intact copy, on different nodes.
func badBlocksOnAllDisks(s *stage) {
	s.fillTables(notes)
	for i, id := range s.IDs {
		s.damageKey(id, i, flipBit)
		s.damageKey(id, (i+1)%3, flipBit)
	}
	s.restartForRepair(s.IDs...)
	s.expectAllCopies()
}

// tablesAreLost removes the newest table of one node and truncates that of another. While the third
// node is down, they must not answer with the older values.
func tablesAreLost(s *stage) {
	s.fillTables(notes)
	s.damageKey(s.IDs[0], 0, removeFile)
	s.damageKey(s.IDs[1], 0, truncate)
	s.restartForRepair(s.IDs[:2]...)
	s.Until(sim.ConvergeTimeout, "the two nodes serve other keys", func() bool {
		_, err := s.TryGet(sim.Call{Via: s.IDs[0], Keyspace: notes, Key: "absent"})
		return err == nil
	})
	if len(s.unreadableKeys(s.IDs[0], notes, coordinator.Options{})) == 0 {
		s.Errorf("all keys are readable although their tables are gone")
	}
	s.restartForRepair(s.IDs[2])
	s.expectAllCopies()
}

// allCopiesAreDamaged corrupts one key on all replicas. Reads of that key must fail until it is
// written again, and all other keys must stay readable.
func allCopiesAreDamaged(s *stage) {
	s.fillTables(baskets)
	for _, id := range s.IDs {
		s.damageKey(id, 0, flipBit)
	}
	s.restartForRepair(s.IDs...)
	if keys := s.unreadableKeys(s.IDs[0], baskets, coordinator.Options{R: 1}); !slices.Equal(keys, []int{0}) {
		s.Errorf("reads of keys %v fail, want only key 0", keys)
	}
	if w := s.Node(s.IDs[0]).Cluster().Info().Warnings; !strings.Contains(strings.Join(w, " "), "no intact copy") {
		s.Errorf("status does not report the loss: %q", w)
	}
	s.Put(sim.Call{Via: s.IDs[1], Keyspace: baskets, Key: "0", Value: `["new"]`})
	s.Expect(baskets, "0", `["new"]`)
}

// damagedKeyExistsNowhere damages a record that no other replica has, as if its key had been deleted and collected. After
// a power failure, the others are still catching up when the node asks them. The key must end as absent, not as lost.
func damagedKeyExistsNowhere(s *stage) {
	damaged, others := s.IDs[0], s.IDs[1:]
	s.Converge()
	s.PowerCut(others...)
	if _, err := s.TryPut(sim.Call{Via: damaged, Keyspace: notes, Key: "0", Value: noiseValue(0, 1)}); err == nil {
		s.Errorf("a put was acknowledged by a single node")
	}
	s.Stop(damaged)
	s.damageKey(damaged, 0, flipBit)

	s.block(wire.KindTreeCompare)
	for _, id := range others {
		s.Boot(id)
	}
	s.restartForRepair(damaged)
	s.block()
	s.Wait(15 * time.Second)
	if s.warnsOfLostKeys(damaged) {
		s.Errorf("the status reports a lost key that no client has written")
	}
	s.Expect(notes, "0")
}
