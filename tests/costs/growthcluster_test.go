package costs

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"dynamo/node/assembly"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// size describes a cluster of the growth table. Keys, receipts and tombstones are spread over the keyspaces.
type size struct{ keys, keyspaces, receipts, tombstones, watchers, nodes int }

const (
	growthPartitions = 32
	// keysWithReceipts share the receipts. The missed writes of a crash are among them.
	keysWithReceipts = 1000
	// With this settle_after, each node has made its first pass of garbage collection after growthWarmUp, and no
	// tombstone or receipt ends during the events.
	growthSettleAfter = 25 * time.Minute
	growthWarmUp      = growthSettleAfter/5 + time.Second
	// pollsPerWatcher gives each node 1,000 long polls, and 10,000 with ten times the watchers.
	pollsPerWatcher = 100
	// restartedNode has no watchers.
	restartedNode = "n3"
)

// sizedCluster is a simulated cluster with the peer transport of real nodes.
type sizedCluster struct {
	*sim.Harness
	t          *testing.T
	size       size
	spare      string
	transports []*peer.TCP
	mu         struct {
		sync.Mutex
		// conns has the connections that restartedNode has dialed.
		conns []net.Conn
	}
}

func startSizedCluster(t *testing.T, s size) *sizedCluster {
	c := &sizedCluster{t: t, size: s, spare: fmt.Sprint("n", s.nodes+1)}
	file := sim.Config(s.nodes+1, growthPartitions)
	for i := range s.keyspaces {
		file.Keyspaces = append(file.Keyspaces, config.Keyspace{
			Name: c.keyspaceOf(i), N: 3, R: 2, W: 2, Conflict: config.PolicyLWW, Durability: config.DurabilitySync, MaxValueBytes: 1 << 20,
		})
	}
	file.Limits.SettleAfter = growthSettleAfter
	file.Limits.ContextLifetime = growthSettleAfter / 2
	network := &network{listeners: make(map[string]*listener)}
	c.Harness = sim.NewHarness(t.Context(), t, sim.New(sim.Options{
		Config: file, Spare: []string{c.spare}, Seed: 1, Logger: slog.New(slog.DiscardHandler), Now: time.Now, TrustSummaries: true,
		ReplaceSeams: func(s *assembly.Seams) {
			s.Transport = func(o peer.Options) (assembly.Transport, error) { return c.listen(network, o) }
		},
	}))
	t.Cleanup(func() {
		c.Close()
		wait(time.Minute)
	})
	c.StartAll()
	wait(10 * time.Second)

	c.write(s.keys, func(i int) coordinator.WriteRequest { return c.put("key", i, "") })
	for round := range s.receipts / keysWithReceipts {
		c.write(keysWithReceipts, func(i int) coordinator.WriteRequest { return c.put("key", i, fmt.Sprint(round)) })
	}
	c.write(s.tombstones, func(i int) coordinator.WriteRequest { return c.put("deleted", i, "") })
	c.write(s.tombstones, func(i int) coordinator.WriteRequest {
		req := c.put("deleted", i, "")
		req.Value = causal.Value{Deleted: true}
		return req
	})
	c.Converge()
	// A shutdown moves all data into tables, so that scans show as blocks.
	c.Stop(c.IDs...)
	c.StartAll()
	wait(10 * time.Second)
	c.startWatchers(t)
	wait(growthWarmUp / c.timeDivisor())
	return c
}

// timeDivisor shortens the long waits of a cluster with more nodes, which would otherwise take most of the test's time.
func (c *sizedCluster) timeDivisor() time.Duration {
	return time.Duration(c.size.nodes / baseSize.nodes)
}

func (c *sizedCluster) listen(network *network, o peer.Options) (assembly.Transport, error) {
	isRestarted := o.Addr == c.Member(restartedNode).Peer
	o.Listener = network.listen(o.Addr)
	o.Dial = func(ctx context.Context, protocol, address string) (net.Conn, error) {
		conn, err := network.dial(ctx, protocol, address)
		if err == nil && isRestarted {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.mu.conns = append(c.mu.conns, conn)
		}
		return conn, err
	}
	transport, err := peer.Listen(o)
	c.transports = append(c.transports, transport)
	return transport, err
}

// startWatchers spreads long polls of keys that never change over the nodes. They end with the test.
func (c *sizedCluster) startWatchers(t *testing.T) {
	w, ids := newWatches(t, c.Harness), c.watchingNodes()
	for i := range c.size.watchers {
		w.await(ids[i%len(ids)], c.keyspaceOf(0), fmt.Append(nil, "quiet", i))
	}
}

func (c *sizedCluster) watchingNodes() []string {
	return slices.DeleteFunc(slices.Clone(c.IDs), func(id string) bool { return id == restartedNode })
}

func (c *sizedCluster) keyspaceOf(key int) string { return fmt.Sprint("space", key%c.size.keyspaces) }

func (c *sizedCluster) put(prefix string, key int, idempotencyKey string) coordinator.WriteRequest {
	return coordinator.WriteRequest{
		Keyspace: c.keyspaceOf(key), Key: fmt.Append(nil, prefix, key), Value: causal.Value{Bytes: make([]byte, 100)}, IdempotencyKey: idempotencyKey,
	}
}

// write sends the requests for the keys 0 to count-1 in batches.
func (c *sizedCluster) write(count int, request func(key int) coordinator.WriteRequest) {
	for keyspace := range c.size.keyspaces {
		var reqs []coordinator.WriteRequest
		for key := keyspace; key < count; key += c.size.keyspaces {
			reqs = append(reqs, request(key))
		}
		for batch := range slices.Chunk(reqs, 500) {
			c.WriteBatch("n1", batch)
		}
	}
}

func (c *sizedCluster) blocksOf(id string) int64 {
	if c.Node(id) == nil {
		return 0
	}
	stats := c.Node(id).StoreStats()
	return stats.CacheHits + stats.CacheMisses
}

// total returns the work of all nodes since the start.
func (c *sizedCluster) total() (sums work) {
	for _, transport := range c.transports {
		stats := transport.Stats()
		sums[workCalls] += float64(stats.Requests)
		sums[workSentBytes] += float64(stats.BytesOut)
	}
	for _, id := range append(slices.Clone(c.IDs), c.spare) {
		sums[workBlocks] += float64(c.blocksOf(id))
	}
	return sums
}

// count returns the work of all nodes during steps, which must not stop a node.
func (c *sizedCluster) count(steps func()) work {
	var first, last runtime.MemStats
	before := c.total()
	runtime.ReadMemStats(&first)
	steps()
	wait(0)
	runtime.ReadMemStats(&last)
	w := c.total()
	for i := range w {
		w[i] -= before[i]
	}
	w[workAllocatedBytes] = float64(last.TotalAlloc - first.TotalAlloc)
	return w
}

// countBrief repeats steps that take little time, and returns the least work. That leaves the background jobs out.
func (c *sizedCluster) countBrief(steps func()) work {
	least := c.count(steps)
	for range 8 {
		wait(1100 * time.Millisecond)
		least = leastWork(least, c.count(steps))
	}
	return least
}

// countForEachNode is like count, but returns the average of the nodes, because their background jobs are included.
func (c *sizedCluster) countForEachNode(steps func()) work {
	return c.count(steps).times(1 / float64(c.size.nodes))
}

func (c *sizedCluster) idle() work {
	return c.countForEachNode(func() { wait(15 * time.Minute / c.timeDivisor()) }).times(float64(c.timeDivisor()))
}

// request counts a PUT with an idempotency key and a GET, in the watched keyspace. Like the clients, it sends them to
// an owner of the key.
func (c *sizedCluster) request() work {
	req := c.put("request", 0, "")
	at, err := c.Node("n1").Requests().Locate(req.Keyspace, req.Key)
	c.Must(err)
	return c.countBrief(func() {
		req.IdempotencyKey += "x"
		c.Write(at.PreferenceList[0], req)
		c.Get(sim.Call{Via: at.PreferenceList[0], Keyspace: req.Keyspace, Key: string(req.Key)})
	})
}

// putBesideArrivals counts a PUT of a key that nobody watches, just after each node has got a new watcher.
func (c *sizedCluster) putBesideArrivals() work {
	w, users := newWatches(c.t, c.Harness), 0
	defer w.close()
	return c.countUnwatchedPut(func() {
		for _, id := range c.watchingNodes() {
			users++
			w.open(id, c.keyspaceOf(0), userKey(users))
		}
	})
}

// putBesideManyWatches counts such a PUT while each node has pollsPerWatcher long polls for each of size.watchers.
func (c *sizedCluster) putBesideManyWatches() work {
	w := newWatches(c.t, c.Harness)
	defer w.close()
	for _, id := range c.watchingNodes() {
		for i := range c.size.watchers * pollsPerWatcher {
			w.await(id, c.keyspaceOf(0), userKey(i))
		}
	}
	return c.countUnwatchedPut(func() {})
}

// countUnwatchedPut is like countBrief for a PUT, but calls prepare before each. It waits for the polls that follow.
func (c *sizedCluster) countUnwatchedPut(prepare func()) (least work) {
	for i := range 4 {
		wait(1100 * time.Millisecond)
		prepare()
		w := c.count(func() {
			writeAtOwner(c.Harness, coordinator.WriteRequest{Keyspace: c.keyspaceOf(0), Key: userKey(-1 - i)})
			wait(3 * time.Millisecond)
		})
		if i == 0 {
			least = w
		}
		least = leastWork(least, w)
	}
	return least
}

// reconnect breaks the connections of a node, which then calls every member. It returns the work for one member.
func (c *sizedCluster) reconnect() work {
	return c.countBrief(func() {
		c.mu.Lock()
		for _, conn := range c.mu.conns {
			c.Must(conn.Close())
		}
		c.mu.conns = nil
		c.mu.Unlock()
		wait(0)
		c.Until(time.Minute, "all members answer", func() bool {
			return !slices.ContainsFunc(c.IDs, func(id string) bool { return !c.Node(restartedNode).Membership().CanReach(c.Ctx, id) })
		})
	}).times(1 / float64(c.size.nodes-1))
}

// countStart counts the first 20 seconds of the stopped node, by the end of which it must be synced.
func (c *sizedCluster) countStart() work {
	w := c.countForEachNode(func() {
		c.Boot(restartedNode)
		wait(20 * time.Second)
	})
	c.Must(c.Node(restartedNode).Cluster().CheckSynced(c.Ctx))
	return w
}

func (c *sizedCluster) restart() work {
	c.Stop(restartedNode)
	return c.countStart()
}

func (c *sizedCluster) crash() work {
	c.Crash(restartedNode, 0)
	c.write(100, func(i int) coordinator.WriteRequest { return c.put("key", i, "missed") })
	return c.countStart()
}

// join counts 30 seconds, which include the deletion of the replicas that have moved.
func (c *sizedCluster) join() work {
	w := c.countForEachNode(func() {
		c.Boot(c.spare)
		c.MustDo(c.Node("n1").Membership().Join(c.Ctx, c.Member(c.spare), "", false))
		wait(30 * time.Second)
	})
	if waiting := c.Node("n1").Membership().Transfers().Waiting; len(waiting) > 0 {
		c.Errorf("the join has not finished: %+v", waiting)
	}
	return w
}
