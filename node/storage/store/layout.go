package store

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/storage/store/background"
)

const (
	// A table takes at most about 1/tableShare of the reserve, and so does the manifest. Pebble lets a
	// table overlap ten tables of its size in the next level, so that compaction fits into the reserve.
	tableShare = 16
	// The tables between two cuts take about 1/rangeShare of the reserve.
	rangeShare = 4
	// Pebble does not limit the overlap of level 0 with the next level, but together they exceed largeReserveBytes
	// only after a burst; see backlogBytes. With a smaller reserve, all tables end at cuts.
	largeReserveBytes = 256 << 20
	// Level 0 may count on 1/level0Share of a large reserve. The rest is for the tables that it overlaps.
	level0Share = 2
	// Pebble retries an automatic compaction that does not fit, and the reclaimer's compactions wait behind it.
	// So with a small reserve, the database has fewer levels and sublevels whose tables can overlap, at the
	// cost of more write amplification.
	smallReserveL0Threshold = 4
	smallReserveBaseBytes   = 64 << 20
	// If the watermark is very low, the layout assumes a reserve of 1/minReserveShare of the disk, but
	// at most maxAssumedReserve. Otherwise there would be too many tables.
	minReserveShare   = 100
	maxAssumedReserve = 1 << 30
	minReserveBytes   = 1 << 20
)

// layout shapes the tables so that each compaction fits into the reserve of a full disk. It limits their size, and
// with a small reserve it also chooses cuts: keys at which tables end, so that a compaction between two of them
// does not involve the other tables.
type layout struct {
	s            *Store
	reserveBytes int64
	// current is false if the tables have changed since mu.cuts was computed.
	current atomic.Bool
	mu      struct {
		sync.Mutex
		cuts background.Cuts
	}
}

func (l *layout) init(s *Store, watermark, diskBytes int64) {
	l.s = s
	l.reserveBytes = max(watermark, min(diskBytes/minReserveShare, maxAssumedReserve), minReserveBytes)
}

func (l *layout) configure(p *pebble.Options) {
	limit := l.reserveBytes / tableShare
	p.MaxManifestFileSize = limit
	for i := range p.TargetFileSizes {
		p.TargetFileSizes[i] = min(2<<20<<i, limit) // pebble's defaults, up to the limit
	}
	if l.reserveBytes >= largeReserveBytes {
		return
	}
	p.L0CompactionThreshold = smallReserveL0Threshold
	p.LBaseMaxBytes = smallReserveBaseBytes
	p.Experimental.SpanPolicyFunc = func(start []byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{}, l.cuts().Next(start, l.s.history.tableLimit(start)), nil
	}
	events := p.EventListener
	flushBegin := events.FlushBegin
	events.CompactionBegin = func(pebble.CompactionInfo) { l.current.Store(false) }
	events.FlushBegin = func(i pebble.FlushInfo) {
		l.current.Store(false)
		flushBegin(i)
	}
}

// backlogBytes returns the space beyond the reserve that a compaction of level 0 may need.
//
// Without cuts, one compaction can include all of level 0, which holds up to maxSublevels memtables. It has to fit,
// because pebble may retry it at once, ahead of the reclaimer. After a failure in the other levels, pebble leaves
// their tables alone for 30 s, and the reclaimer gets its turn.
func (l *layout) backlogBytes() int64 {
	if l.reserveBytes < largeReserveBytes {
		return 0
	}
	return max(l.s.db.Metrics().Levels[0].TablesSize-l.reserveBytes/level0Share, 0)
}

// cuts returns the cuts for the tables that existed when the latest flush or compaction began.
func (l *layout) cuts() background.Cuts {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.s.db != nil && !l.current.Swap(true) { // pebble.Open may flush the log of an earlier release
		l.mu.cuts = l.findCuts()
	}
	return l.mu.cuts
}

func (l *layout) findCuts() background.Cuts {
	levels, err := l.s.db.SSTables()
	if err != nil {
		return nil // a compaction that is too large fails, and is tried again
	}
	return background.FindCuts(levels, uint64(l.reserveBytes/rangeShare))
}
