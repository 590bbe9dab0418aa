package serial

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// version is an entry of a key's history, as the API documents it.
type version struct {
	Dot, Kind, Preview string
	Time               time.Time
	Diff               []struct{ Path, Before, After string }
}

// attempt is a write as the store has it. Retries can store a write several times.
type attempt struct {
	*Write
	time    time.Time
	actor   string
	counter int
}

func (a attempt) String() string {
	return fmt.Sprintf("%s %s:%d #%d %s: count %+d, note %d to %d, items +%v -%v, having seen %s",
		a.time.Format("04:05.000"), a.actor, a.counter, a.Number, a.Label,
		a.Value.Count-a.Base.Count, a.Base.Note, a.Value.Note, a.added(), a.removed(), a.Base.describeMarks())
}

func (a attempt) isStoredBefore(b attempt) bool { return a.actor == b.actor && a.counter < b.counter }

// isInMinority reports whether the attempt is an operation that has run without a majority of the primaries.
func (a attempt) isInMinority() bool { return strings.HasSuffix(a.actor, "m") }

// parseHistory returns the attempts in the order of their times.
func (k *Key) parseHistory(body []byte) (attempts []attempt, err error) {
	var history struct {
		Versions            []version
		Complete, Truncated bool
	}
	if err := json.Unmarshal(body, &history); err != nil {
		return nil, fmt.Errorf("read the history: %w", err)
	}
	if !history.Complete || history.Truncated {
		return nil, errors.New("the history is not complete")
	}
	for _, v := range history.Versions {
		if v.Kind == "checkpoint" {
			continue
		}
		actor, text, _ := strings.Cut(v.Dot, ":")
		counter, err := strconv.Atoi(text)
		writes := k.writesOf(v)
		if err != nil || len(writes) == 0 {
			return nil, fmt.Errorf("no client has made the version %+v", v)
		}
		for _, w := range writes {
			attempts = append(attempts, attempt{w, v.Time, actor, counter})
		}
	}
	slices.SortFunc(attempts, func(a, b attempt) int {
		return cmp.Or(a.time.Compare(b.time), cmp.Compare(a.actor, b.actor), cmp.Compare(a.counter, b.counter), cmp.Compare(a.Number, b.Number))
	})
	return attempts, nil
}

// writesOf returns the writes that a version has stored. They are several if a device has sent its edits as one change.
func (k *Key) writesOf(v version) (found []*Write) {
	var shown struct {
		Marks map[int]int
		Note  int
	}
	isWhole := json.Unmarshal([]byte(v.Preview), &shown) == nil
	for _, w := range k.writes {
		// The history has no difference for a PUT that was stored without its base.
		isToldByValue := isWhole && (w.Kind == Replacement || len(v.Diff) == 0)
		if (w.Kind == Delete && v.Kind == "delete") || (isToldByValue && maps.Equal(shown.Marks, w.Value.Marks) && shown.Note == w.Value.Note) {
			return []*Write{w}
		}
	}
	for _, d := range v.Diff {
		text, isMark := strings.CutPrefix(d.Path, "marks.")
		if len(v.Diff) == 1 && d.Path == "note" {
			text, isMark = d.After, true
		}
		if number, _ := strconv.Atoi(text); isMark && k.writes[number] != nil {
			found = append(found, k.writes[number])
		}
	}
	return found
}
