package measure

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// journalingStore is a memoryStore that finishes a checkpoint after each putsPerCheckpoint single writes.
type journalingStore struct {
	memoryStore
	putsPerCheckpoint int64
	puts              atomic.Int64
}

func (j *journalingStore) start(ctx context.Context, dir string) error {
	j.puts.Store(0)
	return j.memoryStore.start(ctx, dir)
}

func (j *journalingStore) dial(context.Context, int) (conn, error) { return j, nil }

func (j *journalingStore) put(ctx context.Context, e entry) error {
	j.puts.Add(1)
	return j.memoryStore.put(ctx, e)
}

func (j *journalingStore) countCheckpoints(context.Context) (float64, error) {
	return float64(j.puts.Load() / j.putsPerCheckpoint), nil
}

// The load mixed writes about 800 times a second, and runModesOn sets a duration of 2 s.
func TestLastingLoadEndsWithACheckpoint(t *testing.T) {
	for _, test := range []struct {
		name, args           string
		putsPerCheckpoint    int64
		seconds, checkpoints float64
	}{
		{"not lasting", "mixed -brief", 5300, 2, 0},
		{"first checkpoint", "mixed -lasting", 5300, 7, 1},
		{"writes after a checkpoint", "mixed -lasting -duration 5s", 3000, 8, 2},
		{"only reads", "ycsb-c -lasting", 5300, 2, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := runModesOn(t, test.args, &journalingStore{putsPerCheckpoint: test.putsPerCheckpoint}, &memoryStore{})
				own, other := b.results[0].Medians, b.results[1].Medians
				if own[loadSeconds] != test.seconds || own[checkpoints] != test.checkpoints {
					t.Errorf("%v s with %v checkpoints, want %v s with %v; failures: %v", own[loadSeconds], own[checkpoints], test.seconds, test.checkpoints, b.failures)
				}
				if other[loadSeconds] != own[loadSeconds] {
					t.Errorf("the other store was measured for %v s, want %v s", other[loadSeconds], own[loadSeconds])
				}
			})
		})
	}
}

func TestLastingLoadDoesNotPayForEarlierModes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &journalingStore{putsPerCheckpoint: 5300}
		b := runModesOn(t, "mixed,ycsb-a -lasting", j)
		if first, second := b.results[0].Medians[loadSeconds], b.results[1].Medians[loadSeconds]; j.starts != 2 || first != second {
			t.Errorf("%d starts, and loads of %v and %v s; want 2 starts and equal loads", j.starts, first, second)
		}
	})
}

func TestLastingLoadWithoutCheckpointFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := runModesOn(t, "mixed -lasting -clients 1", &journalingStore{putsPerCheckpoint: 1 << 40}, &memoryStore{})
		if len(b.failures) != 1 || !strings.Contains(b.failures[0].Error, "checkpoint") || b.results[0].complete() {
			t.Errorf("failures = %v, rounds = %v; want the first store to fail for its checkpoint", b.failures, b.results[0].Rounds)
		}
	})
}
