package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// sideDocument is the value of a side key. Each write adds one entry with its own number and the
// value 1, so an entry is either there or not, whatever the order of the writes.
type sideDocument struct {
	// Stock holds the entries of PUTs with a context. They are sums, so a doubled one is 2.
	Stock map[int]int `json:"stock,omitempty"`
	// Flags holds the entries of PATCHes and of PUTs without a context.
	Flags map[int]int `json:"flags,omitempty"`
	// Count is the sum of the numbers in Flags for a key of the kind saves, because each PUT that has created
	// the key counts once.
	// In an old key, it is the number of entries in Stock.
	Count int `json:"count,omitempty"`
}

// numbers returns the numbers of the entries in ascending order.
func (d sideDocument) numbers() []int {
	return slices.Sorted(maps.Keys(union(d.Stock, d.Flags)))
}

func union(a, b map[int]int) map[int]int {
	out := make(map[int]int, len(a)+len(b))
	maps.Copy(out, a)
	maps.Copy(out, b)
	return out
}

// entry records the writes that added and removed an entry of a sideDocument.
type entry struct {
	added, removed outcome
	// blind is set for a PUT without a context. Its retry is not recognized after a delete, so the
	// entry may come back.
	blind bool
	// deadline is no later than the deadline that the write gave the key, or 0 if it gave none.
	deadline time.Duration
}

// forever is the deadline of a value that does not expire.
const forever = time.Duration(1 << 62)

// sideLedger records the writes to a side key and decides whether a value is correct. It does no
// I/O. The writes and reads that it records must not overlap in time.
type sideLedger struct {
	// entries is indexed by number, starting at 1.
	entries []*entry
	// The key has not expired before aliveUntil, and has expired after goneAfter.
	aliveUntil, goneAfter time.Duration
	// resolved is set once a client has written the union of siblings, which undoes removals.
	resolved bool
	// lapsed is set if the key may have expired before a later write, which then lacks its entries.
	lapsed bool
	// log describes the attempts of all writes, for violation reports.
	log []string
}

func (l *sideLedger) add(e *entry) (number int) {
	l.entries = append(l.entries, e)
	return len(l.entries)
}

func (l *sideLedger) entry(number int) *entry { return l.entries[number-1] }

// remove records a write that removes entries.
func (l *sideLedger) remove(numbers []int, r writeResult) {
	for _, n := range numbers {
		e := l.entry(n)
		e.removed = max(e.removed, r.outcome)
	}
}

// renew records a write that gives the key a deadline between earliest and latest.
func (l *sideLedger) renew(o outcome, earliest, latest time.Duration) {
	if o == acknowledged {
		l.aliveUntil = max(l.aliveUntil, earliest)
	}
	if o != refused {
		l.goneAfter = max(l.goneAfter, latest)
	}
}

// checkLapse records a write that was based on a value with the given deadline, and that ended at the
// time ended. The write was sent in time, but a paused node may have held it until the key had expired.
// It then creates the key again, and an operation does so without a deadline.
func (l *sideLedger) checkLapse(deadline, ended time.Duration, operation bool) {
	if ended <= max(deadline, l.aliveUntil)-expirySlack {
		return
	}
	l.lapsed = true
	if operation {
		l.goneAfter = forever
	}
}

// deadline returns a time before which a value that has passed checkEntries does not expire.
func (l *sideLedger) deadline(d sideDocument) (deadline time.Duration) {
	for n := range d.Stock {
		deadline = max(deadline, l.entry(n).deadline)
	}
	return deadline
}

// checkEntries checks what must hold for any value, even a stale one.
func (l *sideLedger) checkEntries(d sideDocument) error {
	values := union(d.Stock, d.Flags)
	for _, n := range d.numbers() {
		switch {
		case n < 1 || n > len(l.entries):
			return fmt.Errorf("no client wrote entry %d", n)
		case values[n] != 1:
			return l.errorf(n, "is %d, want 1", values[n])
		case l.entry(n).added == refused:
			return l.errorf(n, "was refused but took effect")
		}
	}
	return nil
}

// checkComplete checks that a value has all acknowledged writes. A change lives as long as the key
// does, so deadlines are no reason for a missing entry.
func (l *sideLedger) checkComplete(d sideDocument) error {
	values := union(d.Stock, d.Flags)
	for i, e := range l.entries {
		switch n := i + 1; {
		case values[n] == 0 && e.added == acknowledged && e.removed == refused && !l.lapsed:
			return l.errorf(n, "was acknowledged but is missing")
		case values[n] != 0 && e.removed == acknowledged && !e.blind && !l.resolved:
			return l.errorf(n, "was removed but is back")
		}
	}
	return nil
}

func (l *sideLedger) errorf(number int, format string, args ...any) error {
	return fmt.Errorf("entry %d %s (writes: %s)", number, fmt.Sprintf(format, args...), strings.Join(l.log, "; "))
}
