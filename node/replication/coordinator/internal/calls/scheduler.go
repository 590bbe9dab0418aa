package calls

import (
	"container/heap"
	"slices"
	"sync"
	"time"
)

// Now reads the clock that timers and context deadlines use. Unlike Settings.Now, it cannot be
// replaced.
func Now() time.Time { return time.Now() }

// Earlier returns the earlier of two times.
func Earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// Scheduled is a fanout or a peerCall.
type Scheduled interface {
	// Check handles the passing of time. It must not block, and may still be called once after
	// scheduler.Remove.
	Check()
}

// Scheduler checks unanswered requests when they are due. Most requests end before their first check, so
// they share one timer instead of starting and stopping their own. The lock of a request is taken before
// the scheduler's.
type Scheduler struct {
	mu struct {
		sync.Mutex
		queue slotHeap
		timer *time.Timer
		// firesAt is no later than the first check. It is zero while the timer is idle.
		firesAt time.Time
	}
}

// Slot is the place of a request in the scheduler. It is a field of its owner, so that scheduling
// does not allocate.
type Slot struct {
	Owner  Scheduled
	due    time.Time
	index  int
	queued bool
}

// Add schedules one check for a slot that is not in the queue.
func (s *Scheduler) Add(slot *Slot, due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	slot.due = due
	heap.Push(&s.mu.queue, slot)
	if s.mu.firesAt.IsZero() || due.Before(s.mu.firesAt) {
		s.setTimerLocked(due)
	}
}

// Remove cancels the check of a slot, if one is scheduled.
func (s *Scheduler) Remove(slot *Slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slot.queued {
		heap.Remove(&s.mu.queue, slot.index)
	}
	// Stop a timer that is about to fire with nothing to do. A read's first check is due within
	// milliseconds, so a lightly loaded node would otherwise wake up after every read.
	if len(s.mu.queue) == 0 && !s.mu.firesAt.IsZero() && time.Until(s.mu.firesAt) < CheckInterval {
		s.mu.timer.Stop()
		s.mu.firesAt = time.Time{}
	}
}

// Stop must be called after all requests have ended.
func (s *Scheduler) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.timer != nil {
		s.mu.timer.Stop()
	}
}

func (s *Scheduler) setTimerLocked(at time.Time) {
	s.mu.firesAt = at
	if s.mu.timer == nil {
		s.mu.timer = time.AfterFunc(time.Until(at), s.fire)
	} else {
		s.mu.timer.Reset(time.Until(at))
	}
}

func (s *Scheduler) fire() {
	var due []Scheduled
	s.mu.Lock()
	now := Now()
	for len(s.mu.queue) > 0 && !s.mu.queue[0].due.After(now) {
		due = append(due, heap.Pop(&s.mu.queue).(*Slot).Owner)
	}
	s.mu.firesAt = time.Time{}
	if len(s.mu.queue) > 0 {
		s.setTimerLocked(s.mu.queue[0].due)
	}
	s.mu.Unlock()
	// The checks run without the lock, because they schedule the next ones.
	for _, request := range due {
		request.Check()
	}
}

// slotHeap implements heap.Interface, ordered by the time of the next check.
type slotHeap []*Slot

func (h slotHeap) Len() int           { return len(h) }
func (h slotHeap) Less(i, j int) bool { return h[i].due.Before(h[j].due) }

func (h slotHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *slotHeap) Push(x any) {
	slot := x.(*Slot)
	slot.index = len(*h)
	slot.queued = true
	*h = append(*h, slot)
}

func (h *slotHeap) Pop() any {
	last := len(*h) - 1
	slot := (*h)[last]
	slot.queued = false
	*h = slices.Delete(*h, last, last+1)
	return slot
}
