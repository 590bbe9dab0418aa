package sim

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
)

func batchOf(keys int, deleted bool) (writes []coordinator.WriteRequest, reads []coordinator.ReadRequest) {
	for i := range keys {
		key := fmt.Append(nil, "k", i)
		w := coordinator.WriteRequest{Keyspace: "notes", Key: key, Value: causal.Value{Bytes: key}}
		if deleted {
			w.Value = causal.Value{Deleted: true}
		}
		writes, reads = append(writes, w), append(reads, coordinator.ReadRequest{Keyspace: "notes", Key: key})
	}
	return writes, reads
}

func TestBatchSendsFewMessagesPerNode(t *testing.T) {
	const nodes, keys = 9, 300
	var messages atomic.Int64
	o := newOptions(nodes, 0, keyspace("notes", config.PolicySiblings))
	o.Config.Partitions = 64
	o.OnMessage = func(_, _ string, m, _ wire.Message) {
		switch m.(type) {
		case *wire.Read, *wire.ReadMany, *wire.Change, *wire.Apply, *wire.Mint, *wire.Claim, *wire.ObjectsPut:
			messages.Add(1)
		}
	}
	simulateFilled(t, o, func(t *testing.T, h *Harness) {
		messages.Store(0)
		check := func(name string, perNode int64, results []coordinator.Result, found bool) {
			t.Helper()
			for i, r := range results {
				if r.Alone || r.Err != nil || r.Answer.Token == "" || r.Answer.Found() != found || (found && string(r.Answer.Value.Bytes) != fmt.Sprint("k", i)) {
					t.Fatalf("%s k%d: unexpected result %+v", name, i, r)
				}
			}
			time.Sleep(10 * time.Millisecond) // for the third replicas
			if n := messages.Swap(0); n > perNode*nodes {
				t.Errorf("%s: got %d messages for %d nodes, want at most %d per node", name, n, nodes, perNode)
			}
		}
		puts, gets := batchOf(keys, false)
		deletes, _ := batchOf(keys, true)
		check("put", 3, h.Node("n1").Requests().WriteMany(h.Ctx, puts, coordinator.BatchOptions{}), false)
		check("get", 1, h.Node("n2").Requests().GetMany(h.Ctx, gets, coordinator.BatchOptions{}), true)
		check("delete", 4, h.Node("n3").Requests().WriteMany(h.Ctx, deletes, coordinator.BatchOptions{}), false)
		check("get after delete", 1, h.Node("n4").Requests().GetMany(h.Ctx, gets, coordinator.BatchOptions{}), false)
	})
}

// Neither duplicated messages nor a paused primary may fail a write or apply it twice.
func TestBatchWritesEachKeyOnce(t *testing.T) {
	o := newOptions(6, 0, keyspace("notes", config.PolicySiblings))
	o.Config.Partitions = 64
	simulateFilled(t, o, func(t *testing.T, h *Harness) {
		h.Network.SetFaults(peer.Faults{MinDelay: time.Millisecond, MaxDelay: 5 * time.Millisecond, Duplicate: 1})
		h.Network.Hold("n4")
		puts, _ := batchOf(60, false)
		alone := 0
		for i, r := range h.Node("n1").Requests().WriteMany(h.Ctx, puts, coordinator.BatchOptions{}) {
			if r.Alone {
				alone++
				_, r.Err = h.Node("n1").Requests().Write(h.Ctx, puts[i])
			}
			if r.Err != nil {
				t.Errorf("k%d: %v", i, r.Err)
			}
		}
		if alone == 0 {
			t.Error("no write was routed to the paused node")
		}
		h.Network.Release("n4")
		time.Sleep(5 * time.Second)
		for _, w := range puts {
			e, err := h.Node("n1").Requests().Explain(h.Ctx, "notes", w.Key)
			if err != nil || len(e.Actors) != 1 || len(e.Replicas[0].Versions) != 1 {
				t.Errorf("%s: got %+v, %v; want one version", w.Key, e, err)
			}
		}
	})
}

// largeBatch returns puts of 1 KiB each, which take several steps.
func largeBatch(keys int) (writes []coordinator.WriteRequest, reads []coordinator.ReadRequest) {
	writes, reads = batchOf(keys, false)
	for i := range writes {
		writes[i].Value.Bytes = fmt.Appendf(nil, "%1024d", i)
	}
	return writes, reads
}

// The steps of a batch overlap: on slow disks they share syncs, and cause no hints. No write is
// acknowledged before it is durable.
func TestBatchStepsShareSyncs(t *testing.T) {
	const keys, steps = 600, 5
	for _, sync := range []time.Duration{20 * time.Millisecond, 1200 * time.Millisecond} {
		var messages, hints atomic.Int64
		o := newOptions(3, 0, keyspace("notes", config.PolicySiblings))
		o.OnMessage = func(_, _ string, m, _ wire.Message) {
			switch m.(type) {
			case *wire.ObjectsPut:
				messages.Add(1)
			case *wire.Apply:
				hints.Add(1)
			}
		}
		simulateFilled(t, o, func(t *testing.T, h *Harness) {
			ids := []string{"n1", "n2", "n3"}
			for _, id := range ids {
				h.SlowDisk(id, sync)
			}
			puts, gets := largeBatch(keys)
			ctx, cancel := context.WithTimeout(h.Ctx, 5*time.Second)
			defer cancel()
			start := time.Now()
			for i, r := range h.Node("n1").Requests().WriteMany(ctx, puts, coordinator.BatchOptions{}) {
				if r.Alone || r.Err != nil {
					t.Fatalf("syncs of %v: k%d: unexpected result %+v", sync, i, r)
				}
			}
			// The first step starts a sync, and the others share the next one.
			if took := time.Since(start); took < sync || took >= 3*sync {
				t.Errorf("syncs of %v: the batch took %v, want one or two syncs", sync, took)
			}
			if messages.Load() != 2*steps || hints.Load() != 0 {
				t.Errorf("syncs of %v: got %d combined and %d single messages, want %d and 0", sync, messages.Load(), hints.Load(), 2*steps)
			}
			synced := []*Disk{h.Snapshot("n1"), h.Snapshot("n2"), h.Snapshot("n3")}
			for i, id := range ids {
				h.SlowDisk(id, 0)
				h.Crash(id, 0)
				h.Restore(id, synced[i])
			}
			h.StartAll()
			time.Sleep(10 * time.Second)
			for i, get := range gets {
				if a, err := h.Node("n2").Requests().Get(h.Ctx, get); err != nil || !bytes.Equal(a.Value.Bytes, puts[i].Value.Bytes) {
					t.Fatalf("syncs of %v: k%d after a power cut: got %d bytes, %v", sync, i, len(a.Value.Bytes), err)
				}
			}
		})
	}
}

// Each result belongs to its request, whether that is applied in an early step, by another primary,
// or not at all because it has a condition.
func TestBatchStepsKeepResultsInOrder(t *testing.T) {
	simulateFilled(t, newOptions(5, 0, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		puts, gets := largeBatch(600)
		for i := 0; i < len(puts); i += 50 {
			puts[i].IfNoneMatch = true
		}
		written := h.Node("n1").Requests().WriteMany(h.Ctx, puts, coordinator.BatchOptions{})
		for i, r := range h.Node("n2").Requests().GetMany(h.Ctx, gets, coordinator.BatchOptions{}) {
			switch w, conditional := written[i], puts[i].IfNoneMatch; {
			case w.Err != nil || r.Err != nil || r.Alone || w.Alone != conditional || r.Answer.Found() == conditional:
				t.Fatalf("k%d: unexpected results %+v and %+v", i, w, r)
			case !conditional && (w.Answer.ETag != r.Answer.ETag || !bytes.Equal(r.Answer.Value.Bytes, puts[i].Value.Bytes)):
				t.Fatalf("k%d: wrote ETag %s, and read %s with %q", i, w.Answer.ETag, r.Answer.ETag, bytes.TrimSpace(r.Answer.Value.Bytes))
			}
		}
	})
}
