package measure

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// mode is one kind of measurement.
type mode struct {
	name     string
	title    func(settings) string
	run      func(context.Context, *session) (figures, error)
	tables   []table
	supports func(store) bool // nil means all stores
}

func modes() []mode {
	mixedTables := []table{
		{perRound: opsPerSecond, columns: []column{
			{"ops/s", opsPerSecond, whole},
			{"ratio", opsPerSecond, ratio},
			{"server CPU us/op", cpuPerOp, tenths},
			{"ratio", cpuPerOp, ratio},
			{"us/GET", cpuPerGet, tenths},
			{"us/PUT", cpuPerPut, tenths},
			{"client us/op", clientCPUPerOp, tenths},
			{"peak MiB", peakMemory, whole},
			{"failed", failedRequests, whole},
		}},
		{columns: []column{
			{"read p50 ms", readP50, millis},
			{"p99", readP99, millis},
			{"p99.9", readP999, millis},
			{"write p50 ms", writeP50, millis},
			{"p99", writeP99, millis},
			{"p99.9", writeP999, millis},
		}},
	}
	return []mode{
		{
			name: "mixed",
			title: func(s settings) string {
				return fmt.Sprintf("mixed: half reads, half writes; %d clients, each sends its next request when the last one is answered", s.Clients)
			},
			run:    mixedLoad,
			tables: mixedTables,
		},
		{
			name: "paced",
			title: func(s settings) string {
				return fmt.Sprintf("paced: writes at half of the rate that saturates the store with %d clients, sent on time whatever the answers", s.Clients)
			},
			run: pacedWrites,
			tables: []table{{perRound: writeTail, columns: []column{
				{"saturated/s", saturatedPutsPerSecond, whole},
				{"offered/s", offeredPutsPerSecond, whole},
				{"answered/s", opsPerSecond, whole},
				{"p50 ms", writeP50, millis},
				{"p99", writeP99, millis},
				{"p99.9", writeP999, millis},
				{"p99.9/p50", writeTail, tenths},
				{"failed", failedRequests, whole},
			}}},
		},
		{
			name: "batch",
			title: func(s settings) string {
				return fmt.Sprintf("batch: keys written by %d client(s) in batches of %d, against single puts by %d clients", s.BatchClients, batchKeys, s.Clients)
			},
			run:      batchesAndSingles,
			supports: hasBatches,
			tables: []table{{perRound: batchKeysPerSecond, columns: []column{
				{"single keys/s", singleKeysPerSecond, whole},
				{"ratio", singleKeysPerSecond, ratio},
				{"batch keys/s", batchKeysPerSecond, whole},
				{"ratio", batchKeysPerSecond, ratio},
				{"batch/single", batchToSingle, hundredths},
				{"failed", failedRequests, whole},
			}}},
		},
		{
			name: "large",
			title: func(s settings) string {
				return fmt.Sprintf("large: the mixed load on %d keys (%d MiB of values)", s.LargeKeys, s.LargeKeys*s.ValueBytes>>20)
			},
			run:      largeLoad,
			supports: hasBatches,
			tables:   mixedTables,
		},
		{
			name: "counter",
			title: func(s settings) string {
				return fmt.Sprintf("counter: %d clients increment one key, by operations in dynamo and by compare-and-set loops elsewhere", s.Clients)
			},
			run:      contendedCounter,
			supports: hasCounter,
			tables: []table{{perRound: opsPerSecond, columns: []column{
				{"increments/s", opsPerSecond, whole},
				{"ratio", opsPerSecond, ratio},
				{"attempts each", attemptsPerOp, tenths},
				{"server CPU us each", cpuPerOp, whole},
				{"p50 ms", writeP50, millis},
				{"p99", writeP99, millis},
				{"failed", failedRequests, whole},
			}}},
		},
	}
}

func hasBatches(s store) bool {
	_, bare := s.(*bareStore)
	return !bare
}

func modeNames() (names []string) {
	for _, m := range modes() {
		names = append(names, m.name)
	}
	return names
}

func modeNamed(name string) mode {
	for _, m := range modes() {
		if m.name == name {
			return m
		}
	}
	panic("no mode " + name) // choose has checked it
}

// session is a running store with connected clients.
type session struct {
	settings
	data  *dataset
	conns []conn
	store store
}

// checkSucceeded returns an error if no request succeeded, which excludes the round.
func (t *traffic) checkSucceeded() error {
	switch {
	case t.ops() > 0:
		return nil
	case t.err == nil:
		return errors.New("no request was answered in time")
	default:
		return fmt.Errorf("no request succeeded: %w", t.err)
	}
}

// measureLoad runs a load and records the server and client CPU time per operation.
func (s *session) measureLoad(f figures, server, client metric, load func() traffic) (traffic, error) {
	before, err := s.store.usage()
	if err != nil {
		return traffic{}, err
	}
	own := ownCPU()
	t := load()
	own = ownCPU() - own
	after, err := s.store.usage()
	if err != nil {
		return t, err
	}
	f[failedRequests] += float64(t.failed)
	if err := t.checkSucceeded(); err != nil {
		return t, err
	}
	f.divide(server, micros(after.cpu-before.cpu), float64(t.ops()))
	if client != "" {
		f.divide(client, micros(own), float64(t.ops()))
	}
	f[peakMemory] = float64(after.peakBytes) / (1 << 20)
	return t, nil
}

func mixedLoad(ctx context.Context, s *session) (figures, error) {
	if err := s.data.fill(ctx, s.conns); err != nil {
		return nil, fmt.Errorf("failed to write the keys: %w", err)
	}
	return measureMixed(ctx, s)
}

// largeLoad is like mixedLoad, but on more data than dynamo caches.
func largeLoad(ctx context.Context, s *session) (figures, error) {
	s.data = newDataset(s.LargeKeys, s.ValueBytes)
	if err := s.data.fillInBatches(ctx, s.conns[0]); err != nil {
		return nil, fmt.Errorf("failed to write the keys: %w", err)
	}
	return measureMixed(ctx, s)
}

// measureMixed measures the mixed load, and then the CPU cost of reads and writes separately.
func measureMixed(ctx context.Context, s *session) (figures, error) {
	closedLoop(ctx, s.conns, s.Duration/4, s.data.mixed(s.Reads)) // warms caches up
	f := figures{}
	t, err := s.measureLoad(f, cpuPerOp, clientCPUPerOp, func() traffic {
		return closedLoop(ctx, s.conns, s.Duration, s.data.mixed(s.Reads))
	})
	if err != nil {
		return nil, err
	}
	f[opsPerSecond] = t.perSecond()
	f.latencies(t.reads, readP50, readP99, readP999)
	f.latencies(t.writes, writeP50, writeP99, writeP999)
	for _, part := range []struct {
		cpu   metric
		reads float64
	}{{cpuPerGet, 1}, {cpuPerPut, 0}} {
		if _, err := s.measureLoad(f, part.cpu, "", func() traffic {
			return closedLoop(ctx, s.conns, s.Duration/2, s.data.mixed(part.reads))
		}); err != nil {
			return nil, err
		}
	}
	return f, nil
}

func pacedWrites(ctx context.Context, s *session) (figures, error) {
	writes := s.data.mixed(0)
	closedLoop(ctx, s.conns, s.Duration/4, writes)
	saturated := closedLoop(ctx, s.conns, s.Duration/2, writes)
	if err := saturated.checkSucceeded(); err != nil {
		return nil, err
	}
	f := figures{saturatedPutsPerSecond: saturated.perSecond(), offeredPutsPerSecond: saturated.perSecond() / 2}
	pause(ctx, time.Second) // let the store drain its backlog
	t, err := s.measureLoad(f, cpuPerPut, clientCPUPerOp, func() traffic {
		return openLoop(ctx, s.conns, f[offeredPutsPerSecond], s.Duration, writes)
	})
	if err != nil {
		return nil, err
	}
	f[opsPerSecond] = t.perSecond()
	f.latencies(t.writes, writeP50, writeP99, writeP999)
	f.divide(writeTail, f[writeP999], f[writeP50])
	return f, nil
}

func batchesAndSingles(ctx context.Context, s *session) (figures, error) {
	writes := s.data.mixed(0)
	closedLoop(ctx, s.conns, s.Duration/4, writes)
	f := figures{}
	singles, err := s.measureLoad(f, cpuPerPut, "", func() traffic {
		return closedLoop(ctx, s.conns, s.Duration, writes)
	})
	if err != nil {
		return nil, err
	}
	batches := closedLoop(ctx, s.conns[:min(s.BatchClients, len(s.conns))], s.Duration, s.data.batches())
	f[failedRequests] += float64(batches.failed)
	if err := batches.checkSucceeded(); err != nil {
		return nil, fmt.Errorf("batches: %w", err)
	}
	f[singleKeysPerSecond] = singles.perSecond()
	f[batchKeysPerSecond] = batches.perSecond() * batchKeys
	f.divide(batchToSingle, f[batchKeysPerSecond], f[singleKeysPerSecond])
	return f, nil
}
