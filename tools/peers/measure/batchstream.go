package measure

import (
	"context"
	"fmt"
	"sync"
	"time"

	dynamo "dynamo/client"
)

// maxBatchLines is the number of lines that a node takes in one request.
const maxBatchLines = 1000

// batchResult describes the batches that were sent beside the load of a run.
type batchResult struct {
	stored, failed int
	took           time.Duration
}

// startBatches sends one batch of operations after the other, each line to a cart of its own, until stop is called.
// stop waits for the last batch.
func startBatches(ctx context.Context, c *dynamo.Client, lines int) (stop func() batchResult) {
	items := make([]dynamo.BatchItem, lines)
	for i := range items {
		items[i] = dynamo.BatchItem{Op: dynamo.BatchApply, Key: fmt.Sprint("batch-", i), Value: []byte(addAppleOperation)}
	}
	scheduling, stopScheduling := context.WithCancel(ctx)
	began := time.Now()
	var r batchResult
	var running sync.WaitGroup
	running.Go(func() {
		for scheduling.Err() == nil {
			results, err := c.Batch(ctx, strictKeyspace, items, dynamo.BatchOptions{})
			stored := 0
			for _, line := range results {
				if line.Err == nil {
					stored++
				}
			}
			r.stored += stored
			r.failed += lines - stored
			if err != nil {
				pause(scheduling, lateAfter) // a refusal must not start a busy loop
			}
		}
	})
	return func() batchResult {
		stopScheduling()
		running.Wait()
		r.took = time.Since(began)
		return r
	}
}
