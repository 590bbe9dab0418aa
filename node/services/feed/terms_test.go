package feed

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"dynamo/node/model/wire"
	"dynamo/node/storage/changelog"
)

// Nodes of different releases must compute the same terms.
func TestGoldenTerms(t *testing.T) {
	// FNV-1a of "a" is af63dc4c8601ec8c.
	if got, want := fmt.Sprintf("%016x %016x", keyTerm(5, []byte("a")), prefixTerm([]byte("a"))), "0000054c86ae8f50 8000014c86ae8f50"; got != want {
		t.Errorf("got the terms %s, want %s", got, want)
	}
}

func TestTermFilterMatchesItsKeysAndPrefixes(t *testing.T) {
	word := rapid.SliceOfN(rapid.ByteRange('a', 'c'), 0, 4)
	rapid.Check(t, func(t *rapid.T) {
		keys, prefixes := rapid.SliceOf(word).Draw(t, "keys"), rapid.SliceOfN(word, 0, 4).Draw(t, "prefixes")
		var m wire.PollFilter
		for _, key := range keys {
			m.Added = append(m.Added, keyTerm(1, key))
		}
		for _, prefix := range prefixes {
			m.Added = append(m.Added, prefixTerm(prefix))
		}
		f := newTermFilter(partitionSet{1 << 1})
		f.update(&m)

		key := word.Draw(t, "key")
		want := slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }) ||
			slices.ContainsFunc(prefixes, func(p []byte) bool { return bytes.HasPrefix(key, p) })
		if got := f.matches(changelog.Change{Key: key, Partition: 1}); got != want {
			t.Errorf("the filter matches %q: got %t, want %t", key, got, want)
		}
		if !f.matches(changelog.Change{Key: key, Partition: 0}) || !f.matches(changelog.Change{Key: key, Partition: 9}) {
			t.Error("the filter applies to another partition")
		}
	})
}

func TestStoredFiltersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s storedFilters
		defer s.clear()
		sender := pollSender{node: "n1", hub: 1}
		has := func(id uint64) bool { return s.update(sender, &wire.PollFilter{ID: id}) != nil }

		s.update(sender, &wire.PollFilter{ID: 1, Whole: true})
		s.update(sender, &wire.PollFilter{ID: 2, Whole: true})
		s.update(pollSender{node: "n1", hub: 2}, &wire.PollFilter{ID: 3, Whole: true})
		for range 3 {
			time.Sleep(storedFilterTimeout / 2)
			if has(1) || !has(2) {
				t.Error("a hub must have its latest filter, and no other")
			}
		}
		time.Sleep(storedFilterTimeout + time.Second)
		if has(2) {
			t.Error("an unused filter has not expired")
		}

		large := &wire.PollFilter{ID: 4, Whole: true}
		for term := range uint64(maxStoredTerms + 1) {
			large.Added = append(large.Added, term)
		}
		if s.update(sender, large) != nil || has(4) {
			t.Error("a filter has more than maxStoredTerms")
		}
	})
}

func TestTooManyTermsMakeNoFilter(t *testing.T) {
	h, m := &hub{feed: New(Options{Now: time.Now})}, &member{}
	terms := make([]uint64, wire.MaxFilterTerms)
	for i := range terms {
		terms[i] = prefixBit | uint64(i)
	}
	h.watchLocked(terms...)
	if f := h.nextFilterLocked(m); !f.Whole || len(f.Added) != len(terms) {
		t.Errorf("the first filter has %d terms, want %d", len(f.Added), len(terms))
	}
	if f := h.nextFilterLocked(m); f.Whole || len(f.Added) > 0 {
		t.Error("the second poll repeats the terms")
	}
	h.watchLocked(1)
	if h.nextFilterLocked(m) != nil || m.remote != nil {
		t.Error("the hub uses a filter that no poll could carry")
	}
}
