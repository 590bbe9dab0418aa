package oracle

import (
	"fmt"
	"time"
)

// Changes of the document's note do not commute: of two concurrent ones, both resolvers keep the newer. The store must
// apply them in the order of their times. A client does not learn those, but they lie between its request and the
// response. So a value must not have the note of a change that had ended before another one with a note began.

// timeResolution is the precision of the store's times.
const timeResolution = time.Millisecond

// span is the time in which the attempts of a change were stored.
type span struct {
	began time.Duration
	// acknowledged is the time of the first success, and ended that of the last response. Each is 0 if there was none,
	// or if an attempt may still be stored.
	acknowledged, ended time.Duration
}

// setSpan records the times of a change.
func (l *ledger) setSpan(c *change, s span) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.span = s
}

// checkOrder verifies that no change of v has overwritten the note later than the one that v shows. v must have passed
// check with the bounds b.
func (l *ledger) checkOrder(v value, b bounds) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.deletes) > 0 { // A delete conflicts with concurrent notes.
		return nil
	}
	var shown *change
	for n := range v.changes.all {
		if c := l.changes[n]; c.setNote && c.weight == v.Note {
			shown = c
		}
	}
	if shown == nil {
		return nil
	}
	// A change counts at its first attempt, but a stale read may have only a later one.
	latest := shown.span.ended
	if b.present.has(shown.number) {
		latest = shown.span.acknowledged
	}
	for n := range v.changes.all {
		c := l.changes[n]
		isLater := c.base.has(shown.number) || (latest > 0 && c.span.began > latest+timeResolution)
		if c.setNote && isLater {
			return fmt.Errorf("the note is that of %s, and not of the later %s", l.describe(shown.number), l.describe(n))
		}
	}
	return nil
}

// demandsTimeOrder reports whether the store has the times and the versions that the order needs.
func (w *Workload) demandsTimeOrder() bool {
	return !w.opts.WrongClocks && !w.opts.MayConflict() && w.opts.HasFormat8 == nil
}
