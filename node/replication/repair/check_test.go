package repair

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"dynamo/node/model/ring"
	"dynamo/node/storage/store"
)

// Each partition is due once per scrubPeriod regardless of the polling rate, and only once after a
// long pause.
func TestScrubSchedule(t *testing.T) {
	const q = 256
	began := time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC)
	read := map[ring.Partition]int{}
	last := began
	for now := began; now.Before(began.Add(scrubPeriod)); {
		now = now.Add(7 * time.Minute)
		for _, p := range partitionsToScrub(last, now, q, 12345) {
			read[p]++
		}
		last = now
	}
	if len(read) != q {
		t.Errorf("%d partitions were read, want %d", len(read), q)
	}
	if n := len(partitionsToScrub(began, began.Add(5*scrubPeriod), q, 0)); n != q {
		t.Errorf("after a long pause %d partitions are due, want %d", n, q)
	}
	if due := partitionsToScrub(began, began.Add(-scrubPeriod), q, 0); len(due) != 0 {
		t.Errorf("with a clock that was set back %d partitions are due, want 0", len(due))
	}
}

// fakeChecker records which trees were checked.
type fakeChecker struct {
	trees   []store.TreeID
	checked []store.TreeID
}

func (*fakeChecker) TreesInDoubt() (uint64, bool) { return 0, false }
func (*fakeChecker) TreesChecked(uint64) error    { return nil }
func (s *fakeChecker) Trees() []store.TreeID      { return append([]store.TreeID{}, s.trees...) }
func (s *fakeChecker) CheckTree(_ context.Context, id store.TreeID, _ func(int)) (store.TreeCheck, error) {
	s.checked = append(s.checked, id)
	return store.TreeCheck{}, nil
}

func TestScrubPartitions(t *testing.T) {
	disk := &fakeChecker{trees: []store.TreeID{{Partition: 1, Keyspace: 5}, {Partition: 2, Keyspace: 5}, {Partition: 2, Keyspace: 6}}}
	r := newRepairer(Options{Checker: disk, Now: time.Now, Logger: slog.New(slog.DiscardHandler), Throttle: ThrottleOptions{Now: time.Now}})
	defer r.Close()
	r.scrubPartitions([]ring.Partition{2, 3})
	if len(disk.checked) != 2 || disk.checked[0] != disk.trees[1] || disk.checked[1] != disk.trees[2] {
		t.Errorf("checked %v, want the trees of partition 2", disk.checked)
	}
}
