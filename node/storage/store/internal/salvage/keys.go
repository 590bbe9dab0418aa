package salvage

import (
	"bytes"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// span is the key range [start, end).
type span struct{ start, end []byte }

func familySpan(family byte) span { return span{[]byte{family}, []byte{family + 1}} }

// nextKey returns the smallest key after key.
func nextKey(key []byte) []byte { return slices.Concat(key, []byte{0}) }

func less(a, b []byte) bool { return bytes.Compare(a, b) < 0 }

func (s span) contains(key []byte) bool { return !less(key, s.start) && less(key, s.end) }

func (s span) overlaps(t span) bool { return less(s.start, t.end) && less(t.start, s.end) }

// extend returns the smallest span that covers s, which may be zero, and t.
func (s span) extend(t span) span {
	if s.end == nil || less(t.start, s.start) {
		s.start = t.start
	}
	if less(s.end, t.end) {
		s.end = t.end
	}
	return s
}

func anyContains(spans []span, key []byte) bool {
	return slices.ContainsFunc(spans, func(s span) bool { return s.contains(key) })
}

// keySource yields ascending keys until yield returns false. The receiver may keep them.
type keySource func(yield func(key []byte) bool) error

func databaseKeys(db *pebble.DB, s span) keySource {
	return func(yield func([]byte) bool) error {
		it, err := db.NewIter(&pebble.IterOptions{LowerBound: s.start, UpperBound: s.end})
		if err != nil {
			return err
		}
		for ok := it.First(); ok && yield(bytes.Clone(it.Key())); {
			ok = it.Next()
		}
		return it.Close()
	}
}

// union merges sources and removes duplicates.
func union(sources ...keySource) keySource {
	return func(yield func([]byte) bool) (err error) {
		heads, next := make([][]byte, len(sources)), make([]func() ([]byte, bool), len(sources))
		for i, source := range sources {
			var stop func()
			next[i], stop = iter.Pull(func(yield func([]byte) bool) {
				if failure := source(yield); failure != nil {
					err = failure
				}
			})
			defer stop()
			heads[i], _ = next[i]()
		}
		for err == nil {
			var smallest []byte
			for _, key := range heads {
				if key != nil && (smallest == nil || less(key, smallest)) {
					smallest = key
				}
			}
			if smallest == nil || !yield(smallest) {
				break
			}
			for i := range heads {
				for heads[i] != nil && bytes.Equal(heads[i], smallest) {
					heads[i], _ = next[i]()
				}
			}
		}
		return err
	}
}

// each calls fn for every key until it fails.
func (s keySource) each(fn func(key []byte) error) error {
	var failure error
	if err := s(func(key []byte) bool { failure = fn(key); return failure == nil }); err != nil {
		return err
	}
	return failure
}
