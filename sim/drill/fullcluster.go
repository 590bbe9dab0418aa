package drill

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/history"
)

// fullClusterDrills lists the drills in which nodes join a cluster whose disks are all full, and stay so.
func fullClusterDrills() []Drill {
	// members and spares have the zone of each node. In all these layouts, an ordinary join moves replicas between members.
	drill := func(name, members, spares string, partitions int, play func(c *fullCluster, spares []string)) Drill {
		var spareIDs []string
		for i := range spares {
			spareIDs = append(spareIDs, fmt.Sprint("n", len(members)+i+1))
		}
		zones := members + spares
		return Drill{name, history.NotLost, len(zones), func(s *stage) { play(s.fillAllDisks(partitions), spareIDs) }, func(o *sim.Options) {
			o.Spare = spareIDs
			o.Interceptable = true
			o.Config.Partitions = partitions
			for i, zone := range zones {
				o.Config.Nodes[i].Zone = string(zone)
			}
		}}
	}
	return []Drill{
		drill("full-cluster-grows-in-one-zone", "aaaa", "aaa", 256, fullClusterGrows),
		drill("full-cluster-grows-in-two-zones", "ababa", "ba", 64, fullClusterGrows),
		drill("full-cluster-grows-in-three-zones", "abcabc", "bca", 64, fullClusterGrows),
		drill("full-cluster-gets-new-zone", "abcabcab", "d", 64, fullClusterGrows),
		drill("full-cluster-has-slow-leader", "abcabc", "b", 16, fullClusterHasSlowLeader),
	}
}

// fillAllDisks writes a key to each partition, so that every move needs space, and then fills the disks.
func (s *stage) fillAllDisks(partitions int) *fullCluster {
	c := &fullCluster{stage: s}
	c.Wait(10 * time.Second)
	written := make(map[ring.Partition]bool)
	for i := 0; len(written) < partitions; i++ {
		key := fmt.Sprintf("k%d-%d", c.opts.Seed, i)
		if p := ring.PartitionOf(ring.Hash(notes, []byte(key)), partitions); !written[p] {
			written[p] = true
			c.writeKey("n1", key, "first attempt", coordinator.Options{W: coordinator.QuorumAll})
		}
	}
	c.setFree(scarceBytes, c.IDs...)
	return c
}

// fullClusterGrows adds one node, and then the other spares together. Once there is space, the first leaves again.
func fullClusterGrows(c *fullCluster, spares []string) {
	for _, joiners := range [][]string{spares[:1], spares[1:]} {
		for _, id := range joiners {
			c.join(id, "")
		}
		c.expectMoved()
	}
	if !slices.ContainsFunc(c.Node("n2").View().History(), func(m ring.Member) bool { return m.Inserted }) {
		c.Errorf("no join has had to avoid a full disk")
	}
	c.setFree(ampleBytes, c.IDs...)
	c.MustDo(c.Node("n1").Membership().Leave(c.Ctx, spares[0], false))
	c.exclude(spares[0])
	c.expectMoved()
}

// expectMoved waits for the end of a change, and checks that exactly N replicas of each key are left.
func (c *fullCluster) expectMoved() {
	c.awaitMembers()
	c.Wait(detectionDelay)
	var replicas uint64
	for _, id := range c.IDs {
		c.awaitRelease(id)
		replicas += c.Node(id).Keys()
	}
	if want := uint64(3 * len(c.keys)); replicas != want {
		c.Errorf("%v store %d replicas, want %d", c.IDs, replicas, want)
	}
	for _, key := range c.keys {
		c.ExpectNow(sim.Call{Via: "n2", Keyspace: notes, Key: key, Options: strict()}, key)
	}
}

// fullClusterHasSlowLeader delays the ring that avoids the full disks. The join needs no operator, so no node may
// advise to cancel it.
func fullClusterHasSlowLeader(c *fullCluster, spares []string) {
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From == "n1" && r.Message.Kind() == wire.KindMoveState && c.Node("n1").Cluster().Info().Moving {
			return nil, errRefused()
		}
		return r.Send()
	})
	c.join(spares[0], "")
	c.Wait(30 * time.Second)
	for _, id := range c.IDs {
		n := c.Node(id)
		if got := fmt.Sprint(n.Membership().Transfers().Waiting, n.Cluster().Info().Warnings); strings.Contains(got, "cancel") {
			c.Errorf("%s reports the join as blocked: %s", id, got)
		}
	}
	c.Intercept(nil)
	c.expectMoved()
}
