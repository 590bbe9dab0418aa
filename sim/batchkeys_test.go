package sim

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
)

// keyedBatchOf returns puts or deletes with idempotency keys, for the keyspace "ks".
func keyedBatchOf(keys int, deleted bool) []coordinator.WriteRequest {
	writes, _ := batchOf(keys, deleted)
	for i := range writes {
		w := &writes[i]
		w.Keyspace = "ks"
		w.IdempotencyKey = fmt.Sprint(deleted, "/", i)
		if !deleted {
			w.Value.Bytes = []byte(cartOf(i + 1))
			w.Value.ContentType = "application/json"
		}
	}
	return writes
}

// expectBatched runs first attempts, all of which must be stored as one batch.
func expectBatched(t *testing.T, h *Harness, via string, writes []coordinator.WriteRequest) {
	t.Helper()
	for i, r := range h.Node(via).Requests().WriteMany(h.Ctx, writes, coordinator.BatchOptions{}) {
		if r.Alone || r.Err != nil || r.Answer.Replayed {
			t.Fatalf("%s via %s: got %+v, want a new write in the batch", writes[i].Key, via, r)
		}
	}
	time.Sleep(10 * time.Millisecond) // for the third replicas
}

// expectReplayedAlone repeats writes as single requests. Release 0.4 runs keyed lines that way.
func expectReplayedAlone(t *testing.T, h *Harness, via string, writes []coordinator.WriteRequest) {
	t.Helper()
	for _, w := range writes {
		if resp, err := h.TryWrite(via, w); err != nil || !resp.Replayed {
			t.Fatalf("retry of %s via %s: got replayed=%t, %v", w.Key, via, resp.Replayed, err)
		}
	}
}

// A keyed batch takes one more message for each node than a plain one, leaves the receipts that single writes
// look for, and does not activate format 5.
func TestKeyedBatchSendsFewMessagesPerNode(t *testing.T) {
	const nodes, keys = 5, 40
	eachPolicy(t, func(t *testing.T, ks config.Keyspace) {
		var messages atomic.Int64
		o := newOptions(nodes, 0, ks)
		o.OnMessage = func(_, _ string, m, _ wire.Message) {
			switch m.(type) {
			case *wire.Receipts, *wire.ReceiptsCheck, *wire.ReadMany, *wire.Change, *wire.Apply, *wire.Mint, *wire.Runs, *wire.Claim, *wire.ObjectsPut:
				messages.Add(1)
			}
		}
		simulateFilled(t, o, func(t *testing.T, h *Harness) {
			puts, deletes := keyedBatchOf(keys, false), keyedBatchOf(keys, true)
			send := func(writes []coordinator.WriteRequest) {
				messages.Store(0)
				expectBatched(t, h, "n1", writes)
				if n := messages.Load(); n > 5*nodes {
					t.Errorf("got %d messages for %d nodes, want at most 5 per node", n, nodes)
				}
			}
			send(puts)
			send(deletes) // with exact merges, these activate format 7
			expectReplayedAlone(t, h, "n2", puts)
			expectReplayedAlone(t, h, "n3", deletes)
			for _, w := range puts {
				h.ExpectNow(Call{Via: "n4", Keyspace: "ks", Key: string(w.Key)})
			}
		})
	})
}
