package conflict

import (
	"fmt"
	"hash/maphash"
	"slices"

	"dynamo/node/causal"
)

// A resolver can be lawful on the values that it was written for, and break a law on others: a script that
// adds up likes joins the strings "5" and "7" in either order. Anybody who may write one key can store such
// values, so they fail only that key.
//
// The same fault may affect other keys, which the periodic check would find only slowly. After each
// violation, the next merges of all keys are therefore vetted before their results are used.

const (
	// vetsAfterViolation is the number of those merges.
	vetsAfterViolation = 100
	// maxFailedKeys limits the keys of a keyspace whose violations a node remembers.
	maxFailedKeys = 1024
)

// keyViolations holds the keys on whose values a resolver version has broken a law.
type keyViolations struct {
	// byKey and order have the same hashes of keys. order has the oldest first.
	byKey    map[uint64]keyViolation
	order    []uint64
	vetsLeft int
}

type keyViolation struct {
	law    string
	values []valueID
}

// valueID identifies a written value. It has the time, so that the same bytes can be written again.
type valueID struct{ hash, timeMs uint64 }

func (w *breakers) idOf(v causal.Value) valueID {
	return valueID{maphash.Bytes(w.seed, v.Bytes), v.TimeMs}
}

// FailKey records that p's version breaks a law on these values of a key. Merges on this node then fail
// with CodeUnlawful while one of the values is a sibling.
func (s *Merger) FailKey(p Policy, key []byte, values []causal.Value, law string) {
	w := s.breakers
	violation := keyViolation{law: law}
	for _, v := range values {
		violation.values = append(violation.values, w.idOf(v))
	}
	id := maphash.Bytes(w.seed, key)

	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	if d == nil {
		return
	}
	known := &d.violations
	if known.byKey == nil {
		known.byKey = make(map[uint64]keyViolation)
	}
	if _, ok := known.byKey[id]; !ok {
		known.order = append(known.order, id)
	}
	known.byKey[id] = violation
	if len(known.order) > maxFailedKeys {
		delete(known.byKey, known.order[0])
		known.order = known.order[1:]
	}
	known.vetsLeft = vetsAfterViolation
}

// BrokenLaw returns the law that FailKey has recorded for one of these versions of a key, or "".
func (s *Merger) BrokenLaw(p Policy, key []byte, versions []causal.Version) string {
	w := s.breakers
	var violation keyViolation
	w.mu.Lock()
	if d := w.getLocked(p); d != nil {
		violation = d.violations.byKey[maphash.Bytes(w.seed, key)]
	}
	w.mu.Unlock()

	isAffected := func(v causal.Version) bool { return slices.Contains(violation.values, w.idOf(v.Value)) }
	if violation.law == "" || !slices.ContainsFunc(versions, isAffected) {
		return ""
	}
	return violation.law
}

// RecentMerges returns the inputs of a few merges by p's version on this node.
func (s *Merger) RecentMerges(p Policy) []Conflicted { return s.breakers.knownGood(p) }

// takeVet reports whether a merge must be vetted because of a recent violation, and counts it.
func (w *breakers) takeVet(p Policy) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	if d == nil || d.violations.vetsLeft == 0 {
		return false
	}
	d.violations.vetsLeft--
	return true
}

// unlawfulResult is the result of a merge of values on which the resolver breaks a law.
func unlawfulResult(law string) mergeResult {
	detail := fmt.Sprintf("the resolver breaks the merge law %q on the values of this key", law)
	return mergeResult{code: CodeUnlawful, detail: detail, transient: true}
}
