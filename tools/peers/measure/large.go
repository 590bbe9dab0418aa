package measure

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"
)

// This file has the mode large. Loading its keys takes minutes, so each store is loaded only once. The rounds
// follow each other without a pause, in which a store could compact without being measured.

const (
	largeMode = "large"
	// defaultLargeMemory is two fifths of the values that each node stores by default.
	defaultLargeMemory = "400MiB"
	// largeDurationFactor is the length of a round of half reads, as a multiple of -duration.
	largeDurationFactor = 4
	// largeLoaders is the number of clients that load the keys. With one, the servers would wait for it.
	largeLoaders = 4
)

// measureLarge runs all rounds on one store. A failure discards them all.
func (b *bench) measureLarge(ctx context.Context, row contender) {
	at := b.resultIndex(largeMode, row)
	if at < 0 || ctx.Err() != nil {
		return
	}
	open := row.open
	row.open = func() store { return b.configureLarge(open(), row.name) }
	var rounds []figures
	s, err := b.openSession(ctx, row, newJSONDataset(b.LargeKeys, b.ValueBytes))
	if err == nil {
		defer b.closeSession(s, row)
		rounds, err = s.largeRounds(ctx, row.name)
	}
	if ctx.Err() != nil {
		return // interrupted
	}
	if err != nil {
		b.recordFailure(largeMode, row, 0, err)
		return
	}
	b.results[at].Rounds = rounds
}

// configureLarge adjusts a store before its start. Only dynamo gets a memory limit. The others keep an index of
// all keys in memory and size no cache by GOMEMLIMIT, so it would only make them collect garbage more often.
func (b *bench) configureLarge(s store, name string) store {
	switch s := s.(type) {
	case *dynamoStore:
		s.memory = b.LargeMemory
		s.profiler = profiler{dir: b.profiles, store: name}
	case *etcdStore:
		// A compaction visits every key, so at the usual interval etcd would compact all the time.
		// With this one, it compacts once during the rounds of half reads.
		s.retention = time.Duration(b.Rounds) * b.LargeDuration
	}
	return s
}

// largeRounds returns the figures of each round. Those that are measured only once are in the first.
func (s *session) largeRounds(ctx context.Context, name string) ([]figures, error) {
	load, err := s.measureInitialLoad(ctx)
	if err != nil {
		return nil, fmt.Errorf("failed to write the keys: %w", err)
	}
	fmt.Fprintf(s.progress, "large, %s: loaded %.0f keys/s (and took %.1f s to settle)\n", name, load[batchKeysPerSecond], load[settleSeconds])

	keys := uniform(s.data.keys)
	rounds, err := s.consecutiveRounds(ctx, "half-reads", s.LargeDuration, s.data.mixed(s.Reads, keys))
	if err != nil {
		return nil, err
	}
	load[failedRequests] += rounds[0][failedRequests]
	maps.Copy(rounds[0], load)
	if s.Brief {
		return rounds, nil
	}

	puts, err := s.measureSide(ctx, s.data.mixed(0, keys))
	if err != nil {
		return nil, err
	}
	rounds[0][cpuPerPut] = puts[cpuPerOp]
	rounds[0][failedRequests] += puts[failedRequests]

	if err := s.settle(ctx, rounds[0]); err != nil {
		return nil, err
	}
	reads, err := s.consecutiveRounds(ctx, "reads", s.Duration, s.data.mixed(1, keys))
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

// measureInitialLoad writes every key, and lets the store settle. The rate ends with the last answer, but the
// CPU time includes the compactions after it.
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
	f := figures{failedRequests: float64(failed)}
	f.divide(batchKeysPerSecond, float64(s.data.keys), elapsed.Seconds())
	if err := s.settle(ctx, f); err != nil {
		return nil, err
	}
	after, err := s.store.usage()
	if err != nil {
		return nil, err
	}
	f.divide(cpuPerBatchKey, micros(after.cpu-before.cpu), float64(s.data.keys))
	return f, nil
}

// consecutiveRounds warms the store up for a quarter of a round, and then measures all rounds of one load.
func (s *session) consecutiveRounds(ctx context.Context, load string, each time.Duration, do step) ([]figures, error) {
	if err := closedLoop(ctx, s.clients, each/4, do).wrong; err != nil {
		return nil, fmt.Errorf("%s: %w", load, err)
	}
	waitForProfile := s.startProfile(ctx, load, time.Duration(s.Rounds)*each)
	defer waitForProfile()
	var rounds []figures
	for round := 1; round <= s.Rounds; round++ {
		f := figures{}
		if _, err := s.measureLoad(f, func() traffic { return closedLoop(ctx, s.clients, each, do) }); err != nil {
			return nil, fmt.Errorf("%s, round %d: %w", load, round, err)
		}
		fmt.Fprintf(s.progress, "  %s, round %d of %d: %.1f %s\n", load, round, s.Rounds, f[opsPerSecond], opsPerSecond)
		rounds = append(rounds, f)
	}
	return rounds, nil
}
