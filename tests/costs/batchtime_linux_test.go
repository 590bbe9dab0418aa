package costs

import (
	"fmt"
	"testing"
	"time"

	dynamo "dynamo/client"
	"dynamo/internal/assert"
)

// TestBatchTime prints a table: what batches of 1,000 lines take on three real nodes,
// in a strict keyspace with merge rules.
func TestBatchTime(t *testing.T) {
	if *timedBinary == "" {
		t.Skip(`run by "make bench SCOPE=batches"`)
	}
	const lines = 1000
	rules := resolverFile{content: []byte("items.*: sum\n"), extension: ".yaml"}
	c := startTimedCluster(t, "", []cartResolver{{name: "carts", resolverFile: rules}})
	user := c.Client(c.Nodes[0].ID)
	add := dynamo.BatchItem{Op: dynamo.BatchApply, Value: []byte(`{"add":{"items.tea":1}}`)}
	fmt.Println("| lines | a second | CPU time of each |\n| --- | --- | --- |")
	for _, load := range []struct {
		name string
		keys int
		item dynamo.BatchItem
	}{
		{"puts of new keys", lines, dynamo.BatchItem{Op: dynamo.BatchPut, Value: []byte(`{"items":{"tea":1}}`)}},
		{"operations on 1,000 keys", lines, add},
		{"operations on one key", 1, add},
		{"deletes", lines, dynamo.BatchItem{Op: dynamo.BatchDelete}},
	} {
		start, cpuBefore := time.Now(), c.cpu()
		for round := range *timedRounds {
			items := make([]dynamo.BatchItem, lines)
			for i := range items {
				items[i] = load.item
				items[i].Key = fmt.Sprint(round, "/", i%load.keys)
			}
			_, err := user.Batch(t.Context(), "carts", items, dynamo.BatchOptions{})
			assert.OK(t, err)
		}
		elapsed, total := time.Since(start), float64(*timedRounds*lines)
		c.awaitIdle(5 * time.Millisecond) // the third replica may still be writing
		fmt.Printf("| %s | %.0f | %.0f µs |\n", load.name, total/elapsed.Seconds(), float64((c.cpu()-cpuBefore).Microseconds())/total)
	}
}
