package coordinator

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
)

func TestQueueServesLateWritesLast(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	entry := func(ctx context.Context, task queueTask, lateIn time.Duration) *queueEntry {
		return &queueEntry{task: task, write: write{ctx: ctx}, lateAt: timerNow().Add(lateIn), done: make(chan struct{})}
	}
	abandoned := entry(ended, taskWrite, -time.Hour)
	late := entry(t.Context(), taskWrite, -time.Hour)
	checkpoint := entry(ended, taskCheckpoint, -time.Hour)
	inTime := []*queueEntry{checkpoint}
	for len(inTime) < maxGroupEntries {
		inTime = append(inTime, entry(t.Context(), taskWrite, time.Hour))
	}

	qs := newKeyQueues(nil)
	if group := qs.take(queueID{}, append([]*queueEntry{abandoned, late}, inTime...)); !slices.Equal(group, inTime) {
		t.Error("the first group must have the entries that are in time, in order")
	}
	if group := qs.take(queueID{}, nil); !slices.Equal(group, []*queueEntry{late}) {
		t.Errorf("the second group has %d entries, want only the late write", len(group))
	}
	last := []*queueEntry{entry(ended, taskWrite, -time.Hour)}
	if group := qs.take(queueID{}, last); !slices.Equal(group, last) {
		t.Error("a queue with only abandoned writes ended without a group")
	}
	if !errors.Is(abandoned.err, context.Canceled) {
		t.Errorf("the abandoned write ended with %v", abandoned.err)
	}
}
