package drill

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/coordinator"
	"dynamo/node/disk"
	"dynamo/node/sim"
	"dynamo/node/sim/history"
	"dynamo/node/store"
)

// damageKeys is the number of keys in these drills. Each value is large enough to fill a block.
const damageKeys = 12

func damageDrills() []Drill {
	configure := func(o *sim.Options) {
		withBaskets(o)
		o.Fatal = func(string, error) {} // see restartForRepair
	}
	return []Drill{
		{"bad-blocks-on-all-disks", history.NotLost, 3, badBlocksOnAllDisks, configure},
		{"tables-are-lost", history.NotLost, 3, tablesAreLost, configure},
		{"all-copies-are-damaged", history.NotLost, 3, allCopiesAreDamaged, configure},
		{"lost-keys-move", history.NotLost, 2, lostKeysMove, withLostKeys},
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
	for i := range 56 {
		sum := sha512.Sum512(fmt.Append(nil, key, version, i))
		b = append(b, sum[:]...)
	}
	return `["` + base64.StdEncoding.EncodeToString(b) + `"]`
}

// fillTables writes versions 0 and 1 of all keys, each into its own tables, and stops the nodes.
func (s *stage) fillTables(ctx context.Context, keyspace string) (err error) {
	tokens := make([]string, damageKeys)
	for version := range 2 {
		if err := s.converge(ctx); err != nil {
			return err
		}
		for key := range tokens {
			q := call{via: s.ids[0], keyspace: keyspace, key: fmt.Sprint(key), value: noiseValue(key, version), token: tokens[key]}
			q.W = coordinator.QuorumAll
			if tokens[key], err = s.write(ctx, q); err != nil {
				return err
			}
		}
		for _, id := range s.ids {
			if err := s.c.Stop(ctx, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// Ways to damage a file at an offset. A nil result removes the file.
func flipBit(file []byte, at int) []byte  { file[at] ^= 1; return file }
func truncate(file []byte, at int) []byte { return file[:at] }
func removeFile([]byte, int) []byte       { return nil }

// damageKey damages the files of a stopped node that hold the current value of a key.
func (s *stage) damageKey(id string, key int, damage func(file []byte, at int) []byte) error {
	fs, dir := s.c.Snapshot(id), "/"+id+"/db"
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	result := fmt.Errorf("drill: no table of %s holds key %d", id, key)
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") && !strings.HasSuffix(name, ".blob") {
			continue
		}
		file, err := disk.ReadFile(fs, dir+"/"+name, 64<<20)
		if err != nil {
			return err
		}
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
	s.c.Restore(id, fs)
	return result
}

// restartForRepair boots nodes, reads all their data, and restarts those that ask for a repair, as
// "dynamo serve" does.
func (s *stage) restartForRepair(ctx context.Context, ids ...string) error {
	for _, id := range ids {
		err := s.c.Boot(ctx, id)
		if err == nil {
			d := s.c.Node(id).Disk()
			for _, t := range slices.Repeat(d.Trees(), 3) {
				err = d.Scan(t.Partition, t.Keyspace, nil, nil, func([]byte, store.Record) bool { return true })
			}
			if !errors.Is(err, store.ErrNeedsRepair) {
				continue
			}
			err = s.c.Stop(ctx, id)
		}
		if errors.Is(err, store.ErrNeedsRepair) {
			err = s.c.Boot(ctx, id)
		}
		if err != nil {
			return err
		}
	}
	return s.wait(ctx, 15*time.Second)
}

// unreadableKeys returns the keys whose reads fail. All others must have their current value.
func (s *stage) unreadableKeys(ctx context.Context, via, keyspace string, o coordinator.Options) (keys []int) {
	for key := range damageKeys {
		got, _, err := s.read(ctx, call{via: via, keyspace: keyspace, key: fmt.Sprint(key), Options: o})
		if err != nil {
			keys = append(keys, key)
		} else if !slices.Equal(got, []string{noiseValue(key, 1)}) {
			s.violatef("key %d via %s is %.20q, want its current value", key, via, got)
		}
	}
	return keys
}

func (s *stage) expectAllCopies(ctx context.Context) error {
	if keys := s.unreadableKeys(ctx, s.ids[0], notes, coordinator.Options{R: coordinator.QuorumAll}); len(keys) > 0 {
		s.violatef("keys %v were not restored on all replicas", keys)
	}
	return s.converge(ctx)
}

// badBlocksOnAllDisks leaves each of three keys with a single intact copy, on different nodes.
func badBlocksOnAllDisks(s *stage, ctx context.Context) error {
	if err := s.fillTables(ctx, notes); err != nil {
		return err
	}
	for i, id := range s.ids {
		if err := errors.Join(s.damageKey(id, i, flipBit), s.damageKey(id, (i+1)%3, flipBit)); err != nil {
			return err
		}
	}
	if err := s.restartForRepair(ctx, s.ids...); err != nil {
		return err
	}
	return s.expectAllCopies(ctx)
}

// tablesAreLost removes the newest table of one node and truncates that of another. While the third
// node is down, they must not answer with the older values.
func tablesAreLost(s *stage, ctx context.Context) error {
	if err := inOrder(
		func() error { return s.fillTables(ctx, notes) },
		func() error { return s.damageKey(s.ids[0], 0, removeFile) },
		func() error { return s.damageKey(s.ids[1], 0, truncate) },
		func() error { return s.restartForRepair(ctx, s.ids[:2]...) },
	); err != nil {
		return err
	}
	err := s.until(ctx, convergeTimeout, "the two nodes serve other keys", func() bool {
		_, _, err := s.read(ctx, call{via: s.ids[0], keyspace: notes, key: "absent"})
		return err == nil
	})
	if err != nil {
		return err
	}
	if len(s.unreadableKeys(ctx, s.ids[0], notes, coordinator.Options{})) == 0 {
		s.violatef("all keys are readable although their tables are gone")
	}
	if err := s.restartForRepair(ctx, s.ids[2]); err != nil {
		return err
	}
	return s.expectAllCopies(ctx)
}

// allCopiesAreDamaged corrupts one key on all replicas. Reads of that key must fail until it is
// written again, and all other keys must stay readable.
func allCopiesAreDamaged(s *stage, ctx context.Context) error {
	if err := s.fillTables(ctx, baskets); err != nil {
		return err
	}
	for _, id := range s.ids {
		if err := s.damageKey(id, 0, flipBit); err != nil {
			return err
		}
	}
	if err := s.restartForRepair(ctx, s.ids...); err != nil {
		return err
	}
	if keys := s.unreadableKeys(ctx, s.ids[0], baskets, coordinator.Options{R: 1}); !slices.Equal(keys, []int{0}) {
		s.violatef("reads of keys %v fail, want only key 0", keys)
	}
	if w := s.c.Node(s.ids[0]).Cluster().Info().Warnings; !strings.Contains(strings.Join(w, " "), "no intact copy") {
		s.violatef("status does not report the loss: %q", w)
	}
	if _, err := s.write(ctx, call{via: s.ids[1], keyspace: baskets, key: "0", value: `["new"]`}); err != nil {
		return err
	}
	return s.expect(ctx, baskets, "0", `["new"]`)
}
