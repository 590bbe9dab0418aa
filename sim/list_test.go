package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/listing"
)

// A metadata listing returns sizes without values. Its pages end early if the values are large.
func TestListMetaWithLargeValues(t *testing.T) {
	if raceEnabled || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	simulate(t, newOptions(3, 43, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		const keys, large = 40, 900 << 10
		for i := range keys {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: fmt.Sprintf("k%02d", i), Value: strings.Repeat("x", large+i), Options: all})
		}
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k00", Value: "newer", Options: all})
		pages, seen := 0, 0
		for after := []byte(nil); ; pages++ {
			page, err := h.Node("n2").Requests().List(h.Ctx, listing.Request{Keyspace: "notes", After: after, Limit: 1000, Meta: true})
			assert.OK(t, err)
			for _, e := range page.Entries {
				want, siblings := large+seen, 0
				if seen == 0 {
					want, siblings = len("newer"), 2
				}
				if string(e.Key) != fmt.Sprintf("k%02d", seen) || e.Size != want || len(e.Answer.Siblings) != siblings || len(e.Answer.Newest().Bytes) > 0 {
					t.Fatalf("%s: got %d bytes and %d siblings, want %d and %d", e.Key, e.Size, len(e.Answer.Siblings), want, siblings)
				}
				seen++
			}
			after = page.Next
			if after == nil {
				break
			}
		}
		if seen != keys || pages < 1 {
			t.Errorf("got %d keys on %d pages, want %d on at least 2", seen, pages+1, keys)
		}
	})
}

// The last page has no cursor, even if it is full.
func TestListLastPage(t *testing.T) {
	simulate(t, newOptions(3, 44, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		for _, key := range []string{"a", "b", "c", "d"} {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "x", Options: writeAll()})
		}
		var after []byte
		for _, want := range []string{"b", ""} {
			page, err := h.Node("n2").Requests().List(h.Ctx, listing.Request{Keyspace: "notes", After: after, Limit: 2})
			if err != nil || len(page.Entries) != 2 || string(page.Next) != want {
				t.Fatalf("page after %q: got %d keys and cursor %q, want 2 and %q; error %v", after, len(page.Entries), page.Next, want, err)
			}
			after = page.Next
		}
	})
}

// Deleted keys before a page add no round trips to the listing.
func TestListSkipsDeletedKeys(t *testing.T) {
	simulate(t, newOptions(3, 45, keyspace("jobs", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		const deleted = 400
		for i := range deleted {
			key := fmt.Sprintf("job%03d", i)
			token := h.Put(Call{Via: "n1", Keyspace: "jobs", Key: key, Value: "job", Options: writeAll()})
			h.Put(Call{Via: "n1", Keyspace: "jobs", Key: key, Value: "", Token: token, Options: writeAll()})
		}
		h.Put(Call{Via: "n1", Keyspace: "jobs", Key: "next", Value: "job", Options: writeAll()})
		for _, id := range []string{"n2", "n3"} {
			h.Slow(peer.Faults{MinDelay: 5 * time.Millisecond, MaxDelay: 5 * time.Millisecond}, id)
		}
		for _, limit := range []int{1, 100} {
			began := time.Now()
			page, err := h.Node("n1").Requests().List(h.Ctx, listing.Request{Keyspace: "jobs", Limit: limit})
			if took := time.Since(began); err != nil || len(page.Entries) != 1 || string(page.Entries[0].Key) != "next" || page.Next != nil || took > 30*time.Millisecond {
				t.Errorf("limit %d: got %d keys and cursor %q after %v, error %v; want only the live key within 30ms", limit, len(page.Entries), page.Next, took, err)
			}
		}
	})
}

// One unresponsive or stale member neither delays a listing nor changes its result.
func TestListWithOneNodeDown(t *testing.T) {
	simulate(t, newOptions(3, 46, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		tokens := make(map[string]string)
		for _, key := range []string{"a", "b", "c", "d"} {
			tokens[key] = h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "x", Options: writeAll()})
		}
		want := func(when, keys string, options coordinator.Options) {
			t.Helper()
			for _, id := range []string{"n1", "n2"} {
				for _, values := range []bool{false, true} {
					began, got := time.Now(), ""
					page, err := h.Node(id).Requests().List(h.Ctx, listing.Request{Keyspace: "notes", Limit: 9, Values: values, Options: options})
					for _, e := range page.Entries {
						got += string(e.Key)
						if values && string(e.Answer.Value.Bytes) != "x" {
							t.Errorf("%s: key %s: got %q, want x", when, e.Key, e.Answer.Value.Bytes)
						}
					}
					if took := time.Since(began); err != nil || got != keys || page.Next != nil || took > 100*time.Millisecond {
						t.Errorf("%s, via %s: got %q and cursor %q after %v, error %v; want %q within 100ms", when, id, got, page.Next, took, err, keys)
					}
				}
			}
		}
		h.Pause("n3")
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "b", Value: "", Token: tokens["b"]})
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "e", Value: "x"})
		want("n3 paused", "acde", coordinator.Options{})
		h.Resume("n3")
		want("n3 resumed", "acde", coordinator.Options{})
		want("n3 resumed, r=all", "acde", coordinator.Options{R: coordinator.QuorumAll})
	})
}
