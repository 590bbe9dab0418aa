package changelog

// A reader must learn that the disk was put back to a snapshot, because no scan can report the keys that are gone. But
// a snapshot of a running node looks like a crash, after which readers must be able to go on. So the disk stores a
// bound before it shows a higher stamp to a reader. A crash keeps that bound, and an older snapshot lacks it.
//
// Example: the bound is 7 at the snapshot. Change 8 raises it to 8, and a watcher gets the position 8. The snapshot is
// put back, with the bound 7, so the watcher is beyond it.
//
// A busy disk would sync for each poll. So it stores a bound that is ahead by the changes of about boundInterval,
// and lowers that when they stop. The loss of these few changes goes unnoticed, as it does after a crash.

import (
	"context"
	"sync"
	"time"

	"dynamo/node/model/record"
)

const (
	// boundInterval is about the time between two writes of the bound on a busy disk.
	boundInterval = 100 * time.Millisecond
	// maxBoundWait is how long a slow disk can delay a reader. If it then crashes, that reader must start again.
	maxBoundWait = 100 * time.Millisecond
)

// publisher keeps the stored bound of the current epoch above the stamps that readers have.
type publisher struct {
	epochs epochs
	save   func([]byte) error
	latest func() record.Stamp
	now    func() time.Time
	mu     struct {
		sync.Mutex
		// bound is on the disk. wanted is the highest counter that a reader has asked for.
		bound, wanted uint64
		// lead is how far the last write was ahead of the changes, and savedAt is its end.
		lead    uint64
		savedAt time.Time
		// saved is closed at the end of the write that is due or running, or is nil if there is none.
		saved chan struct{}
		// timer starts the next write.
		timer            *time.Timer
		isSaving, closed bool
	}
}

// Remember makes the log keep track of its epochs on the disk. It must be called before the log is used. stored is the
// last value that save has got, and previous is the epoch of the disk's last run, or 0. save must write durably.
func (l *Log) Remember(stored []byte, previous uint64, now func() time.Time, save func([]byte) error) error {
	known, _ := decodeEpochs(stored) // without them, all earlier epochs count as complete
	l.publisher = &publisher{epochs: known.begin(previous, l.epoch), save: save, latest: l.Latest, now: now}
	return save(l.publisher.epochs.encode())
}

// HasLost reports whether a stamp of this disk is from a state that the disk no longer has.
func (l *Log) HasLost(stamp record.Stamp) bool {
	switch {
	case stamp == record.Stamp{}:
		return false
	case stamp.Epoch < l.firstEpoch || stamp.After(l.Latest()):
		return true
	}
	return stamp.Epoch < l.epoch && l.publisher != nil && l.publisher.epochs.lacks(stamp)
}

// Publish must be called before a reader gets a stamp. It waits until a crash would not make that count as lost.
func (l *Log) Publish(ctx context.Context, stamp record.Stamp) {
	if l.publisher == nil || stamp.Epoch != l.epoch {
		return
	}
	saved := l.publisher.want(stamp.Counter)
	if saved == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxBoundWait)
	defer cancel()
	for ; saved != nil; saved = l.publisher.awaited(stamp.Counter) {
		select {
		case <-saved:
		case <-ctx.Done():
			return
		}
	}
}

// want starts a write unless the bound covers a counter. Its result is that of awaited.
func (p *publisher) want(counter uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if counter <= p.mu.bound {
		return nil
	}
	p.mu.wanted = max(p.mu.wanted, counter)
	if p.mu.saved == nil {
		p.mu.saved = make(chan struct{})
		p.scheduleLocked(0)
	}
	return p.mu.saved
}

// awaited returns the channel of the next write, or nil if the bound covers a counter or the write has failed.
func (p *publisher) awaited(counter uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if counter <= p.mu.bound {
		return nil
	}
	return p.mu.saved
}

func (p *publisher) scheduleLocked(delay time.Duration) {
	switch {
	case p.mu.closed:
	case p.mu.timer == nil:
		p.mu.timer = time.AfterFunc(delay, p.write)
	default:
		p.mu.timer.Reset(delay)
	}
}

// write stores a new bound, because a reader waits for it, or because the old one is ahead of an idle disk.
func (p *publisher) write() {
	bound, ok := p.beginWrite()
	if !ok {
		return
	}
	err := p.save(p.epochs.endingAt(bound).encode()) // the store reports its own faults

	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.mu.saved)
	p.mu.saved, p.mu.isSaving, p.mu.savedAt = nil, false, p.now()
	if err != nil {
		return
	}
	p.mu.bound = bound
	if p.mu.wanted > bound {
		p.mu.saved = make(chan struct{})
		p.scheduleLocked(0)
	} else if p.mu.lead > 0 {
		p.scheduleLocked(2 * boundInterval)
	}
}

func (p *publisher) beginWrite() (bound uint64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.isSaving {
		return 0, false
	}
	p.mu.isSaving = true
	switch {
	case p.mu.saved == nil:
		p.mu.saved, p.mu.lead = make(chan struct{}), 0
	case p.now().Sub(p.mu.savedAt).Abs() < boundInterval:
		p.mu.lead = 2*p.mu.lead + 1
	default:
		p.mu.lead /= 2
	}
	bound = p.latest().Counter + p.mu.lead
	p.mu.bound = min(p.mu.bound, bound)
	return bound, true
}

func (p *publisher) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.closed = true
	if p.mu.timer != nil {
		p.mu.timer.Stop()
	}
}
