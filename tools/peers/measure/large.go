package measure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"
)

// This file has the modes large and large-cached, which differ only in dynamo's memory. Loading their keys takes
// minutes, and the stores do not fit into memory together. So each store is loaded once, and runs all its rounds
// before the next one starts.
//
// A round begins with idle servers and ends when they are idle again, so it includes the compactions that it causes.

const (
	largeMode  = "large"
	cachedMode = "large-cached"
	// defaultLargeMemory is two fifths of the values that each node stores by default.
	defaultLargeMemory = "400MiB"
	// cachedMemory is about what a node of etcd uses for them.
	cachedMemory = "2300MiB"
	// largeDurationFactor is the length of a round of half reads, as a multiple of -duration.
	largeDurationFactor = 4
	// largeLoaders is the number of clients that load the keys. With one, the servers would wait for it.
	largeLoaders = 4
)

func isLarge(mode string) bool { return mode == largeMode || mode == cachedMode }

// measureLargeModes runs the chosen ones of both modes on a store. They are the same for a store other than
// dynamo, which therefore runs only once.
func (b *bench) measureLargeModes(ctx context.Context, row contender) {
	b.measureLarge(ctx, largeMode, row)
	large, cached := b.resultIndex(largeMode, row), b.resultIndex(cachedMode, row)
	if _, isDynamo := row.open().(*dynamoStore); !isDynamo && large >= 0 && cached >= 0 {
		b.results[cached].Rounds = b.results[large].Rounds
		return
	}
	b.measureLarge(ctx, cachedMode, row)
}

// measureLarge runs all rounds of a mode on one store. A failure discards them all.
func (b *bench) measureLarge(ctx context.Context, mode string, row contender) {
	at := b.resultIndex(mode, row)
	if at < 0 || ctx.Err() != nil {
		return
	}
	open := row.open
	row.open = func() store { return b.configureLarge(open(), mode, row.name) }
	var rounds []figures
	s, err := b.openSession(ctx, row, newJSONDataset(b.LargeKeys, b.ValueBytes))
	if err == nil {
		defer b.closeSession(s, row)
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
}

// configureLarge adjusts a store before its start. Only dynamo gets a memory limit. The others keep an index of
// all keys in memory and size no cache by GOMEMLIMIT, so it would only make them collect garbage more often.
func (b *bench) configureLarge(s store, mode, name string) store {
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
	fmt.Fprintf(s.progress, "%s: loaded %.0f keys/s (and took %.1f s to settle)\n", name, load[batchKeysPerSecond], load[settleSeconds])

	keys := uniform(s.data.keys)
	rounds, err := s.settledRounds(ctx, "half-reads", s.LargeDuration, s.data.mixed(s.Reads, keys))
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

	reads, err := s.settledRounds(ctx, "reads", s.Duration, s.data.mixed(1, keys))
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
	f := figures{failedRequests: float64(failed)}
	if err := s.settle(ctx, f); err != nil {
		return nil, err
	}
	f.divide(batchKeysPerSecond, float64(s.data.keys), (elapsed + busyTime(f)).Seconds())
	after, err := s.store.usage()
	if err != nil {
		return nil, err
	}
	f.divide(cpuPerBatchKey, micros(after.cpu-before.cpu), float64(s.data.keys))
	return f, nil
}

// busyTime returns for how long the servers were busy during the one call of settle that f has recorded.
func busyTime(f figures) time.Duration {
	return max(time.Duration(f[settleSeconds]*float64(time.Second))-settleWindow, 0)
}

// settledRounds warms the store up for a quarter of a round, and then measures all rounds of one load.
func (s *session) settledRounds(ctx context.Context, load string, each time.Duration, do step) ([]figures, error) {
	if err := closedLoop(ctx, s.clients, each/4, do).wrong; err != nil {
		return nil, fmt.Errorf("%s: %w", load, err)
	}
	if err := s.settle(ctx, figures{}); err != nil {
		return nil, err
	}
	waitForProfile := s.startProfile(ctx, load, time.Duration(s.Rounds)*each)
	defer waitForProfile()
	var rounds []figures
	for round := 1; round <= s.Rounds; round++ {
		f := figures{}
		var settleErr error
		_, err := s.measureLoad(f, func() traffic {
			t := closedLoop(ctx, s.clients, each, do)
			settleErr = s.settle(ctx, f)
			t.elapsed += busyTime(f)
			return t
		})
		if err := errors.Join(err, settleErr); err != nil {
			return nil, fmt.Errorf("%s, round %d: %w", load, round, err)
		}
		fmt.Fprintf(s.progress, "  %s, round %d of %d: %.1f %s\n", load, round, s.Rounds, f[opsPerSecond], opsPerSecond)
		rounds = append(rounds, f)
	}
	return rounds, nil
}
