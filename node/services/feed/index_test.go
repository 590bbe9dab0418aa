package feed

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/tests/cputime"
)

// The model is a list of values for each key.
func TestIndex(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var x index[int]
		var entries [8]entry[int]
		model := map[string][]int{}
		for _, v := range rapid.SliceOf(rapid.IntRange(0, len(entries)-1)).Draw(t, "values") {
			key := fmt.Sprint(v % 2)
			if i := slices.Index(model[key], v); i >= 0 {
				x.remove(key, &entries[v])
				model[key] = slices.Delete(model[key], i, i+1)
			} else {
				x.add(key, v, &entries[v])
				model[key] = append(model[key], v)
			}
			for key, want := range model {
				if got := x.appendValues(nil, key); !slices.Equal(got, want) || (x.first[key] == nil) != (len(want) == 0) {
					t.Fatalf("key %s has %v, want %v", key, got, want)
				}
			}
		}
	})
}

func subscribeToKeys(h *hub, prefix string, count int) *subscriber {
	var r Request
	for i := range count {
		r.Keys = append(r.Keys, fmt.Sprint(prefix, i))
	}
	return h.subscribe(r, cursor{}, func(error) {})
}

// A search among the watchers of each key would take six billion steps.
func TestClosingWatchesOfTheSameKeysIsLinear(t *testing.T) {
	h := &hub{feed: New(Options{Now: time.Now}), partitionCount: 16}
	subscribers := make([]*subscriber, 50_000)
	for i := range subscribers {
		subscribers[i] = subscribeToKeys(h, "k", 5)
	}
	check := cputime.Limit(t, time.Second)
	for _, s := range subscribers {
		s.close()
	}
	check("closing the watches")
}

func TestHubReturnsTheMemoryOfClosedWatches(t *testing.T) {
	liveBytes := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	h := &hub{feed: New(Options{Now: time.Now}), partitionCount: 16}
	staying := subscribeToKeys(h, "0/", 10)
	before := liveBytes()
	subscribers := make([]*subscriber, 100)
	for i := range subscribers {
		subscribers[i] = subscribeToKeys(h, fmt.Sprint(i, "/"), 1000)
	}
	used := liveBytes() - before
	for _, s := range subscribers {
		s.close()
	}
	clear(subscribers)
	for range 2 * termIdleTimeout / hubCheckInterval {
		h.expireTerms()
	}
	if kept := liveBytes() - before; kept > used/20 {
		t.Errorf("the hub keeps %d of %d bytes", kept, used)
	}
	if got := h.recipientsLocked([]byte("0/3"), nil); !slices.Equal(got, []*subscriber{staying}) {
		t.Errorf("a key that is still watched has %d recipients", len(got))
	}
}
