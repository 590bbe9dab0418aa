package store

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/internal/logrepeat"
	"dynamo/node/base/concurrent"
	"dynamo/node/storage/store/background"
	"dynamo/node/storage/store/internal/ballast"
)

// This file keeps a node alive on a full disk. Pebble needs free space in order to free space: a delete is a
// write, and takes effect only through a compaction. So writes are refused while some space is still left:
//
//	free space
//	above watermark       all writes are taken
//	below watermark       only deletes are taken; the version log is discarded (history_discard.go)
//	below critical        deletes are refused too, and the ballast is released (package ballast)
//	none                  the journal waits for space (reserve.go)
//
// Reading the free space for each write would be too slow. A periodic check reads it, and writes subtract an
// estimate of their use from the result. A write that would cross the watermark by that estimate runs a check first.
//
// Invariant: the space that accepted writes will still take, in the journal and in tables, counts as used.
//
// Example: the watermark is 100 MiB, 130 MiB are free, and the next flush needs 20 MiB. The headroom is 10 MiB. Each
// byte is written twice, so the next check is due after 5 MiB of writes at the latest.

// ErrDiskFull is returned by [Store.CheckSpace] while free space is below the watermark.
var ErrDiskFull = errors.New("store: the disk is full")

// SpaceLimits define the watermark below which a disk counts as full. The smaller limit applies, and
// 0 in either disables the check.
type SpaceLimits struct {
	MinFreeBytes   int64
	MinFreePercent int
}

const (
	// spaceCheckInterval is the time between checks of the free space. In between, writes estimate
	// their use.
	spaceCheckInterval = 500 * time.Millisecond
	// resumeAfterChecks is the number of consecutive checks that must find space before writes
	// resume.
	resumeAfterChecks = 2
	// writeCost is the disk space per byte written: once in the journal and once in a table.
	writeCost = 2
	// A checkpoint starts when the journal has 1/journalSpaceShare of the space above the watermark, and
	// at least minJournalBytes.
	journalSpaceShare = 8
	minJournalBytes   = 256 << 10
	// minOpenBytes is the space that Open needs before it can retry writes; see spaceGuard.Retry.
	minOpenBytes = 32 << 10
)

// spaceGuard refuses writes before the disk fills up. Unflushed writes and a released ballast are
// subtracted from the free space. reserve.go says who may use the space below the watermark.
type spaceGuard struct {
	s *Store
	// Writes are refused below watermark bytes of free space. Below critical, deletes are refused too
	// and the ballast is released. Both are fixed at Open.
	watermark, critical int64
	// total is the size of the disk at Open.
	total int64
	// probeBytes is the estimated use after which a write reads the free space. If another program fills
	// the disk, the writes that are admitted until then fit into the ballast.
	probeBytes int64

	// full means that all writes but deletes are refused.
	full atomic.Bool
	// free is the space that deletes may count on, as of the last check. Unlike the file system's figure, it
	// excludes unflushed writes, and includes space that running compactions will give back.
	free atomic.Int64
	// headroom is the space above the watermark that other writes may use, as of the last check.
	headroom atomic.Int64
	// unflushed is the space that the next flush needs, as of the last check.
	unflushed atomic.Int64
	// written is the estimated use of space since the last check.
	written atomic.Int64
	// probedAt is the value of written at the last probe.
	probedAt atomic.Int64
	// unclaimed is how much may go into tables before Claim has to read the free space.
	unclaimed atomic.Int64
	refused   atomic.Uint64
	// fullAtMs is when the disk was last found to be full.
	fullAtMs atomic.Int64
	// goodChecks counts the consecutive checks that found enough space while full was set.
	goodChecks atomic.Int32
	// keptSmall is the number of small ballast files that must be left for later.
	keptSmall atomic.Int32
	started   atomic.Bool
	stopped   chan struct{}
	ballast   ballast.Ballast
	layout    layout
	reclaimer reclaimer
	waiting   waitingWrites
	// mu is held during a check.
	mu struct {
		sync.Mutex
		// failing means that the last check could not read the free space.
		failing bool
		// discarded is true if tables of a discarded version log may still be on the disk.
		discarded bool
		// historyBytes is the size of the version log's tables at the last check, including discarded ones.
		historyBytes int64
	}
}

// SpaceStats describes the free disk space, for metrics.
type SpaceStats struct {
	// Guarded is false if the file system does not tell its free space, or no limits are set.
	Guarded bool
	// Free is the usable space, Watermark the level below which writes are refused, and Ballast the
	// size of the reserve, in bytes.
	Free, Watermark, Ballast int64
	// Total is the size of the disk, and Written the estimated use of space that Free does not show yet.
	Total, Written int64
	// Full is true if writes are refused; Refused counts the refused writes.
	Full    bool
	Refused uint64
}

// newSpaceGuard returns nil if there are no limits or the free space is unknown. If space is
// critically low, it releases the ballast so that the database can open.
func newSpaceGuard(s *Store, l SpaceLimits) *spaceGuard {
	if l.MinFreeBytes <= 0 || l.MinFreePercent <= 0 {
		return nil
	}
	free, total, err := s.DiskSpace()
	if err != nil {
		s.log.Info("free disk space is not monitored", "dir", s.dir, "err", err)
		return nil
	}
	g := &spaceGuard{s: s, total: int64(total), stopped: make(chan struct{})}
	g.reclaimer.wake = concurrent.NewSignal()
	g.reclaimer.urgent = concurrent.NewSignal()
	g.watermark = min(l.MinFreeBytes, int64(total/100)*int64(l.MinFreePercent))
	g.critical = g.watermark / criticalShare
	g.ballast.Init(s.fs, s.dir, min(ballast.MaxBytes, int64(total/ballast.DiskShare), g.critical), s.free, s.log)
	g.probeBytes = max(g.ballast.MainBytes(), minJournalBytes)
	g.layout.init(s, g.watermark, int64(total))
	g.waiting.add(0) // creates its channel
	if int64(free) < g.critical {
		g.ballast.ReleaseMain()
	}
	if free, err := s.free(); err == nil && free < minOpenBytes {
		g.ballast.ReleaseSmall(0, 0)
	}
	return g
}

// configure adapts the options of the database to the size of the reserve.
func (g *spaceGuard) configure(p *pebble.Options) {
	if g == nil {
		return
	}
	p.FS = background.SpaceFS{FS: p.FS, Space: g}
	g.layout.configure(p)
	if free, err := g.s.free(); err == nil && free < backlogFactor*g.s.maxJournalBytes() {
		// Flushes may fail, so the replay of the journal must fit into memtables.
		p.MemTableStopWritesThreshold = math.MaxInt16
	}
}

// start runs the first check and starts the background goroutines.
func (g *spaceGuard) start() {
	if g == nil {
		return
	}
	g.keptSmall.Store(int32(g.ballast.SmallHeld() / 2))
	g.mu.Lock()
	g.check()
	g.mu.Unlock()
	g.started.Store(true)
	g.s.ops.Go(g.runReclaimer)
	g.s.ops.Go(func() {
		g.allocateBallast(true)
		t := time.NewTicker(spaceCheckInterval)
		defer t.Stop()
		for {
			select {
			case <-g.stopped:
				return
			case <-g.s.failed.ch:
				return
			case <-t.C:
				g.mu.Lock()
				g.check()
				g.mu.Unlock()
			}
		}
	})
}

// stop signals the goroutines to exit.
func (g *spaceGuard) stop() {
	if g != nil {
		g.keptSmall.Store(min(g.keptSmall.Load(), keptForStart))
		close(g.stopped)
	}
}

// CheckSpace returns ErrDiskFull if there is no space for a write of this size. It is called for
// writes of clients and peers, but not for internal ones. Deletes pass 0, and are refused only if
// space is critically low.
func (s *Store) CheckSpace(bytes int) error {
	g := s.space
	if g == nil || (bytes == 0 && g.free.Load() > g.critical) {
		return nil
	}
	cost := writeCost * int64(bytes)
	if g.full.Load() {
		return g.refuse()
	}
	if g.written.Load()+cost < g.headroom.Load() {
		return nil
	}
	// The estimate may be too high, so read the free space before refusing, unless another write has just done so.
	if s.enter() != nil {
		return nil // the write will fail with the same error
	}
	defer s.exit()
	g.mu.Lock()
	if g.written.Load()+cost >= g.headroom.Load() {
		g.check()
	}
	g.mu.Unlock()
	if g.full.Load() || g.written.Load()+cost > g.headroom.Load() {
		return g.refuse()
	}
	return nil
}

// recentlyFull is how long an operator may take to delete data after the disk has been full.
const recentlyFull = 15 * time.Minute

// RecentlyFull reports whether the disk is full, or has been during the last minutes.
func (s *Store) RecentlyFull() bool {
	g := s.space
	if g == nil {
		return false
	}
	if g.full.Load() {
		g.fullAtMs.Store(s.now().UnixMilli())
	}
	return s.now().Sub(time.UnixMilli(g.fullAtMs.Load())).Abs() < recentlyFull
}

// hintDeliveryTime is how long other nodes usually take to deliver their hints once the disk has space again.
const hintDeliveryTime = 15 * time.Second

// MissesWrites reports whether the disk is full, or has refused a write so recently that its hint may still be pending.
func (s *Store) MissesWrites() bool {
	g := s.space
	if g == nil {
		return false
	}
	if g.full.Load() {
		return true
	}
	fullAtMs := g.fullAtMs.Load()
	return fullAtMs != 0 && s.now().Sub(time.UnixMilli(fullAtMs)).Abs() < hintDeliveryTime
}

// refuse counts a refused write and returns its error.
func (g *spaceGuard) refuse() error {
	g.refused.Add(1)
	g.fullAtMs.Store(g.s.now().UnixMilli())
	return fmt.Errorf("%w: %d MiB are free, and %d MiB must stay free", ErrDiskFull, g.free.Load()>>20, g.watermark>>20)
}

// free returns the free space of the file system.
func (s *Store) free() (int64, error) {
	free, _, err := s.DiskSpace()
	return int64(free), err
}

// check reads the free space, and derives from it the limits that apply until the next check. The caller must
// hold mu and keep the store open; see Store.enter.
func (g *spaceGuard) check() {
	// Read the counters before the free space. A write in between is then counted twice instead of not at all.
	written := g.written.Load()
	j := g.s.journal.Stats()
	// unlogged is the size of the entries that are not in a journal file yet, including those being written.
	unlogged := j.BufferedBytes + max(j.EntryBytes-j.ReplayBytes, 0)
	free, _, err := g.s.DiskSpace()
	if err != nil {
		if !g.mu.failing {
			g.s.log.Error("failed to read the free disk space", "dir", g.s.dir, "err", err)
		}
		g.mu.failing = true
		return
	}
	g.mu.failing = false

	// A compaction gives its space back, so it is no reason to refuse deletes or to release the ballast.
	compacting := g.compactingBytes(int64(free))
	if int64(free)+compacting < g.critical {
		g.ballast.ReleaseMain()
	}

	// left is what will be free once the accepted writes are in tables, and the ballast is back.
	unflushed := g.s.unflushedBytes()
	left := int64(free) - unlogged - unflushed
	if g.ballast.IsOwed() {
		left -= g.ballast.MainBytes()
	}
	if g.waiting.count.Load() > 0 {
		// A write is failing for lack of space. The cause may be a quota, which the free space does not show.
		left, compacting = 0, 0
	}

	// The writes that were counted above are now part of left.
	g.written.Add(-written)
	g.probedAt.Store(0)
	g.unflushed.Store(unflushed)
	g.unclaimed.Store((left - g.watermark) / 2)
	// Deletes may count on the space of running compactions, but only in proportion to the space that is really
	// left, because an iterator may keep the replaced tables for a long time.
	g.free.Store(max(left+min(compacting, left*(compactionShare/criticalShare)), 0))

	// The journal and the version log give way before a client's write is refused.
	canFlush := int64(free) >= unflushed+g.critical
	g.fitJournal(left-g.watermark, canFlush)
	left += g.fitHistory(left - g.watermark)
	// Compactions end a backlog by themselves, so it is no reason to discard the version log.
	left -= g.layout.backlogBytes()
	g.headroom.Store(left - g.watermark)

	switch {
	case left < g.watermark:
		g.setFull("free_bytes", free, "unflushed_bytes", unflushed, "watermark_bytes", g.watermark)
	case !g.full.Load():
		g.allocateBallast(false)
	case g.goodChecks.Add(1) >= resumeAfterChecks:
		// One good check is not enough, or a disk near the watermark would switch back and forth.
		g.full.Store(false)
		g.allocateBallast(false)
		logrepeat.Always(g.s.log).Warn("the disk has space: this node takes writes again", "dir", g.s.dir, "free_bytes", free)
	}
}

// compactingBytes returns the space that running compactions will give back. It returns 0 if so much is free that
// this does not matter.
func (g *spaceGuard) compactingBytes(free int64) int64 {
	if free >= 2*g.watermark {
		return 0
	}
	m := g.s.db.Metrics()
	return min(m.Compact.InProgressBytes+int64(m.Table.ZombieSize+m.Table.ObsoleteSize), g.watermark)
}

// setFull starts to refuse writes. details are logged.
func (g *spaceGuard) setFull(details ...any) {
	g.goodChecks.Store(0)
	if !g.full.Swap(true) {
		logrepeat.Always(g.s.log).With("dir", g.s.dir).Error("the disk is full: this node takes no writes until there is space", details...)
	}
}

// fitJournal makes checkpoints more frequent as the headroom above the watermark shrinks, so that the
// journal is not the reason why writes are refused.
func (g *spaceGuard) fitJournal(headroom int64, canFlush bool) {
	s := g.s
	limit := min(max((headroom+s.journal.Stats().DiskBytes)/journalSpaceShare, minJournalBytes), s.maxJournalBytes())
	if limit < s.maxJournalBytes() {
		s.journal.DropSpare()
	}
	if !canFlush {
		limit = s.maxJournalBytes() // a flush would fail, and take the last space from the journal
	}
	s.checkpoints.journalLimit.Store(limit)
	s.checkBacklog()
}

// allocateBallast creates the ballast as far as the disk stays above the watermark; see
// [ballast.Ballast.Allocate].
func (g *spaceGuard) allocateBallast(renew bool) {
	if !g.full.Load() {
		g.ballast.Allocate(g.watermark, renew)
		g.keptSmall.Store(int32(g.ballast.SmallHeld() / 2))
	}
}

// makeRoom releases the ballast if the checkpoint of Open or Close needs its space.
func (g *spaceGuard) makeRoom() {
	if g == nil {
		return
	}
	if free, err := g.s.free(); err == nil && free < g.s.unflushedBytes()+g.critical {
		g.s.journal.DropSpare()
		g.ballast.ReleaseMain()
	}
}

// Space returns the current disk space statistics.
func (s *Store) Space() SpaceStats {
	g := s.space
	if g == nil {
		return SpaceStats{}
	}
	st := SpaceStats{
		Guarded: true, Free: g.free.Load(), Watermark: g.watermark, Full: g.full.Load(), Refused: g.refused.Load(),
		Total: g.total, Written: g.written.Load(),
	}
	if g.ballast.IsHeld() {
		st.Ballast = g.ballast.MainBytes()
	}
	return st
}
