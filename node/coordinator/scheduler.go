package coordinator

import (
	"container/heap"
	"slices"
	"sync"
	"time"
)

// timerNow reads the clock that timers and context deadlines use. Unlike Settings.Now, it cannot be
// replaced.
func timerNow() time.Time { return time.Now() }

// scheduler calls fanout.check when it is due. All fanouts share one timer. Most of them finish
// before their first check. A fanout's lock is taken before the scheduler's.
type scheduler struct {
	mu struct {
		sync.Mutex
		queue fanoutHeap
		timer *time.Timer
		// firesAt is no later than the first check. It is zero while the timer is idle.
		firesAt time.Time
	}
}

// schedulerSlot is the position of a fanout in the scheduler.
type schedulerSlot struct {
	due    time.Time
	index  int
	queued bool
}

// add schedules a fanout that is not in the queue.
func (s *scheduler) add(f *fanout, due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.slot.due = due
	heap.Push(&s.mu.queue, f)
	if s.mu.firesAt.IsZero() || due.Before(s.mu.firesAt) {
		s.setTimerLocked(due)
	}
}

func (s *scheduler) remove(f *fanout) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.slot.queued {
		heap.Remove(&s.mu.queue, f.slot.index)
	}
	// Stop a timer that is about to fire with nothing to do. A read's first check is due within
	// milliseconds, so a lightly loaded node would otherwise wake up after every read.
	if len(s.mu.queue) == 0 && !s.mu.firesAt.IsZero() && time.Until(s.mu.firesAt) < checkInterval {
		s.mu.timer.Stop()
		s.mu.firesAt = time.Time{}
	}
}

// stop must be called after all fanouts have finished.
func (s *scheduler) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.timer != nil {
		s.mu.timer.Stop()
	}
}

func (s *scheduler) setTimerLocked(at time.Time) {
	s.mu.firesAt = at
	if s.mu.timer == nil {
		s.mu.timer = time.AfterFunc(time.Until(at), s.fire)
	} else {
		s.mu.timer.Reset(time.Until(at))
	}
}

func (s *scheduler) fire() {
	var due []*fanout
	s.mu.Lock()
	for now := timerNow(); len(s.mu.queue) > 0 && !s.mu.queue[0].slot.due.After(now); {
		due = append(due, heap.Pop(&s.mu.queue).(*fanout))
	}
	s.mu.firesAt = (time.Time{})
	if len(s.mu.queue) > 0 {
		s.setTimerLocked(s.mu.queue[0].slot.due)
	}
	s.mu.Unlock()
	for _, f := range due {
		f.check()
	}
}

// fanoutHeap implements heap.Interface, ordered by the time of the next check.
type fanoutHeap []*fanout

func (h fanoutHeap) Len() int           { return len(h) }
func (h fanoutHeap) Less(i, j int) bool { return h[i].slot.due.Before(h[j].slot.due) }

func (h fanoutHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].slot.index, h[j].slot.index = i, j
}

func (h *fanoutHeap) Push(x any) {
	f := x.(*fanout)
	f.slot.index, f.slot.queued = len(*h), true
	*h = append(*h, f)
}

func (h *fanoutHeap) Pop() any {
	last := len(*h) - 1
	f := (*h)[last]
	f.slot.queued = false
	*h = slices.Delete(*h, last, last+1)
	return f
}
