package serial

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// stored is an attempt of a write at a second.
type stored struct {
	number, second int
	dot            string
}

func historyOf(t *testing.T, k *Key, attempts []stored) []byte {
	var versions []version
	for _, a := range attempts {
		v := version{Dot: a.dot, Kind: "delete", Time: time.Unix(int64(a.second), 0)}
		if w := k.writes[a.number]; w.Kind != Delete {
			preview, err := json.Marshal(w.Value)
			assert.OK(t, err)
			v.Kind, v.Preview = "put", string(preview)
		}
		versions = append(versions, v)
	}
	body, err := json.Marshal(map[string]any{"versions": versions, "complete": true})
	assert.OK(t, err)
	return body
}

// document has the given marks, and counts them.
func document(note int, items []int, marks ...int) Document {
	d := Document{Count: len(marks), Note: note, Items: items, Marks: map[int]int{}}
	for _, number := range marks {
		d.Marks[number]++
	}
	return d
}

func TestCheck(t *testing.T) {
	first := document(1, []int{1}, 1)
	writes := []Write{
		{Number: 1, Value: first},
		{Number: 2, Base: first, Value: document(2, []int{1}, 1, 2)},
		{Number: 3, Base: first, Value: document(3, nil, 1, 3)},
		{Number: 4, Base: document(2, []int{1}, 1, 2), Value: document(2, []int{1, 4}, 1, 2, 4)},
		{Number: 5, Kind: Delete, Base: document(3, nil, 1, 3)},
		{Number: 6, Kind: Replacement, Base: first, Value: document(6, []int{6}, 6)},
		{Number: 7, Kind: Replacement, Base: first, Value: document(7, []int{7}, 7)},
	}
	fork := []stored{{1, 1, "a:1"}, {2, 2, "a:2"}, {3, 3, "b:1"}, {4, 4, "a:3"}}
	with := func(more ...stored) []stored { return append(fork[:len(fork):len(fork)], more...) }
	lateReplacement := []stored{{1, 1, "a:1"}, {6, 2, "b:2"}, {7, 3, "a:2"}, {2, 4, "b:1"}}
	const differs = "but one machine has"
	for _, c := range []struct {
		name     string
		attempts []stored
		outcomes map[int]Outcome
		got      Document
		want     string
	}{
		{"later change wins", fork, nil, document(3, []int{4}, 1, 2, 3, 4), ""},
		{"earlier change wins", fork, nil, document(2, []int{4}, 1, 2, 3, 4), differs},
		{"removed item is back", fork, nil, document(3, []int{1, 4}, 1, 2, 3, 4), differs},
		{"change is lost", fork, nil, document(3, []int{4}, 1, 3, 4), differs},
		{"tie", []stored{{1, 1, "a:1"}, {2, 2, "a:2"}, {3, 2, "b:1"}}, nil, document(2, nil, 1, 2, 3), ""},
		{"tie of one actor", []stored{{1, 1, "a:1"}, {2, 2, "a:2"}, {3, 2, "a:3"}}, nil, document(2, nil, 1, 2, 3), differs},
		{"clock is behind", []stored{{1, 2, "a:1"}, {2, 1, "b:1"}}, nil, document(2, []int{1}, 1, 2), ""},
		{"retry counts once", with(stored{2, 5, "b:2"}), nil, document(3, []int{4}, 1, 2, 3, 4), ""},
		{"retry moves its change", with(stored{2, 5, "b:2"}), nil, document(2, []int{4}, 1, 2, 3, 4), differs},
		{"majority repeats a change", []stored{{1, 1, "a:1"}, {2, 2, "bm:1"}, {3, 3, "a:2"}, {2, 4, "a:3"}}, nil, document(2, nil, 1, 2, 3), ""},
		{"changes survive a delete", with(stored{5, 5, "b:2"}), nil, document(0, []int{4}, 2, 4), ""},
		{"delete removes unseen changes", with(stored{5, 5, "b:2"}), nil, Document{}, differs},
		{"value beats delete", with(stored{6, 5, "a:4"}, stored{5, 6, "b:2"}), nil, document(6, []int{4, 6}, 2, 4, 6), ""},
		{"newest replacement wins", lateReplacement, nil, document(2, []int{7}, 2, 7), ""},
		{"last replacement wins", lateReplacement, nil, document(6, []int{6}, 2, 6), differs},
		{"acknowledged write is missing", fork[:1], map[int]Outcome{2: Acknowledged}, first, "but is not stored"},
		{"refused write is stored", fork[:1], map[int]Outcome{1: Refused}, first, "but is stored"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var k Key
			for _, w := range writes {
				k.Add(w)
				k.Finish(w.Number, c.outcomes[w.Number])
			}
			err := k.Check(historyOf(t, &k, c.attempts), c.got)
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got %v, want the error %q", err, c.want)
			}
		})
	}
}
