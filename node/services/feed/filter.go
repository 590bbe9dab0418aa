package feed

import (
	"bytes"
	"iter"
	"maps"
	"slices"
)

// If a member stores no filter for a hub (remotefilter.go), the polls carry the watched prefixes instead. That is the
// case until it answers a first poll, also after a failure.
//
// Invariant: the hub accepts a reply only if the filter of its poll covers all current watchers. A later watcher
// fetches the changes up to that reply itself, or reads its key.
//
// Example: the members hold polls for "a", and a watcher of "b" arrives. The hub abandons these polls, and repeats
// them from the same positions without a filter. No further watcher can interrupt those, so a stream of new
// watchers cannot hold events back. The hub's next check makes the filter "a", "b".

const (
	// maxFilterBytes bounds the prefixes in a poll. They are shortened until they fit.
	maxFilterBytes = 4 << 10
	// maxFilteredPrefixes is the number of watched keys and prefixes above which a hub makes no filter.
	maxFilteredPrefixes = 8192
)

// filter is a sorted list of prefixes, none of which begins with another. An empty filter matches all keys. It is
// immutable.
type filter [][]byte

// newFilter returns a filter that matches at least the keys with one of the prefixes. It modifies its argument.
func newFilter(prefixes [][]byte) filter {
	slices.SortFunc(prefixes, bytes.Compare)
	for limit := maxFilterBytes; len(prefixes) > 0 && len(prefixes[0]) > 0; {
		kept := prefixes[:0]
		size, longest := 0, 0
		for _, p := range prefixes {
			p = p[:min(len(p), limit)]
			if len(kept) == 0 || !bytes.HasPrefix(p, kept[len(kept)-1]) {
				kept = append(kept, p)
				size += 1 + len(p)
				longest = max(longest, len(p))
			}
		}
		if size <= maxFilterBytes {
			return kept
		}
		prefixes = kept
		limit = longest * 7 / 8
	}
	return nil
}

// matches reports whether the filter matches a key, and thus all keys that begin with it.
func (f filter) matches(key []byte) bool {
	i, found := slices.BinarySearchFunc(f, key, bytes.Compare)
	return len(f) == 0 || found || (i > 0 && bytes.HasPrefix(key, f[i-1]))
}

// includeLocked makes the polls cover the key or prefix of a new watcher.
func (h *hub) includeLocked(prefix string) {
	h.mu.filterOutdated = true
	key := []byte(prefix)
	if !h.mu.filter.matches(key) {
		h.mu.filter = nil
	}
	for _, m := range h.mu.members {
		if !m.filter.matches(key) {
			m.abandon()
		}
	}
}

// updateFilter narrows the next polls to the current watchers. A key counts as a prefix.
func (h *hub) updateFilter() {
	h.mu.Lock()
	defer h.mu.Unlock()
	count := len(h.mu.subscribers.byPrefix.first) + len(h.mu.keySubscribers.first) + len(h.mu.waiters.first)
	isUsed := slices.ContainsFunc(h.mu.members, func(m *member) bool { return m.remote == nil })
	// Without watchers, the filter stays, because a long poll is likely to be repeated.
	if !isUsed || !h.mu.filterOutdated || count == 0 || count > maxFilteredPrefixes {
		return
	}
	prefixes := make([][]byte, 0, count)
	for _, watched := range []iter.Seq[string]{maps.Keys(h.mu.subscribers.byPrefix.first), maps.Keys(h.mu.keySubscribers.first), maps.Keys(h.mu.waiters.first)} {
		for prefix := range watched {
			prefixes = append(prefixes, []byte(prefix))
		}
	}
	h.mu.filter = newFilter(prefixes)
	h.mu.filterOutdated = false
}
