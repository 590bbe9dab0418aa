package drill

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/listing"
	"dynamo/node/storage/disk"
	"dynamo/sim"
)

// withLostKeys configures one replica per key, and makes the last node a spare.
func withLostKeys(o *sim.Options) {
	o.Fatal = func(string, error) {} // see restartForRepair
	for i := range o.Config.Keyspaces {
		ks := &o.Config.Keyspaces[i]
		ks.N, ks.R, ks.W = 1, 1, 1
	}
	o.Spare = []string{o.Config.Nodes[len(o.Config.Nodes)-1].ID}
}

// lostKeysMove damages the only copy of a key, then restarts and replaces its node. The key must
// still be reported as lost, rather than absent, on the new node.
func lostKeysMove(s *stage) {
	const old, successor = "n1", "n2"
	s.IDs = []string{old}
	s.fillTables(notes)
	s.damageKey(old, 0, flipBit)
	s.restartForRepair(old)
	s.Stop(old)
	s.Start(old)
	s.expectLostKey(old)

	s.Boot(successor)
	s.Wait(5 * time.Second)
	s.MustDo(s.Node(old).Membership().Join(s.Ctx, s.Member(successor), old, false))
	s.Until(sim.ConvergeTimeout, "the old node has left", func() bool {
		return len(s.Node(successor).Membership().Transfers().Waiting) == 0 && s.Node(old).Keys() == 0
	})
	s.IDs = []string{successor}
	s.expectLostKey(successor)

	s.Put(sim.Call{Via: successor, Keyspace: notes, Key: "0", Value: `["new"]`})
	if s.warnsOfLostKeys(successor) {
		s.Errorf("status reports a lost key that was written again")
	}
	s.Expect(notes, "0", `["new"]`)
}

// unknownKeysAreLost damages every block of a single node that has the name of one key. No key may read as absent, also
// after a restart, until the operator accepts the loss.
func unknownKeysAreLost(s *stage) {
	const only, keys, damaged = "n1", 300, 7
	s.IDs = []string{only}
	call := func(key int) sim.Call {
		return sim.Call{Via: only, Keyspace: notes, Key: noiseValue(key, 0)[2:300], Value: "v"}
	}
	for key := range keys {
		s.Put(call(key))
	}
	s.Stop(only)
	fs, dir := s.Snapshot(only), "/"+only+"/db"
	names, err := fs.List(dir)
	s.Must(err)
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".sst") }) {
		file, err := disk.ReadFile(fs, dir+"/"+name, 64<<20)
		s.Must(err)
		part := []byte(call(damaged).Key[100:132])
		for at := bytes.Index(file, part); at >= 0; at = bytes.Index(file, part) {
			flipBit(file, at)
		}
		s.Must(disk.ReplaceFile(fs, dir, name, file))
	}
	s.Restore(only, fs)
	s.restartForRepair(only)

	list := func() error {
		_, err := s.Node(only).Requests().List(s.Ctx, listing.Request{Keyspace: notes, Limit: 1})
		return err
	}
	for range 2 {
		intact := 0
		for key := range keys {
			if a, err := s.TryGet(call(key)); err == nil && a.Value == nil {
				s.Fatalf("key %d reads as absent", key)
			} else if err == nil {
				intact++
			}
		}
		if intact < keys/2 || list() == nil {
			s.Errorf("%d of %d keys can be read, and a listing returns %v; want most, and an error", intact, keys, list())
		}
		s.Stop(only)
		s.Start(only)
	}
	s.Put(call(keys))
	s.ExpectNow(call(keys), "v")

	s.Must(s.Node(only).Cluster().AcceptLoss(s.Ctx))
	s.Wait(15 * time.Second)
	s.Must(list())
	s.ExpectNow(call(damaged))
}

func (s *stage) warnsOfLostKeys(id string) bool {
	return strings.Contains(strings.Join(s.Node(id).Cluster().Info().Warnings, " "), "no intact copy")
}

// expectLostKey checks that status, reads and listings all show key 0 as existing but unreadable.
func (s *stage) expectLostKey(via string) {
	if !s.warnsOfLostKeys(via) {
		s.Errorf("the status of %s does not report the loss", via)
	}
	if keys := s.unreadableKeys(via, notes, coordinator.Options{}); !slices.Equal(keys, []int{0}) {
		s.Errorf("reads of keys %v via %s fail, want only key 0", keys, via)
	}
	page, err := s.Node(via).Requests().List(s.Ctx, listing.Request{Keyspace: notes, Limit: 100})
	if err != nil || len(page.Entries) != damageKeys {
		s.Errorf("%s lists %d of %d keys: %v", via, len(page.Entries), damageKeys, err)
	}
}

// lostKeysAreWritten loses all copies of two keys of a strict keyspace. Writes that need the value must name the
// cause, and a put and a delete must take its place.
func lostKeysAreWritten(s *stage) {
	s.fillTables(baskets)
	for _, id := range s.IDs {
		s.damageKey(id, 0, flipBit)
		s.damageKey(id, 1, flipBit)
	}
	s.restartForRepair(s.IDs...)
	for _, req := range []coordinator.WriteRequest{
		{Operation: true, Value: causal.Value{Bytes: []byte(`{"insert":["new"]}`)}},
		{IfNoneMatch: true, Value: causal.Value{Bytes: []byte(`["new"]`)}},
	} {
		req.Keyspace = baskets
		req.Key = []byte("0")
		_, err := s.TryWrite(s.IDs[1], req)
		if e, ok := errors.AsType[*problem.Error](err); !ok || !strings.Contains(e.Detail, "write the key again") {
			s.Errorf("%s on a lost key: got %v, want the cause", req.Value.Bytes, err)
		}
	}
	for key, value := range []string{`["new"]`, ""} {
		if _, err := s.TryPut(sim.Call{Via: s.IDs[1], Keyspace: baskets, Key: fmt.Sprint(key), Value: value}); err != nil {
			s.Errorf("write of %q to a lost key: %v", value, err)
		}
	}
	s.Expect(baskets, "0", `["new"]`)
	s.Expect(baskets, "1")
}
