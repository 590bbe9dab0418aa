package sim

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/peer"
)

// A metadata listing returns sizes without values. Its pages end early if the values are large.
func TestListMetaWithLargeValues(t *testing.T) {
	if raceEnabled || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	inBubble(t, 3, 43, func(t *testing.T, ctx context.Context, c *Cluster) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		const keys, large = 40, 900 << 10
		for i := range keys {
			put(t, ctx, c, "n1", "notes", fmt.Sprintf("k%02d", i), strings.Repeat("x", large+i), "", all)
		}
		put(t, ctx, c, "n1", "notes", "k00", "newer", "", all)
		pages, seen := 0, 0
		for after := []byte(nil); ; pages++ {
			page, err := c.Node("n2").Requests().List(ctx, coordinator.ListRequest{Keyspace: "notes", After: after, Limit: 1000, Meta: true})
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
	}, keyspace("notes", config.PolicySiblings))
}

// The last page has no cursor, even if it is full.
func TestListLastPage(t *testing.T) {
	inBubble(t, 3, 44, func(t *testing.T, ctx context.Context, c *Cluster) {
		for _, key := range []string{"a", "b", "c", "d"} {
			put(t, ctx, c, "n1", "notes", key, "x", "", coordinator.Options{W: coordinator.QuorumAll})
		}
		var after []byte
		for _, want := range []string{"b", ""} {
			page, err := c.Node("n2").Requests().List(ctx, coordinator.ListRequest{Keyspace: "notes", After: after, Limit: 2})
			if err != nil || len(page.Entries) != 2 || string(page.Next) != want {
				t.Fatalf("page after %q: got %d keys and cursor %q, want 2 and %q; error %v", after, len(page.Entries), page.Next, want, err)
			}
			after = page.Next
		}
	}, keyspace("notes", config.PolicySiblings))
}

// Deleted keys before a page add no round trips to the listing.
func TestListSkipsDeletedKeys(t *testing.T) {
	inBubble(t, 3, 45, func(t *testing.T, ctx context.Context, c *Cluster) {
		const deleted = 400
		for i := range deleted {
			key := fmt.Sprintf("job%03d", i)
			token := put(t, ctx, c, "n1", "jobs", key, "job", "", coordinator.Options{W: coordinator.QuorumAll})
			put(t, ctx, c, "n1", "jobs", key, "", token, coordinator.Options{W: coordinator.QuorumAll})
		}
		put(t, ctx, c, "n1", "jobs", "next", "job", "", coordinator.Options{W: coordinator.QuorumAll})
		for _, id := range []string{"n2", "n3"} {
			c.Slow(peer.Faults{MinDelay: 5 * time.Millisecond, MaxDelay: 5 * time.Millisecond}, id)
		}
		for _, limit := range []int{1, 100} {
			began := time.Now()
			page, err := c.Node("n1").Requests().List(ctx, coordinator.ListRequest{Keyspace: "jobs", Limit: limit})
			if took := time.Since(began); err != nil || len(page.Entries) != 1 || string(page.Entries[0].Key) != "next" || page.Next != nil || took > 30*time.Millisecond {
				t.Errorf("limit %d: got %d keys and cursor %q after %v, error %v; want only the live key within 30ms", limit, len(page.Entries), page.Next, took, err)
			}
		}
	}, keyspace("jobs", config.PolicyLWW))
}

// One unresponsive or stale member neither delays a listing nor changes its result.
func TestListWithOneNodeDown(t *testing.T) {
	inBubble(t, 3, 46, func(t *testing.T, ctx context.Context, c *Cluster) {
		tokens := make(map[string]string)
		for _, key := range []string{"a", "b", "c", "d"} {
			tokens[key] = put(t, ctx, c, "n1", "notes", key, "x", "", coordinator.Options{W: coordinator.QuorumAll})
		}
		want := func(when, keys string, options coordinator.Options) {
			t.Helper()
			for _, id := range []string{"n1", "n2"} {
				for _, values := range []bool{false, true} {
					began, got := time.Now(), ""
					page, err := c.Node(id).Requests().List(ctx, coordinator.ListRequest{Keyspace: "notes", Limit: 9, Values: values, Options: options})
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
		c.Pause("n3")
		put(t, ctx, c, "n1", "notes", "b", "", tokens["b"], coordinator.Options{})
		put(t, ctx, c, "n2", "notes", "e", "x", "", coordinator.Options{})
		want("n3 paused", "acde", coordinator.Options{})
		c.Resume("n3")
		want("n3 resumed", "acde", coordinator.Options{})
		want("n3 resumed, r=all", "acde", coordinator.Options{R: coordinator.QuorumAll})
	}, keyspace("notes", config.PolicySiblings))
}
