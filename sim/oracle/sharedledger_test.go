package oracle

import (
	"fmt"
	"testing"
)

// script describes an acknowledged call. Its client had been shown the calls in saw.
type script struct {
	kind callKind
	saw  []int
	// deadline, if not 0, is set by the call.
	deadline int
	edit     func(*call)
}

func play(scripts ...script) *sharedLedger {
	l := &sharedLedger{}
	for _, s := range scripts {
		c := &call{kind: s.kind}
		for _, n := range s.saw {
			c.seen, c.shown, c.latest = l.withSeen(c.seen.with(n)), c.shown.with(n), n
		}
		l.begin(c, func() {
			c.label, c.outcome, c.isVoted = fmt.Sprint("#", c.number), acknowledged, s.kind == creation
			c.sets[deadlineAttribute], c.gives[deadlineAttribute] = s.deadline != 0, s.deadline
			if s.kind != deletion {
				c.entries = map[int]int{c.number: 1}
			}
			if s.kind == creation {
				c.entries[initialEntry] = initialAmount
			}
			if s.edit != nil {
				s.edit(c)
			}
		})
	}
	return l
}

func TestSharedLedger(t *testing.T) {
	type entries = map[int]int
	var (
		create   = script{kind: creation}
		add      = script{kind: addition, saw: []int{1}}
		replace  = script{kind: replacement, saw: []int{1}}
		remove   = script{kind: deletion, saw: []int{1}}
		unvoted  = script{kind: creation, edit: func(c *call) { c.isVoted = false }}
		timedOut = script{kind: replacement, saw: []int{1}, edit: func(c *call) { c.outcome = unknown }}
		rejected = script{kind: addition, saw: []int{1}, edit: func(c *call) { c.outcome = refused }}
		blind    = script{kind: replacement, edit: func(c *call) { c.isBlind, c.latest = true, c.number }}
	)
	for _, tc := range []struct {
		name         string
		calls        []script
		right, wrong []entries
	}{
		{
			"additions",
			[]script{create, add, add, rejected},
			[]entries{{0: 100, 1: 1, 2: 1, 3: 1}},
			[]entries{nil, {0: 100, 1: 1, 2: 1}, {0: 100, 1: 1, 2: 2, 3: 1}, {1: 1, 2: 1, 3: 1}, {0: 100, 1: 1, 2: 1, 3: 1, 4: 1}},
		},
		{"two first values", []script{create, create}, nil, []entries{{0: 200, 1: 1, 2: 1}, {0: 100, 1: 1}}},
		{"a first value without a vote", []script{create, unvoted}, []entries{{0: 200, 1: 1, 2: 1}}, []entries{{0: 100, 1: 1}}},
		{
			"two replacements",
			[]script{create, replace, replace, add},
			[]entries{{2: 1, 4: 1}, {3: 1, 4: 1}},
			[]entries{{2: 1, 3: 1, 4: 1}, {0: -100, 1: -1, 2: 1, 3: 1, 4: 1}, {3: 1}, {0: 100, 1: 1, 3: 1, 4: 1}},
		},
		{"a replacement that has seen another", []script{create, replace, {kind: replacement, saw: []int{2}}}, []entries{{3: 1}}, []entries{{2: 1}}},
		{"a late delete", []script{create, replace, remove}, []entries{{2: 1}}, []entries{nil, {0: -100, 1: -1, 2: 1}}},
		{
			"overlapping deletes",
			[]script{create, add, add, remove, {kind: deletion, saw: []int{1, 2}}},
			[]entries{{3: 1}},
			[]entries{nil, {2: 1, 3: 1}},
		},
		{"an unknown outcome", []script{create, timedOut}, []entries{{0: 100, 1: 1}, {2: 1}}, []entries{nil, {0: 100, 1: 1, 2: 1}}},
		{
			"a blind replacement",
			[]script{create, add, blind, add},
			[]entries{{3: 1, 4: 1}, {2: 1, 3: 1, 4: 1}},
			[]entries{{3: 1}},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := play(tc.calls...)
			explain := func(e entries) error {
				_, err := l.explain(observation{entries: e, required: l.acknowledged(), trustsVotes: true})
				return err
			}
			for _, e := range tc.right {
				if err := explain(e); err != nil {
					t.Errorf("%v: %v", e, err)
				}
			}
			for _, e := range tc.wrong {
				if explain(e) == nil {
					t.Errorf("%v was accepted", e)
				}
			}
		})
	}
}

// A stale read may lack any call, but not one that a call in its value had seen.
func TestSharedLedgerStaleRead(t *testing.T) {
	l := play(script{kind: creation}, script{kind: replacement, saw: []int{1}}, script{kind: addition, saw: []int{2}})
	for _, tc := range []struct {
		entries map[int]int
		isRight bool
	}{
		{nil, true},
		{map[int]int{0: 100, 1: 1}, true},
		{map[int]int{2: 1}, true},
		{map[int]int{0: 100, 1: 1, 3: 1}, false},
		{map[int]int{3: 1}, false},
	} {
		if _, err := l.explain(observation{entries: tc.entries}); (err == nil) != tc.isRight {
			t.Errorf("%v: got the error %v, want a right value: %t", tc.entries, err, tc.isRight)
		}
	}
}

// Two users set the deadline, and a third keeps the first one.
func TestSharedLedgerDeadline(t *testing.T) {
	first := []int{1}
	l := play(
		script{kind: creation, deadline: 9},
		script{kind: addition, saw: first, deadline: 3}, script{kind: addition, saw: first, deadline: 4}, script{kind: addition, saw: first},
	)
	for deadline, isRight := range map[int]bool{0: false, 3: true, 4: true, 9: false} {
		o := observation{entries: map[int]int{0: 100, 1: 1, 2: 1, 3: 1, 4: 1}, attributes: attributes{deadlineAttribute: deadline}}
		if _, err := l.explain(o); (err == nil) != isRight {
			t.Errorf("deadline %d: got the error %v, want a right value: %t", deadline, err, isRight)
		}
		o.isDeferred = true
		if _, err := l.explain(o); (err == nil) != (deadline != 0) {
			t.Errorf("deadline %d in a deferred read: got the error %v, want any deadline that a call has set", deadline, err)
		}
	}
}
