package changelog

import (
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

func begin(l *Log, keyspace uint64, key []byte) record.Stamp {
	return l.Begin(record.TreeID{Keyspace: keyspace}, 0, key, causal.Hash{})
}

func TestHeadWaitsForInvisibleChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(nil, 1, 1, 2*maxBufferBytes)
		start := l.Head(1)
		result := make(chan []Change, 1)
		go func() {
			changes, _, _ := l.Recent(t.Context(), 1, start)
			result <- changes
		}()
		synctest.Wait()
		first, second, watched := begin(l, 2, nil), begin(l, 2, nil), begin(l, 1, []byte("k"))
		l.End(watched)
		l.End(first)
		synctest.Wait()
		if head := l.Head(1); head != first || len(result) > 0 {
			t.Fatalf("the head is %v while %v is not visible", head, second)
		}
		l.End(second)
		if changes := <-result; len(changes) != 1 || changes[0].Stamp != watched {
			t.Errorf("got %v", changes)
		}
	})
}

func TestBufferIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, key := New(nil, 1, 1, 2*maxBufferBytes), make([]byte, maxBufferBytes/3)
		var heads []record.Stamp
		for range 3 {
			heads = append(heads, l.Head(1))
			l.End(begin(l, 1, key))
		}
		if _, _, ok := l.Recent(t.Context(), 1, heads[0]); ok {
			t.Error("the buffer claims a change that it has evicted")
		}
		if changes, _, _ := l.Recent(t.Context(), 1, heads[1]); len(changes) != 2 {
			t.Errorf("got %d changes, want 2", len(changes))
		}
		time.Sleep(2 * bufferTimeout)
		if _, _, ok := l.Recent(t.Context(), 1, heads[1]); ok {
			t.Error("the buffer outlives its readers")
		}
	})
}

func TestBuffersShareLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxChanges, busy, quiet = 100, 10, 99
		l := New(nil, 1, 1, maxChanges*changeBytes)
		start := l.Head(quiet)
		l.End(begin(l, quiet, nil))
		for keyspace := range uint64(busy) {
			l.Head(keyspace)
			for range maxChanges {
				l.End(begin(l, keyspace, nil))
			}
		}
		held := 0
		for _, b := range l.mu.buffers {
			held += len(b.changes)
		}
		if held > maxChanges || held < maxChanges/2 {
			t.Errorf("the buffers have %d changes, want nearly %d", held, maxChanges)
		}
		if changes, _, _ := l.Recent(t.Context(), quiet, start); len(changes) != 1 {
			t.Errorf("the quiet keyspace has %d changes, want 1", len(changes))
		}
		time.Sleep(2 * bufferTimeout)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.mu.bytes != 0 {
			t.Errorf("expired buffers count as %d bytes", l.mu.bytes)
		}
	})
}

// BenchmarkStamp measures the work that a write adds on a disk that has been watched before.
func BenchmarkStamp(b *testing.B) {
	l, entry := New(nil, 1, 1_800_000_000, maxBufferBytes), make([]byte, 24)
	for b.Loop() {
		stamp := begin(l, 1, nil)
		record.StampEntry(entry, stamp)
		l.End(stamp)
	}
}

func TestCloseStopsTimers(t *testing.T) {
	l := New(nil, 1, 1, 2*maxBufferBytes)
	l.Head(1)
	timer := l.mu.buffers[1].expiry
	l.Close()
	if timer.Stop() {
		t.Error("the buffer's timer is still running after Close")
	}
}
