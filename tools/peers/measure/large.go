package measure

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"
)

// This file has the modes large and large-cached, which differ only in dynamo's memory. Loading their keys takes
// minutes, so each store is loaded once for all its rounds. The stores rarely fit into memory together, so they run
// one after the other, unless -large-together is set.

const (
	largeMode  = "large"
	cachedMode = "large-cached"
	// defaultLargeMemory is two fifths of the values that each node stores by default.
	defaultLargeMemory = "400MiB"
	// cachedMemory is about what a node of etcd uses for them.
	cachedMemory = "2300MiB"
	// largeDurationFactor is the length of a round of half reads, as a multiple of a given -duration.
	largeDurationFactor = 4
	// largeLoaders is the number of clients that load the keys. With one, the servers would wait for it.
	largeLoaders = 4
)

func isLarge(mode string) bool { return mode == largeMode || mode == cachedMode }

// measureLargeModes runs the chosen ones of both modes.
func (b *bench) measureLargeModes(ctx context.Context, rows []contender) {
	if b.LargeTogether {
		b.measureLarge(ctx, largeMode, rows...)
		b.measureLarge(ctx, cachedMode, rows...)
		return
	}
	for _, row := range rows {
		b.measureLarge(ctx, largeMode, row)
		large, cached := b.resultIndex(largeMode, row), b.resultIndex(cachedMode, row)
		// The modes are the same for a store other than dynamo, which therefore runs only once.
		if _, isDynamo := row.open().(*dynamoStore); !isDynamo && large >= 0 && cached >= 0 {
			b.results[cached].Rounds = b.results[large].Rounds
			continue
		}
		b.measureLarge(ctx, cachedMode, row)
	}
}

// measureLarge runs all rounds of a mode on stores that take turns. A failure discards all rounds of its store.
func (b *bench) measureLarge(ctx context.Context, mode string, rows ...contender) {
	takeTurns(len(rows), 0, func(i int, yield func()) {
		row := rows[i]
		at := b.resultIndex(mode, row)
		if at < 0 || ctx.Err() != nil {
			return
		}
		row.open = func() store { return b.configureLarge(rows[i].open(), mode, row.name, len(rows)) }
		var rounds []figures
		s, err := b.openSession(ctx, row, newJSONDataset(b.LargeKeys, b.ValueBytes))
		if err == nil {
			defer b.closeSession(s, row)
			s.yield = yield
			rounds, err = s.largeRounds(ctx, mode+", "+row.name)
		}
		if ctx.Err() != nil {
			return // interrupted
		}
		if err != nil {
			b.recordFailure(mode, row, 0, err)
			return
		}
		b.results[at].Rounds = rounds
	})
}

// configureLarge adjusts a store before its start. Only dynamo gets a memory limit. The others keep an index of
// all keys in memory and size no cache by GOMEMLIMIT, so it would only make them collect garbage more often.
func (b *bench) configureLarge(s store, mode, name string, storesInTurn int) store {
	switch s := s.(type) {
	case *dynamoStore:
		s.memory = b.memoryIn(mode)
		if mode == cachedMode {
			name += "-cached"
		}
		s.profiler = profiler{dir: b.profiles, store: name}
	case *etcdStore:
		// A compaction visits every key, so at the usual interval etcd would compact all the time.
		// With this one, it compacts once during the rounds of half reads.
		s.retention = time.Duration(storesInTurn*b.Rounds) * b.LargeDuration
	}
	return s
}

// largeRounds returns the figures of each round. Those that are measured only once are in the first.
func (s *session) largeRounds(ctx context.Context, name string) ([]figures, error) {
	load, err := s.measureInitialLoad(ctx)
	if err != nil {
		return nil, fmt.Errorf("failed to write the keys: %w", err)
	}
	fmt.Fprintf(s.progress, "%s: loaded %.0f keys/s (and took %.1f s to settle)\n", name, load[batchKeysPerSecond], load[settleSeconds])
	s.yield() // the other stores load their keys

	keys := uniform(s.data.keys)
	rounds, err := s.measureRounds(ctx, name, "half-reads", s.LargeDuration, s.data.mixed(s.Reads, keys))
	if err != nil {
		return nil, err
	}
	load[failedRequests] += rounds[0][failedRequests]
	maps.Copy(rounds[0], load)
	if s.Brief {
		return rounds, nil
	}

	puts, err := s.measureTurns(ctx, s.clients, s.sideDuration(), noExtension, s.data.mixed(0, keys))
	if err != nil {
		return nil, err
	}
	rounds[0][cpuPerPut] = puts[cpuPerOp]
	rounds[0][failedRequests] += puts[failedRequests]

	reads, err := s.measureRounds(ctx, name, "reads", s.Duration, s.data.mixed(1, keys))
	if err != nil {
		return nil, err
	}
	for i, f := range rounds {
		f[getsPerSecond] = reads[i][opsPerSecond]
		f[cpuPerGet] = reads[i][cpuPerOp]
		f[peakMemory] = reads[i][peakMemory]
		f[failedRequests] += reads[i][failedRequests]
	}
	return rounds, nil
}

// measureInitialLoad writes every key, and lets the store settle.
func (s *session) measureInitialLoad(ctx context.Context) (figures, error) {
	before, err := s.store.usage()
	if err != nil {
		return nil, err
	}
	waitForProfile := func() {}
	newEntry := func(n int, rnd *rand.Rand) entry {
		if n == s.data.keys*2/3 { // a profile of the start would show a small store
			waitForProfile = s.startProfile(ctx, "load", s.LargeDuration)
		}
		return s.data.entry(n, rnd)
	}
	begin := time.Now()
	failed, err := fillInBatches(ctx, s.clients[:min(largeLoaders, len(s.clients))], s.data.keys, newEntry, s.progress)
	elapsed := time.Since(begin)
	defer waitForProfile()
	if err != nil {
		return nil, err
	}
	waited, err := s.settle(ctx)
	if err != nil {
		return nil, err
	}
	busy := max(waited-settleWindow, 0) // the last window was idle
	f := figures{failedRequests: float64(failed), settleSeconds: waited.Seconds()}
	f.divide(batchKeysPerSecond, float64(s.data.keys), (elapsed + busy).Seconds())
	after, err := s.store.usage()
	if err != nil {
		return nil, err
	}
	f.divide(cpuPerBatchKey, micros(after.cpu-before.cpu), float64(s.data.keys))
	return f, nil
}

// measureRounds warms the store up for a quarter of a round, and then measures all rounds of one load.
func (s *session) measureRounds(ctx context.Context, name, load string, each time.Duration, do step) ([]figures, error) {
	if err := s.warmUp(ctx, s.clients, each/4, do); err != nil {
		return nil, fmt.Errorf("%s: %w", load, err)
	}
	waitForProfile := s.startProfile(ctx, load, time.Duration(s.Rounds)*each)
	defer waitForProfile()
	var rounds []figures
	for round := 1; round <= s.Rounds; round++ {
		f, err := s.measureTurns(ctx, s.clients, each, noExtension, do)
		if err != nil {
			return nil, fmt.Errorf("%s, round %d: %w", load, round, err)
		}
		fmt.Fprintf(s.progress, "%s: %s, round %d of %d: %.1f %s\n", name, load, round, s.Rounds, f[opsPerSecond], opsPerSecond)
		rounds = append(rounds, f)
	}
	return rounds, nil
}
