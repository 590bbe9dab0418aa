package sim

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/peer"
	"dynamo/node/wire"
)

// withCluster runs f with a started cluster on virtual time.
func withCluster(t *testing.T, o Options, f func(t *testing.T, c *Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		o.Logger, o.Now = slog.New(slog.DiscardHandler), time.Now
		c := New(o)
		defer func() {
			if err := c.Close(t.Context()); err != nil {
				t.Error(err)
			}
		}()
		if err := c.StartAll(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // a new disk counts toward R only after its first anti-entropy pass
		f(t, c)
	})
}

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
	o := Options{Config: Config(nodes, 64, keyspace("notes", config.PolicySiblings))}
	o.OnMessage = func(_, _ string, m, _ wire.Message) {
		switch m.(type) {
		case *wire.Read, *wire.ReadMany, *wire.Write, *wire.Apply, *wire.Mint, *wire.Claim, *wire.ObjectsPut:
			messages.Add(1)
		}
	}
	withCluster(t, o, func(t *testing.T, c *Cluster) {
		messages.Store(0)
		check := func(name string, perNode int64, results []coordinator.Result, found bool) {
			t.Helper()
			for i, r := range results {
				if r.Alone || r.Err != nil || r.Answer.Token == "" || r.Answer.Found() != found || found && string(r.Answer.Value.Bytes) != fmt.Sprint("k", i) {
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
		check("put", 3, c.Node("n1").Requests().WriteMany(t.Context(), puts), false)
		check("get", 1, c.Node("n2").Requests().GetMany(t.Context(), gets), true)
		check("delete", 4, c.Node("n3").Requests().WriteMany(t.Context(), deletes), false)
		check("get after delete", 1, c.Node("n4").Requests().GetMany(t.Context(), gets), false)
	})
}

// Neither duplicated messages nor a paused primary may fail a write or apply it twice.
func TestBatchWritesEachKeyOnce(t *testing.T) {
	withCluster(t, Options{Config: Config(6, 64, keyspace("notes", config.PolicySiblings))}, func(t *testing.T, c *Cluster) {
		c.Network.SetFaults(peer.Faults{MinDelay: time.Millisecond, MaxDelay: 5 * time.Millisecond, Duplicate: 1})
		c.Network.Hold("n4")
		puts, _ := batchOf(60, false)
		alone := 0
		for i, r := range c.Node("n1").Requests().WriteMany(t.Context(), puts) {
			if r.Alone {
				alone++
				_, r.Err = c.Node("n1").Requests().Write(t.Context(), puts[i])
			}
			if r.Err != nil {
				t.Errorf("k%d: %v", i, r.Err)
			}
		}
		if alone == 0 {
			t.Error("no write was routed to the paused node")
		}
		c.Network.Release("n4")
		time.Sleep(5 * time.Second)
		for _, w := range puts {
			e, err := c.Node("n1").Requests().Explain(t.Context(), "notes", w.Key)
			if err != nil || len(e.Actors) != 1 || len(e.Replicas[0].Versions) != 1 {
				t.Errorf("%s: got %+v, %v; want one version", w.Key, e, err)
			}
		}
	})
}
