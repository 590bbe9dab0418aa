package growth

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

var (
	historyKeys   = flag.Int("growth.history", 0, "number of `keys` in each keyspace, such as 256")
	historyBinary = flag.String("growth.history.binary", "", "absolute `path` of the binary to measure (default: build this tree)")
)

// TestHistory prints the cost of reading a cart of 1 KiB and changing one item, in a plain keyspace and
// in one with ancestors, where every key has a full past. The keyspaces take turns, so that a busy
// machine affects both alike.
func TestHistory(t *testing.T) {
	const pastWrites, rounds, changesPerRound = 34, 4, 2048
	const sentSeries = `dynamo_peer_bytes_total{direction="out"}`
	if *historyKeys <= 0 {
		t.Skip("run with -growth.history 256")
	}
	binary := *historyBinary
	if binary == "" {
		var builder testcluster.Builder
		defer builder.Remove()
		binary = builder.Binary(t)
	}
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 3), YAML: `keyspaces:
  - {name: plain, conflict: siblings}
  - {name: ancestors, conflict: resolver, resolver: "builtin:cart", ancestors: true}
`})
	c.Start()
	c.WaitReady()
	keyspaces := []string{"plain", "ancestors"}
	changeCarts(t, c, "plain", 2)
	changeCarts(t, c, "ancestors", pastWrites)

	var cpu [2]time.Duration
	var sent [2]int64
	perKey := max(changesPerRound / *historyKeys, 1)
	for range rounds {
		for i, keyspace := range keyspaces {
			sentBefore, cpuBefore := int64(c.TotalMetric(sentSeries)), clusterCPU(t, c)
			changeCarts(t, c, keyspace, perKey)
			cpu[i] += clusterCPU(t, c) - cpuBefore
			sent[i] += int64(c.TotalMetric(sentSeries)) - sentBefore
		}
	}
	changes := float64(rounds * perKey * *historyKeys)
	fmt.Print("| keyspace | CPU for GET and PUT | against plain | bytes between nodes |\n| --- | --- | --- | --- |\n")
	for i, keyspace := range keyspaces {
		fmt.Printf("| %s | %.0f µs | %.2f | %.0f |\n", keyspace, float64(cpu[i].Microseconds())/changes, cpu[i].Seconds()/cpu[0].Seconds(), float64(sent[i])/changes)
	}
}

// changeCarts changes every key the given number of times, through random nodes.
func changeCarts(t *testing.T, c *testcluster.Cluster, keyspace string, times int) {
	const clients, items = 64, 64
	fields := make([]string, items)
	for i := range fields {
		fields[i] = fmt.Sprintf(`"product-%03d":1`, i)
	}
	const opening = `{"items":{`
	newCart := opening + strings.Join(fields, ",") + "}}"
	change := func(via *client.Client, key string) error {
		v, err := via.Get(t.Context(), keyspace, key, client.CallOptions{})
		if err != nil {
			return err
		}
		if !v.Found {
			v.Bytes = []byte(newCart)
		}
		if len(v.Bytes) != len(newCart) {
			return fmt.Errorf("got %q and %d siblings, want a cart", v.Bytes, len(v.Siblings))
		}
		count := &v.Bytes[len(opening)+(1+rand.IntN(items))*(len(fields[0])+1)-2]
		*count = '1' + (*count-'0')%9
		_, err = via.Put(t.Context(), keyspace, key, v.Bytes, client.CallOptions{Context: v.Context, ContentType: "application/json"})
		return err
	}
	var wg sync.WaitGroup
	for first := range clients {
		wg.Go(func() {
			for range times {
				for key := first; key < *historyKeys && !t.Failed(); key += clients {
					if err := change(c.Client(c.Nodes[rand.IntN(len(c.Nodes))].ID), strconv.Itoa(key)); err != nil {
						t.Errorf("%s/%d: %v", keyspace, key, err)
					}
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}
