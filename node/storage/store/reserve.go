package store

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/background"
)

// The reserve is the free space below the watermark. Each kind of write must leave room for the
// kinds that turn it into free space again:
//
//	write                  must leave free
//	values                 the watermark, and room to flush
//	values in progress     1/valueShare of the watermark, and room to flush
//	deletes                1/criticalShare of the watermark, and room to flush
//	compactions            1/compactionShare of the watermark, and room to flush
//	flushes                1/flushShare of the watermark, at most maxFlushFloor
//	journal and manifest   nothing; they also get the ballast, and then wait for space
//
// Compactions fit into their share because layout.go limits their size.
const (
	valueShare      = 2
	criticalShare   = 4
	compactionShare = 16
	flushShare      = 32
	maxFlushFloor   = 1 << 20

	// spaceRetryInterval is how often a write that waits for space is tried again.
	spaceRetryInterval = 100 * time.Millisecond
	// keptForStart is the number of small ballast files that Close leaves for the next Open.
	keptForStart = 2
)

// errReserved is the error of a flush or compaction that must leave the remaining space to others.
var errReserved = fmt.Errorf("the remaining space is reserved: %w", syscall.ENOSPC)

// waitingWrites tracks the writes of the journal and the manifest that wait for space.
type waitingWrites struct {
	count atomic.Int64
	// some points to a channel that is closed while count is positive.
	some atomic.Pointer[chan struct{}]
	mu   sync.Mutex
}

func (w *waitingWrites) add(n int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch count := w.count.Add(n); {
	case count == 0:
		ch := make(chan struct{})
		w.some.Store(&ch)
	case count == n: // this is the first waiting write
		close(*w.some.Load())
	}
}

// blocked returns a channel that is closed once a write waits for space.
func (g *spaceGuard) blocked() <-chan struct{} {
	if g == nil {
		return nil
	}
	return *g.waiting.some.Load()
}

// isBlocked reports whether a write waits for space.
func (g *spaceGuard) isBlocked() bool { return g != nil && g.waiting.count.Load() > 0 }

// checkBlocked returns ErrDiskFull while a write waits for space.
func (g *spaceGuard) checkBlocked() error {
	if !g.isBlocked() {
		return nil
	}
	return g.refuse()
}

// admitChange charges a change with its actual size, and refuses it if it would take the room of
// later kinds of writes. CheckSpace alone cannot ensure that: many writes may pass it before the
// first is applied, expiry does not pass it, and in a keyspace with ancestors a tombstone can be as
// large as the value.
//
// If space is critically low, a few small changes are admitted after each compaction, so that expiry
// can still free space.
func (g *spaceGuard) admitChange(c *change) error {
	if g == nil || (len(c.evicted) == 0 && bytes.Equal(c.from.raw, c.to.raw)) {
		return nil
	}
	size := 3*len(c.key) + len(c.to.raw) + dirtyOverheadBytes
	for i := range c.evicted {
		size += len(c.evicted[i].Bytes) + typicalEntryOverhead
	}
	cost := writeCost * int64(size)
	// floor is the space that the change must leave free. A change that frees space may go lower.
	floor := g.critical
	if c.to.flags&EntryDeleted == 0 && len(c.to.raw) >= c.from.size() {
		floor = g.watermark / valueShare
	}
	if written := g.written.Add(cost); written < g.free.Load()-floor && g.probe(written) {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	// The check resets written, although this change is not on the disk yet. So it is charged again.
	g.check()
	fits := g.written.Add(cost) < g.free.Load()-floor
	allowance := g.watermark / flushShare
	withinAllowance := cost <= allowance && g.reclaimer.replacedBytes.Load() <= allowance
	if fits || withinAllowance {
		return nil
	}
	g.written.Add(-cost)
	return g.refuse()
}

// probe reports whether the disk is still above the watermark. It is cheaper than a check, and reads the
// free space only once in probeBytes. written is the current value of g.written.
func (g *spaceGuard) probe(written int64) bool {
	if written-g.probedAt.Load() < g.probeBytes {
		return true
	}
	g.probedAt.Store(written)
	free, err := g.s.free()
	return err != nil || free > g.watermark
}

// awaitReclaim slows deletes down when they have used a part of the reserve, so that they need not be
// refused. It waits for one round of compactions, or at most for stallAfter.
func (g *spaceGuard) awaitReclaim(ctx context.Context) {
	if g == nil || !g.full.Load() {
		return
	}
	reserveIsLow := g.free.Load()-g.written.Load() <= g.watermark-g.critical
	worthCompacting := g.reclaimer.replacedBytes.Load() > g.watermark/flushShare
	if !reserveIsLow || !worthCompacting {
		return
	}
	timeout := time.NewTimer(stallAfter)
	defer timeout.Stop()
	select {
	case <-g.reclaimer.hurry():
	case <-timeout.C:
	case <-ctx.Done():
	case <-g.stopped:
	}
}

// Claim implements background.Space.
func (g *spaceGuard) Claim(u background.Use, n int) error {
	if g.unclaimed.Add(-int64(n)) > 0 {
		return nil
	}
	floor := g.critical
	switch u {
	case background.Flush:
		floor = min(g.watermark/flushShare, maxFlushFloor)
	case background.Compaction:
		floor = g.watermark/compactionShare + min(g.unflushed.Load(), g.critical)
	case background.Padding:
	}
	if free, err := g.s.free(); err == nil && free-int64(n) < floor {
		return errReserved
	}
	return nil
}

// Retry implements background.Space. It gives up during Open and Close, which must not hang.
func (g *spaceGuard) Retry(n int, write func() error) error {
	err := g.retryWithBallast(n, write(), write)
	if !disk.NoSpace(err) || !g.started.Load() {
		return err
	}
	g.waiting.add(1)
	defer g.waiting.add(-1)
	for stopped := false; disk.NoSpace(err) && !stopped; {
		select {
		case <-time.After(spaceRetryInterval):
		case <-g.stopped:
			stopped = true
		case <-g.s.failed.ch:
			return err
		}
		err = g.retryWithBallast(n, write(), write)
	}
	return err
}

// retryWithBallast releases space and calls write again while err is that of a full disk. It must not
// take g.mu, because a check may be waiting for this write.
func (g *spaceGuard) retryWithBallast(n int, err error, write func() error) error {
	if !disk.NoSpace(err) {
		return err
	}
	g.exhausted(err)
	for {
		if err = write(); !disk.NoSpace(err) || !g.ballast.ReleaseSmall(n, int(g.keptSmall.Load())) {
			return err
		}
	}
}

// exhausted refuses further writes without waiting for the next check, because one has failed with
// err on a full disk. It releases the space that is only kept for this case or for speed.
func (g *spaceGuard) exhausted(err error) {
	if g == nil {
		return
	}
	g.free.Store(0)
	g.unclaimed.Store(0)
	g.setFull("err", err)
	g.ballast.ReleaseMain()
	if g.started.Load() {
		g.s.journal.DropSpare()
	}
}
