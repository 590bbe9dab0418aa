package measure

import (
	"cmp"
	"context"
	"fmt"

	dynamo "dynamo/client"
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

// withStaleReads returns a step in which one replica answers each read, as in NATS and Redis.
func withStaleReads(do step) step {
	return withConn(do, func(c conn) conn {
		if r, ok := c.(quorumReader); ok {
			return staleReader{c, r}
		}
		return c
	})
}

type staleReader struct {
	conn
	reader quorumReader
}

func (r staleReader) get(ctx context.Context, key string) error {
	return r.reader.getFromOneReplica(ctx, key)
}

// withoutIdempotencyKeys returns a step in which dynamo's batches cannot be repeated safely, as in the other stores.
func withoutIdempotencyKeys(do step) step {
	return withConn(do, func(c conn) conn {
		if d, ok := c.(*dynamoConn); ok {
			return unkeyedWriter{d}
		}
		return c
	})
}

type unkeyedWriter struct{ *dynamoConn }

func (w unkeyedWriter) putAll(ctx context.Context, batch []entry) error {
	return w.putBatch(ctx, batch, dynamo.BatchOptions{NoRetry: true})
}

// withConn returns a step whose client uses a variant of its connection.
func withConn(do step, variant func(conn) conn) step {
	return func(ctx context.Context, c *client) (bool, error) {
		changed := *c
		changed.conn = variant(c.conn)
		return do(ctx, &changed)
	}
}

// mixedOneReplica is the mixed load with reads that one replica answers.
func mixedOneReplica(ctx context.Context, s *session) (figures, error) {
	if err := s.loadKeys(ctx); err != nil {
		return nil, err
	}
	return s.measureSteps(ctx, withStaleReads(s.data.mixed(s.Reads, uniform(s.data.keys))))
}

// readOneReplica is YCSB's workload C with reads that one replica answers.
func readOneReplica(ctx context.Context, s *session) (figures, error) {
	if err := s.loadKeys(ctx); err != nil {
		return nil, err
	}
	return s.measureSteps(ctx, withStaleReads(s.data.mixed(1, scrambledZipfian(s.data.keys))))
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
	if err := s.measureBatches(ctx, s.data.batches(), f); err != nil {
		return nil, err
	}
	f.divide(batchToSingle, f[batchKeysPerSecond], f[singleKeysPerSecond])
	return f, nil
}

func unkeyedBatches(ctx context.Context, s *session) (figures, error) {
	if err := s.loadKeys(ctx); err != nil {
		return nil, err
	}
	f := figures{}
	return f, s.measureBatches(ctx, withoutIdempotencyKeys(s.data.batches()), f)
}

// measureBatches measures a load of batches, and adds its figures to f.
func (s *session) measureBatches(ctx context.Context, do step, f figures) error {
	senders := s.clients[:min(s.BatchClients, len(s.clients))]
	batches, err := s.settleAndMeasure(ctx, senders, cmp.Or(s.BatchDuration, s.Duration), do)
	if err != nil {
		return fmt.Errorf("batches: %w", err)
	}
	for _, m := range []metric{settleSeconds, loadSeconds, checkpoints, peakMemory, backgroundPercent, othersCores} {
		if v, isMeasured := batches[m]; isMeasured {
			f[m] = v
		}
	}
	f[failedRequests] += batches[failedRequests]
	f[batchKeysPerSecond] = batches[opsPerSecond] * batchKeys
	f[cpuPerBatchKey] = batches[cpuPerOp] / batchKeys
	return nil
}
