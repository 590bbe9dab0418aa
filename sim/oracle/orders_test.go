package oracle

import (
	"testing"
	"time"
)

func TestOrders(t *testing.T) {
	type entries = map[int]int
	// at returns a call that reads at one time, and whose write takes one unit from another.
	at := func(read, written time.Duration, c call) call {
		c.began, c.write, c.outcome = read, interval{written, written + 1}, acknowledged
		return c
	}
	first := at(0, 0, call{kind: replacement})
	lateUpdate := at(10, 50, call{isUpdate: true, gives: attributes{7, 0}})
	for _, tc := range []struct {
		name         string
		calls        []call
		right, wrong []observation
	}{
		{
			"an update around a delete",
			[]call{first, lateUpdate, at(20, 20, call{kind: deletion})},
			[]observation{{}, {entries: entries{0: 100, 2: 1}, attributes: attributes{7, 0}}},
			[]observation{{entries: entries{2: 1}, attributes: attributes{7, 0}}, {entries: entries{1: 1, 2: 1}, attributes: attributes{7, 0}}},
		},
		{
			"an update around a replacement",
			[]call{first, lateUpdate, at(20, 20, call{kind: replacement})},
			[]observation{{entries: entries{3: 1}}, {entries: entries{2: 1, 3: 1}, attributes: attributes{7, 0}}},
			[]observation{{entries: entries{2: 1, 3: 1}}, {entries: entries{3: 1}, attributes: attributes{7, 0}}},
		},
		{
			"an update around an expiry",
			[]call{first, lateUpdate, at(20, 20, call{gives: attributes{shortDeadline, 0}, ttl: 10})},
			[]observation{{}, {entries: entries{0: 100, 2: 1}, attributes: attributes{7, 0}}},
			[]observation{
				{entries: entries{1: 1, 2: 1}, attributes: attributes{7, 0}},
				{entries: entries{1: 1, 2: 1, 3: 1}, attributes: attributes{shortDeadline, 0}},
			},
		},
		{
			"a creation beside a TTL",
			[]call{at(0, 0, call{kind: creation, isUpdate: true}), at(0, 0, call{gives: attributes{7, 0}})},
			[]observation{{entries: entries{0: 100, 1: 1, 2: 1}, attributes: attributes{7, 0}}},
			[]observation{{entries: entries{0: 100, 1: 1, 2: 1}}},
		},
		{
			"an operation after a delete",
			[]call{first, at(10, 10, call{kind: deletion}), at(20, 20, call{})},
			[]observation{{entries: entries{3: 1}}},
			[]observation{{}, {entries: entries{1: 1, 3: 1}}},
		},
	} {
		var l sharedLedger
		for i, c := range tc.calls {
			c.number = i + 1
			l.calls = append(l.calls, &c)
		}
		for isRight, reads := range map[bool][]observation{true: tc.right, false: tc.wrong} {
			for _, o := range reads {
				o.during = interval{100, 101}
				if isExcused, err := l.checkOrder(o); isExcused || (err == nil) != isRight {
					t.Errorf("%s: %v with %v: got %v, want a right state: %t", tc.name, o.entries, o.attributes, err, isRight)
				}
			}
		}
	}
}

func TestRaceWithDelete(t *testing.T) {
	during := func(from, to time.Duration, c call) *call {
		c.began, c.write, c.outcome = from, interval{from, to}, acknowledged
		return &c
	}
	blind := call{kind: deletion, isBlind: true}
	for _, tc := range []struct {
		name                string
		first, second       *call
		ifHealthy, ifFaulty bool
	}{
		{"a change around the delete", during(0, 9, call{}), during(3, 5, blind), true, true},
		{"a change before it", during(0, 1, call{}), during(3, 5, blind), false, true},
		{"a change that has seen it", during(3, 5, blind), during(4, 9, call{view: view{seen: set(nil).with(1)}}), false, false},
		{"a delete with a context", during(0, 9, call{}), during(3, 5, call{kind: deletion}), false, false},
		{"a creation", during(0, 9, call{kind: creation}), during(3, 5, blind), false, false},
	} {
		tc.first.number, tc.second.number = 1, 2
		l := sharedLedger{calls: []*call{tc.first, tc.second}}
		if healthy, faulty := l.hasRaceWithDelete(10, true), l.hasRaceWithDelete(10, false); healthy != tc.ifHealthy || faulty != tc.ifFaulty {
			t.Errorf("%s: got %t and %t, want %t and %t", tc.name, healthy, faulty, tc.ifHealthy, tc.ifFaulty)
		}
	}
}

func TestUnmarkedReadEndsRaceWithDelete(t *testing.T) {
	const replicationDelay = 2
	for _, tc := range []struct {
		name string
		read interval
		sent time.Duration
		// hasLateChange adds a change after the read, with a context from before the delete.
		hasLateChange, want bool
	}{
		{"a later request", interval{12, 13}, 14, false, false},
		{"a request beside the read", interval{12, 13}, 12, false, true},
		{"a read during the race", interval{6, 7}, 14, false, true},
		{"a read before the replication", interval{10, 11}, 14, false, true},
		{"a new race", interval{12, 13}, 16, true, true},
	} {
		l := sharedLedger{calls: []*call{
			{number: 1, write: interval{0, 9}, outcome: acknowledged},
			{number: 2, kind: deletion, isBlind: true, began: 3, write: interval{3, 5}, outcome: acknowledged},
		}}
		l.noteUnmarkedRead(tc.read, replicationDelay)
		if tc.hasLateChange {
			l.calls = append(l.calls, &call{number: 3, write: interval{14, 15}, outcome: acknowledged})
		}
		if got := l.hasRaceWithDelete(tc.sent, true); got != tc.want {
			t.Errorf("%s: got %t, want %t", tc.name, got, tc.want)
		}
	}
}
