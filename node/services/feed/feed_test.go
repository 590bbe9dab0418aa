package feed

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/storage/changelog"
)

func sampleCursor(members int) cursor {
	c := cursor{scope: [8]byte{1}, placement: [8]byte{2}, time: time.UnixMilli(1_800_000_000_000)}
	for i := range members {
		// The node has been up for a year and has made ten billion changes.
		position := wire.Position{Disk: [6]byte{byte(i), 9}, Epoch: 1_768_000_000, Counter: 1e10}
		c.entries = append(c.entries, cursorEntry{hashMember(fmt.Sprint("n", i)), position})
	}
	return c
}

func TestCursorEncoding(t *testing.T) {
	const stored = "AQEAAAAAAAAAAgAAAAAAAACAoPHCsTSCDV2LAAkAAAAAgKDCHoDIr6AlZ2uLuAAAAAAAAIDIzrQNAASAqT0CCQAAAAD_t7HL8j-AyK-gJds_PoA"
	want := sampleCursor(3)
	want.entries[1].position = wire.Position{}
	want.entries[2].position.Epoch = 1 << 40
	if got, err := decodeCursor(stored); err != nil || !reflect.DeepEqual(got, want) || want.encode() != stored {
		t.Fatalf("decoded %+v, %v; encoded %s", got, err, want.encode())
	}
	for i := range len(stored) {
		flipped := []byte(stored)
		flipped[i] ^= 1
		for _, damaged := range []string{stored[:i], string(flipped)} {
			if _, err := decodeCursor(damaged); err == nil {
				t.Errorf("%q was accepted", damaged)
			}
		}
	}
	if n := len(sampleCursor(maxMembers).encode()); n > 8000 {
		t.Errorf("the cursor of %d members has %d bytes", maxMembers, n)
	}
}

// Nodes of all releases must agree on the id of a reset, and those of 0.3 decode it.
func TestRestartCursor(t *testing.T) {
	const sent = "AQAAAAAAAAAAAAAAAAAAAAAAiEl5rA"
	if _, err := decodeCursor(sent); err != nil || RestartCursor() != sent {
		t.Errorf("got %s, want %s, which decodes with the error %v", RestartCursor(), sent, err)
	}
}

func FuzzDecodeCursor(f *testing.F) {
	f.Add(sampleCursor(2).encode())
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := decodeCursor(text); err == nil {
			if again, err := decodeCursor(c.encode()); err != nil || !reflect.DeepEqual(again, c) {
				t.Errorf("%+v became %+v, %v", c, again, err)
			}
		}
	})
}

func TestPrefixIndex(t *testing.T) {
	var x prefixIndex[int]
	var entries [6]entry[int]
	for i, prefix := range []string{"", "a", "ab", "ab", "ac", "abc"} {
		x.add(prefix, i, &entries[i])
	}
	x.remove("ab", &entries[2])
	for key, want := range map[string][]int{"ab": {0, 1, 3}, "abcd": {0, 1, 3, 5}, "b": {0}} {
		if got := slices.Sorted(slices.Values(x.match([]byte(key)))); !slices.Equal(got, want) {
			t.Errorf("%q matches %v, want %v", key, got, want)
		}
	}
}

func TestSentCache(t *testing.T) {
	const hubID, maxBytes = 1, 100 * sentEntryBytes
	var c sentCache
	c.mu.events.MaxBytes = maxBytes
	shared, own := causal.Hash{1}, causal.Hash{2}
	c.record(hubID, allSubscribers, "k", shared, 3)
	c.record(hubID, 2, "k", own, 5)
	if !c.isLast(hubID, 1, "k", shared) || !c.isLast(hubID, 2, "k", own) {
		t.Error("a repeated report is not recognized")
	}
	if c.isLast(hubID, 4, "k", shared) {
		t.Error("a later subscriber counts as having got the event")
	}
	if c.isLast(hubID+1, 1, "k", shared) {
		t.Error("a subscriber of another hub counts as having got the event")
	}
	for i := range 2 * maxBytes / sentEntryBytes {
		if c.isLast(hubID, 2, "k", shared) {
			t.Fatal("a superseded event counts as the last one")
		}
		c.record(hubID, allSubscribers, fmt.Sprint(i), shared, 6)
	}
	if c.isLast(hubID, 1, "k", shared) {
		t.Error("the cache evicts nothing")
	}
}

func TestQueueLimits(t *testing.T) {
	for _, tc := range []struct {
		name     string
		events   int
		shared   bool
		min, max int // of 100 subscribers are disconnected
	}{
		{"shared events count once", 10, true, 0, 0},
		{"limit of a subscriber", 20, true, 100, 100},
		{"limit of the node", 4, false, 30, 50},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h, disconnected := &hub{feed: &Feed{}}, 0
			var abort context.CancelCauseFunc = func(err error) {
				if errors.Is(err, ErrSlow) {
					disconnected++
				}
			}
			for range 100 {
				h.subscribe(Request{}, cursor{}, abort)
			}
			subscribers := h.mu.subscribers.match(nil)
			for range tc.events {
				var e *Event
				for _, s := range subscribers {
					if e == nil || !tc.shared {
						e = newEvent(nil, &coordinator.KeyState{Bytes: 1 << 20}, true)
					}
					s.pushLocked(e, true)
				}
			}
			for _, s := range subscribers {
				s.close()
			}
			if left := h.feed.queuedBytes.Load(); disconnected < tc.min || disconnected > tc.max || left != 0 {
				t.Errorf("%d subscribers were disconnected, and %d bytes are left", disconnected, left)
			}
		})
	}
}

// A change in progress holds the head back. A subscriber that catches up must still get the complete one after it.
func TestPollAwaitsEarlierChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := changelog.New(nil, 1, 1, 1<<20)
		defer log.Close()
		tree := record.TreeID{Keyspace: 1}
		poll := &wire.Poll{KeyspaceID: tree.Keyspace, Since: positionOf(causal.NodeID{}, log.Head(tree.Keyspace))}
		slow := log.Begin(tree, 0, []byte("slow"), causal.Hash{})
		log.End(log.Begin(tree, 0, []byte("acknowledged"), causal.Hash{}))
		time.AfterFunc(time.Second, func() { log.End(slow) })
		reply, err := new(Feed).ServePoll(t.Context(), "n2", log, causal.NodeID{}, poll)
		if err != nil || len(reply.Changes) != 2 {
			t.Errorf("got %+v, %v; want both changes", reply, err)
		}
	})
}
