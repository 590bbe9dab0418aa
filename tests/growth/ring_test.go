package growth

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/ring"
)

var ringFlag = flag.Bool("growth.ring", false, "compute the balance and data movement of rings with up to 1,000 members")

const replicas = 3

// TestRing prints how evenly rings spread their replicas, and how many a membership change copies.
func TestRing(t *testing.T) {
	if !*ringFlag {
		t.Skip("run with make bench SCOPE=ring")
	}
	fmt.Println("| members | partitions | zones | emptiest and fullest node, to the mean | copied by a join, to the mean | by a leave | time to build |")
	fmt.Println("| --- | --- | --- | --- | --- | --- | --- |")
	for _, size := range []struct{ members, partitions int }{{6, 256}, {30, 256}, {30, 1024}, {100, 4096}, {300, 8192}, {1000, 1024}, {1000, 16384}} {
		for _, zones := range []int{1, 3} {
			// The last member joins later.
			members := make([]ring.Member, size.members)
			for i := range members {
				members[i] = ring.Member{ID: fmt.Sprintf("n%04d", i), Zone: fmt.Sprint("z", i%zones), Weight: 1, Joined: 1}
			}
			members[size.members-1].Joined = 2
			beforeJoin := primaries(t, size.partitions, members[:size.members-1])
			start := time.Now()
			full := primaries(t, size.partitions, members)
			took := time.Since(start)
			members[0].Left = 3
			afterLeave := primaries(t, size.partitions, members)

			counts := make(map[string]float64)
			for _, id := range slices.Concat(full...) {
				counts[id]++
			}
			if len(counts) != size.members {
				t.Errorf("only %d of %d members hold replicas", len(counts), size.members)
			}
			loads, mean := slices.Collect(maps.Values(counts)), float64(replicas*size.partitions)/float64(size.members)
			fmt.Printf("| %d | %d | %d | %.2f, %.2f | %.2f | %.2f | %v |\n", size.members, size.partitions, zones,
				slices.Min(loads)/mean, slices.Max(loads)/mean, copied(beforeJoin, full)/mean, copied(full, afterLeave)/mean, took.Round(time.Millisecond))
		}
	}
}

// primaries builds a ring and returns the primaries of each partition.
func primaries(t *testing.T, partitions int, members []ring.Member) [][]string {
	t.Helper()
	r, err := ring.New(partitions, members)
	assert.OK(t, err)
	out := make([][]string, partitions)
	for p := range out {
		out[p] = slices.Clone(r.PreferenceList(ring.Partition(p))[:replicas])
	}
	return out
}

// copied counts the replicas that are on a new node.
func copied(before, after [][]string) (n float64) {
	for p, nodes := range after {
		for _, id := range nodes {
			if !slices.Contains(before[p], id) {
				n++
			}
		}
	}
	return n
}
