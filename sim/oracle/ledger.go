package oracle

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// outcome is what the answers to a write say about its effect. The outcome of several attempts is
// their maximum.
type outcome int

const (
	refused      outcome = iota // It must not take effect.
	unknown                     // It takes effect once or not at all.
	acknowledged                // It takes effect once.
)

// ledger records all changes and decides whether a value is correct. It does no I/O.
type ledger struct {
	// padding is the only valid text of document.Padding.
	padding string
	// mu guards all other fields.
	mu sync.Mutex
	// changes is indexed by number. Unused numbers are nil.
	changes               []*change
	acknowledged, refused set
	// twins holds the first number of each pair of identical changes (see change.twin). observed holds
	// the changes that appeared in any read.
	twins, observed set
	// excluded holds the changes that may be missing because a client could have dropped them when it
	// merged siblings; see resolve and excludeBundled.
	excluded set
	// lastOwner is the latest change that overwrote Owner and was not refused, and previousOwner
	// the one before it.
	lastOwner, previousOwner int
	// deletes holds, for each delete, the set of changes that it removes, or nil if it was refused.
	// deleted is the union of the sets of the acknowledged deletes.
	deletes []set
	deleted set
}

// bounds are the changes that a read must and must not contain.
type bounds struct{ present, absent set }

// value is a document together with the changes that it contains.
type value struct {
	document
	changes set
	// deleted are changes that were certainly deleted before the value was read.
	deleted set
}

// add registers c as a change to the value base and assigns its number. It clears c.setOwner if
// that could conflict with another overwrite.
func (l *ledger) add(c *change, base value) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.changes) == 0 || (c.twin && len(l.changes)%2 == 1) {
		l.changes = append(l.changes, nil)
	}
	c.number, c.base = len(l.changes), base.changes
	l.changes = append(l.changes, c)
	if c.twin {
		l.changes, l.twins = append(l.changes, c), l.twins.with(c.number)
	}
	sawLast := l.lastOwner == 0 || base.changes.has(l.lastOwner) || base.deleted.has(l.lastOwner)
	c.setOwner = c.setOwner && sawLast
	if c.setOwner {
		l.lastOwner, l.previousOwner = c.number, l.lastOwner
	}
}

// finish records the outcome of a change. It is called twice for a twin.
func (l *ledger) finish(c *change, o outcome, log []string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.log = append(c.log, log...)
	n := c.number
	switch o {
	case acknowledged:
		if c.twin && l.acknowledged.has(n) {
			n++
		}
		l.acknowledged = l.acknowledged.with(n)
	case refused:
		if c.twin && !l.refused.has(n+1) {
			n++
		}
		l.refused = l.refused.with(n)
		if l.lastOwner == n {
			l.lastOwner = l.previousOwner
		}
		return l.requireEmpty(l.observed.intersect(set{}.with(n)), "were refused but had been read")
	}
	return nil
}

// addDelete registers a delete of base, unless that is empty. Deletes may overlap.
func (l *ledger) addDelete(base set) (index int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if base.empty() {
		return 0, false
	}
	l.deletes = append(l.deletes, base)
	return len(l.deletes) - 1, true
}

func (l *ledger) finishDelete(index int, o outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch o {
	case acknowledged:
		l.deleted = l.deleted.union(l.deletes[index])
	case refused:
		l.deletes[index] = nil
	}
}

// bounds returns the bounds of a read that starts now and sees all acknowledged writes.
func (l *ledger) bounds() bounds {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bounds{l.acknowledged, l.deleted}
}

// check verifies that body is exactly the result of the changes that it has marks for, and that
// those are a possible state of the key. It returns the value even if it is wrong.
func (l *ledger) check(body []byte, b bounds) (value, error) {
	v := value{deleted: b.absent}
	if err := json.Unmarshal(body, &v.document); err != nil {
		return v, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	if v.changes, err = l.decodeMarks(v.Marks); err != nil {
		return v, err
	}
	if err := l.checkFields(v); err != nil {
		return v, err
	}
	l.observed = l.observed.union(v.changes)
	return v, l.checkChanges(v.changes, b)
}

func (l *ledger) decodeMarks(marks map[int]int64) (set, error) {
	s := make(set, len(l.changes)/marksPerField+1)
	for field, n := range marks {
		if field < 0 || field >= len(s) || n < 0 || n >= 1<<marksPerField {
			return nil, fmt.Errorf("marks.%d is out of range: %d", field, n)
		}
		twice := uint64(n) >> 1 & l.twins.word(field)
		if twice&uint64(n) != 0 {
			return nil, fmt.Errorf("marks.%d counts two equal changes three times", field)
		}
		s[field] = uint64(n) | twice
	}
	for n := range s.all {
		if n >= len(l.changes) || l.changes[n] == nil {
			return nil, fmt.Errorf("change %d is marked, but no client made it", n)
		}
	}
	return s, nil
}

// replay applies each of the changes once. The order of their numbers is a causal order.
func (l *ledger) replay(changes set) (d document) {
	for n := range changes.all {
		d.apply(l.changes[n])
	}
	return d
}

func (l *ledger) checkFields(v value) error {
	want := l.replay(v.changes)
	switch items := slices.Sorted(slices.Values(v.Items)); {
	case v.Count != want.Count || v.Checksum != want.Checksum:
		return fmt.Errorf("count is %d for %d marked changes, and the checksum is off by %d%s",
			v.Count, want.Count, v.Checksum-want.Checksum, l.findDouble(v.document))
	case v.Padding != "" && v.Padding != l.padding:
		return fmt.Errorf("the padding has changed to %q", v.Padding)
	case !slices.Equal(items, want.Items):
		return fmt.Errorf("items are %v, want %v", items, want.Items)
	case !maps.Equal(v.Stock, want.Stock):
		return fmt.Errorf("stock is %v, want %v", v.Stock, want.Stock)
	case v.Owner != want.Owner:
		return fmt.Errorf("owner is %d, want %d", v.Owner, want.Owner)
	case v.Note == want.Note || len(l.deletes) > 0: // A delete conflicts with concurrent notes.
		return nil
	}
	for n := range v.changes.all {
		if c := l.changes[n]; c.setNote && c.weight == v.Note {
			return nil
		}
	}
	return fmt.Errorf("note is %d, which none of the marked changes wrote", v.Note)
}

// findDouble describes a recent change whose double application explains a wrong checksum.
func (l *ledger) findDouble(d document) string {
	const maxCandidates = 200
	for _, c := range l.changes[max(0, len(l.changes)-maxCandidates):] {
		if c == nil || d.Marks == nil {
			continue
		}
		field, amount := c.mark()
		d.Marks[field] -= amount
		s, err := l.decodeMarks(d.Marks)
		d.Marks[field] += amount
		sum := c.weight
		for n := range s.all {
			sum += l.changes[n].weight
		}
		if err == nil && sum == d.Checksum {
			return "; applied twice: " + l.describe(c.number)
		}
	}
	return ""
}

// checkBounds checks the changes of a value that has passed check against other bounds.
func (l *ledger) checkBounds(changes set, b bounds) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkChanges(changes, b)
}

func (l *ledger) checkChanges(changes set, b bounds) error {
	if err := l.requireEmpty(changes.intersect(l.refused), "were refused but took effect"); err != nil {
		return err
	}
	if err := l.requireEmpty(changes.intersect(b.absent), "were deleted but are back"); err != nil {
		return err
	}
	covered := changes.union(l.excluded)
	for _, d := range l.deletes {
		if d.intersect(changes).empty() { // A delete takes effect as a whole.
			covered = covered.union(d)
		}
	}
	if err := l.requireEmpty(b.present.minus(covered), "were acknowledged but are missing"); err != nil {
		return err
	}
	// Even a stale read must contain everything that its changes were based on. A base that was
	// read has passed this check itself, so the changes in it can be skipped.
	var bases set
	for n := len(l.changes) - 1; n > 0; n-- {
		if changes.has(n) && !bases.has(n) {
			bases = bases.union(l.changes[n].base)
		}
	}
	return l.requireEmpty(bases.minus(covered), "are missing although later changes build on them")
}

// resolve merges siblings as a correct application would, and checks the result against b.
func (l *ledger) resolve(siblings []value, b bounds) (value, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all, shared set
	for _, s := range siblings {
		all, shared = all.union(s.changes), shared.union(all.intersect(s.changes))
	}
	// If two siblings each count a twin once, the application cannot tell whether that is one
	// change or two. It assumes one, so the store is no longer responsible for the second.
	for n := range shared.intersect(l.twins).all {
		if !all.has(n + 1) {
			l.excluded = l.excluded.with(n + 1)
		}
	}
	v := value{document: l.replay(all), changes: all}
	if len(l.deletes) > 0 { // The union may contain deleted changes; clients never write it.
		return v, nil
	}
	return v, l.checkChanges(all, b)
}

// excludeBundled excludes the changes that a 300 may show only in its bundles. A bundle is a merge
// without ancestors, which keeps the items of its changes but not their marks. So a change that has
// inserted an item stays required unless a bundle has that item, or a change has removed it.
func (l *ledger) excludeBundled(siblings []value, bundles []document) {
	if len(bundles) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var shown set
	for _, s := range siblings {
		shown = shown.union(s.changes)
	}
	accounted := make(map[int]bool)
	for _, d := range bundles {
		for _, item := range d.Items {
			accounted[item] = true
		}
	}
	for _, c := range l.changes {
		if c != nil {
			accounted[c.remove] = true
		}
	}
	for n, c := range l.changes {
		if c != nil && !shown.has(n) && (!c.insert || accounted[c.number]) {
			l.excluded = l.excluded.with(n)
		}
	}
}

func (l *ledger) countExcluded() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(slices.Collect(l.excluded.all))
}

// requireEmpty returns an error unless s is empty.
func (l *ledger) requireEmpty(s set, problem string) error {
	numbers := slices.Collect(s.all)
	if len(numbers) == 0 {
		return nil
	}
	return fmt.Errorf("%d changes %s, such as %s", len(numbers), problem, l.describe(numbers[0]))
}

func (l *ledger) describe(n int) string {
	return fmt.Sprintf("change %d (%s)", n, strings.Join(l.changes[n].log, "; "))
}
