package feed

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/changelog"
)

func TestFilterMatchesOnlyItsPrefixes(t *testing.T) {
	words := bytes.Split([]byte(",a,aa,ab,aba,abb,b,ba,bb,c"), []byte(","))
	for subset := 1; subset < 1<<len(words); subset++ {
		var prefixes [][]byte
		for i, word := range slices.Backward(words) {
			if subset&(1<<i) != 0 {
				prefixes = append(prefixes, word)
			}
		}
		f := newFilter(slices.Clone(prefixes))
		for _, key := range words {
			want := slices.ContainsFunc(prefixes, func(p []byte) bool { return bytes.HasPrefix(key, p) })
			if f.matches(key) != want {
				t.Fatalf("the filter of %q matches %q: got %t, want %t", prefixes, key, !want, want)
			}
		}
	}
}

func TestLargeFilterIsShortened(t *testing.T) {
	var keys [][]byte
	for i := range maxFilteredPrefixes {
		keys = append(keys, fmt.Appendf(nil, "user:%x", causal.HashOf(fmt.Append(nil, i))))
	}
	f := newFilter(slices.Clone(keys))
	if size := len(bytes.Join(f, []byte{0})); size > maxFilterBytes || f.matches([]byte("order:1")) {
		t.Errorf("the filter has %d bytes, or matches an unrelated key", size)
	}
	for _, key := range keys {
		if !f.matches(key) {
			t.Fatalf("the filter omits %s", key)
		}
	}
}

func TestNextPollEndsAbandonedPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		log := changelog.New(nil, 1, 1, 8<<20)
		defer log.Close()
		poll := &wire.Poll{Since: positionOf(causal.NodeID{}, log.Head(0)), WaitMs: 5000, Prefixes: [][]byte{[]byte("a")}}
		answered := make(chan string, 3)
		for _, from := range []string{"n1", "n2", "n1"} {
			go func() {
				_, err := f.ServePoll(t.Context(), from, log, causal.NodeID{}, poll)
				assert.OK(t, err)
				answered <- from
			}()
			synctest.Wait()
		}
		if len(answered) != 1 || <-answered != "n1" {
			t.Error("the first poll of n1 must be answered, and no other")
		}
		time.Sleep(time.Minute)
	})
}
