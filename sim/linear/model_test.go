package linear

import (
	"strings"
	"testing"
	"time"
)

// during returns an interval in seconds.
func during(start, end float64) interval {
	return interval{time.Duration(start * float64(time.Second)), time.Duration(end * float64(time.Second))}
}

func TestModel(t *testing.T) {
	const w0, w1, w2 = 1, 2, 4
	tried := func(o Outcome) func(start, end float64) attempt {
		return func(start, end float64) attempt { return attempt{interval: during(start, end), outcome: o} }
	}
	ok, rejected, undecided, failed := tried(Acknowledged), tried(Rejected), tried(Undecided), tried(Failed)
	do := func(a action, expects value, attempts ...attempt) *write {
		return &write{action: a, expects: expects, attempts: attempts}
	}
	create := func(attempts ...attempt) *write { return do(put, 0, attempts...) }
	lease := func(attempts ...attempt) *write { return &write{expires: true, attempts: attempts} }
	relock := func(ifMatch string) []*write {
		second, release := create(ok(4, 5)), do(remove, w2, rejected(6, 7))
		second.etag, release.ifMatch = `"written"`, ifMatch
		return []*write{create(ok(0, 1)), do(remove, w0, ok(2, 3)), second, release}
	}
	saw := func(v value, at float64) read { return read{during(at, at+0.1), v, false} }
	final := func(v value) read { return read{during(100, 101), v, true} }

	for _, c := range []struct {
		name           string
		writes         []*write
		reads          []read
		noLateRequests bool
		// stuck is the step that the error names, or empty if the history is linearizable.
		stuck string
	}{
		{name: "one winner", writes: []*write{create(ok(0, 2)), create(rejected(0, 1))}, reads: []read{final(w0)}},
		{name: "two winners", writes: []*write{create(ok(0, 2)), create(ok(1, 3))}, stuck: "effect of w1"},
		{name: "no winner", writes: []*write{create(rejected(0, 2)), create(rejected(1, 3))}, stuck: "412 of w0"},
		{name: "412 before the winner began", writes: []*write{create(rejected(0, 1)), create(ok(2, 3))}, stuck: "412 of w0"},
		{name: "one ETag wins twice", writes: []*write{create(ok(0, 1)), do(put, w0, ok(2, 3)), do(remove, w0, ok(2, 4))}, stuck: "effect of w2"},
		{name: "lock is released", writes: []*write{create(ok(0, 1)), do(remove, w0, ok(2, 3)), create(ok(4, 5))}, reads: []read{final(w2)}},
		{name: "lost write", writes: []*write{create(ok(0, 1)), do(put, w0, ok(2, 3))}, reads: []read{final(w0)}, stuck: "final read"},
		{name: "stale read", writes: []*write{create(ok(0, 1)), do(put, w0, ok(2, 3))}, reads: []read{saw(w0, 9), saw(0, 9)}},
		{name: "undecided has no effect", writes: []*write{create(undecided(0, 1)), create(ok(2, 3))}},
		{name: "undecided wins", writes: []*write{create(undecided(0, 1)), create(rejected(2, 3))}, reads: []read{final(w0)}},
		{name: "loser is visible", writes: []*write{create(undecided(0, 1)), create(ok(2, 3))}, reads: []read{saw(w0, 4)}, stuck: "read of w0"},
		{name: "failed write is visible", writes: []*write{create(failed(0, 1))}, reads: []read{saw(w0, 4)}, stuck: "read of w0"},
		{
			name:   "rivals are merged",
			writes: []*write{create(ok(0, 1)), do(put, w0, undecided(2, 3)), do(put, w0, ok(2, 3))},
			reads:  []read{saw(w0|w1|w2, 4)}, stuck: "read of w0+w1+w2",
		},
		{name: "retry is replayed", writes: []*write{create(ok(0, 1)), do(add, 0, undecided(2, 3), ok(4, 5))}, reads: []read{saw(w0|w1, 3), final(w0 | w1)}},
		{name: "retry counts twice", writes: []*write{create(ok(0, 1)), do(add, 0, undecided(2, 3), ok(4, 5))}, reads: []read{final(w0 + 2*w1)}, stuck: "final read"},
		{name: "retry loses to itself", writes: []*write{create(undecided(0, 1), rejected(2, 3))}, stuck: "412 of w0"},
		{name: "late request", writes: []*write{create(undecided(0, 1)), do(put, w2, rejected(2, 3))}, reads: []read{final(0), saw(w0, 102)}},
		{
			name: "412 does not cancel", noLateRequests: true,
			writes: []*write{create(undecided(0, 1)), do(overwrite, 0, rejected(2, 3))}, reads: []read{final(w0)}, stuck: "final read",
		},
		{name: "ETag of a read names a tombstone", writes: relock(`"read"`)},
		{name: "holder cannot release", writes: relock(`"written"`), stuck: "412 of w3"},
		{name: "lease expires", writes: []*write{lease(ok(0, 0.1)), lease(rejected(1, 1.1)), lease(ok(3, 3.1))}, reads: []read{final(0)}},
		{name: "clocks differ", writes: []*write{lease(ok(0, 0.1)), do(remove, w0, rejected(2.9, 3)), do(remove, w0, ok(3.1, 3.2))}},
		{name: "lease is taken early", writes: []*write{lease(ok(0, 0.1)), lease(ok(1, 1.1))}, stuck: "effect of w1"},
		{name: "undecided lease is early", writes: []*write{lease(ok(0, 0.1)), lease(undecided(0.5, 0.6))}, reads: []read{saw(w1, 1)}, stuck: "read of w1"},
		{name: "lease is renewed late", writes: []*write{lease(ok(0, 0.1)), do(put, w0, ok(5, 5.1))}, stuck: "effect of w1"},
		{name: "lease is renewed and taken", writes: []*write{lease(ok(0, 0.1)), do(put, w0, ok(3, 3.1)), create(ok(3, 3.2))}, stuck: "effect of w2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for i, w := range c.writes {
				w.id = i
			}
			err := (&history{c.writes, c.reads}).check(c.noLateRequests)
			if (err == nil) != (c.stuck == "") || (err != nil && !strings.Contains(err.Error(), c.stuck)) {
				t.Errorf("got %v, want %q", err, c.stuck)
			}
		})
	}
}
