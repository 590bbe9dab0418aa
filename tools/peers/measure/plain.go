package measure

import (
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
	reads := s.data.mixed(1, uniform(s.data.keys))
	if err := s.warmUp(ctx, figures{}, s.clients, reads); err != nil {
		return nil, err
	}
	gets, err := s.measureSide(ctx, reads)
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
	f := figures{saturatedPutsPerSecond: saturated[opsPerSecond], offeredPutsPerSecond: saturated[opsPerSecond] / 2}
	if err := s.settle(ctx, f); err != nil {
		return nil, err
	}
	if _, err := s.measureLoad(f, func() traffic {
		return openLoop(ctx, s.clients, f[offeredPutsPerSecond], s.Duration, s.data.mixed(0, uniform(s.data.keys)))
	}); err != nil {
		return nil, err
	}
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
	// Loading the keys in batches was the warm-up.
	if err := s.settle(ctx, f); err != nil {
		return nil, err
	}
	batches := figures{}
	if _, err := s.measureLoad(batches, func() traffic {
		return closedLoop(ctx, s.clients[:min(s.BatchClients, len(s.clients))], s.Duration, s.data.batches())
	}); err != nil {
		return nil, fmt.Errorf("batches: %w", err)
	}
	f[failedRequests] += batches[failedRequests]
	f[peakMemory] = batches[peakMemory]
	f[batchKeysPerSecond] = batches[opsPerSecond] * batchKeys
	f[cpuPerBatchKey] = batches[cpuPerOp] / batchKeys
	f.divide(batchToSingle, f[batchKeysPerSecond], f[singleKeysPerSecond])
	return f, nil
}
