package measure

import (
	"cmp"
	"context"
	"fmt"
)

// This file has the loads of plain reads and writes on the session's data set.

// mixedLoad measures the mixed load, and the CPU cost of reads and writes separately.
func mixedLoad(ctx context.Context, s *session) (figures, error) {
	if err := s.loadKeys(ctx); err != nil {
		return nil, err
	}
	mixed := s.data.mixed(s.Reads, uniform(s.data.keys))
	if s.Brief {
		return s.measureSteps(ctx, mixed)
	}

	// The reads come first. After overwrites, they would pay for compactions that start seconds later.
	gets, err := s.settleAndMeasure(ctx, s.clients, s.sideDuration(), s.data.mixed(1, uniform(s.data.keys)))
	if err != nil {
		return nil, err
	}
	f, err := s.measureSteps(ctx, mixed)
	if err != nil {
		return nil, err
	}
	puts, err := s.putsAlone(ctx)
	if err != nil {
		return nil, err
	}
	f[cpuPerGet], f[cpuPerPut] = gets[cpuPerOp], puts[cpuPerOp]
	f[failedRequests] += gets[failedRequests] + puts[failedRequests]
	return f, nil
}

// ycsb returns the YCSB core workload with the given share of reads. The other requests overwrite.
func ycsb(reads float64) func(context.Context, *session) (figures, error) {
	return func(ctx context.Context, s *session) (figures, error) {
		if err := s.loadKeys(ctx); err != nil {
			return nil, err
		}
		return s.measureSteps(ctx, s.data.mixed(reads, scrambledZipfian(s.data.keys)))
	}
}

// quorumReader is a connection whose ordinary reads involve a majority of the replicas.
type quorumReader interface {
	// getFromOneReplica is like get, but the value may be stale.
	getFromOneReplica(ctx context.Context, key string) error
}

// readOneReplica is YCSB's workload C with reads that one replica answers, as NATS and Redis always do.
func readOneReplica(ctx context.Context, s *session) (figures, error) {
	if err := s.loadKeys(ctx); err != nil {
		return nil, err
	}
	draw := scrambledZipfian(s.data.keys)
	return s.measureSteps(ctx, func(ctx context.Context, c *client) (bool, error) {
		key := s.data.entry(draw(c.rnd), c.rnd).key
		if r, ok := c.conn.(quorumReader); ok {
			return true, r.getFromOneReplica(ctx, key)
		}
		return true, c.get(ctx, key)
	})
}

func pacedWrites(ctx context.Context, s *session) (figures, error) {
	if err := s.loadKeys(ctx); err != nil {
		return nil, err
	}
	saturated, err := s.putsAlone(ctx)
	if err != nil {
		return nil, err
	}
	waited, err := s.settle(ctx)
	if err != nil {
		return nil, err
	}
	// This load is a single turn, because pauses would hide the slow answers that it looks for.
	offered := saturated[opsPerSecond] / 2
	var paced sample
	if err := s.measureTurn(ctx, &paced, func() traffic {
		return openLoop(ctx, s.clients, offered, s.Duration, s.data.mixed(0, uniform(s.data.keys)))
	}); err != nil {
		return nil, err
	}
	f, err := s.summarize(paced)
	if err != nil {
		return nil, err
	}
	f[settleSeconds] = waited.Seconds()
	f[saturatedPutsPerSecond] = saturated[opsPerSecond]
	f[offeredPutsPerSecond] = offered
	f[opsPerSecond] = paced.perSecond() // the schedule sets the rate, so background work does not lower it
	f[cpuPerPut] = f[cpuPerOp]
	f.divide(writeTail, f[writeP999], f[writeP50])
	return f, nil
}

func batchesAndSingles(ctx context.Context, s *session) (figures, error) {
	if err := s.loadKeys(ctx); err != nil {
		return nil, err
	}
	f := figures{}
	if !s.Brief {
		singles, err := s.putsAlone(ctx)
		if err != nil {
			return nil, err
		}
		f[singleKeysPerSecond], f[cpuPerPut], f[failedRequests] = singles[opsPerSecond], singles[cpuPerOp], singles[failedRequests]
	}
	senders := s.clients[:min(s.BatchClients, len(s.clients))]
	batches, err := s.settleAndMeasure(ctx, senders, cmp.Or(s.BatchDuration, s.Duration), s.data.batches())
	if err != nil {
		return nil, fmt.Errorf("batches: %w", err)
	}
	f[settleSeconds] = batches[settleSeconds]
	f[failedRequests] += batches[failedRequests]
	f[peakMemory] = batches[peakMemory]
	f[backgroundPercent], f[othersCores] = batches[backgroundPercent], batches[othersCores]
	f[batchKeysPerSecond] = batches[opsPerSecond] * batchKeys
	f[cpuPerBatchKey] = batches[cpuPerOp] / batchKeys
	f.divide(batchToSingle, f[batchKeysPerSecond], f[singleKeysPerSecond])
	return f, nil
}
