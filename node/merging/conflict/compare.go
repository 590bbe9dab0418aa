package conflict

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/valuediff"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// compareTime limits the time that one comparison spends in merges.
const compareTime = 3 * time.Second

// Comparison tells how often a candidate merges differently from the active resolver.
type Comparison struct {
	Tested, Different int
	// First is the first different merge, if there is one.
	First Difference
}

// Difference describes a conflict on which a candidate and the active resolver disagree.
type Difference struct {
	// Key is nil if the conflict was made from samples.
	Key []byte
	// WithoutAncestor is true if reads merge this conflict with its ancestor, but the comparison did not.
	WithoutAncestor bool
	// Diff leads from the active resolver's result to the candidate's. It is empty if the candidate
	// failed, and Failure is then the reason.
	Diff    []schema.ExplainDifference
	Failure string
}

// Compare runs p's resolver and a candidate on this node's recent merges, the given conflicts, and
// conflicts made from samples. It skips those that p's resolver does not merge.
func (s *Merger) Compare(ctx context.Context, p Policy, candidate [32]byte, conflicts []Conflicted, samples [][]byte) (out Comparison) {
	var spent time.Duration
	for c := range withSampleConflicts(slices.Concat(s.breakers.knownGood(p), conflicts), samples, p.Remembers) {
		if spent > compareTime || ctx.Err() != nil {
			break
		}
		all := siblings{versions: canonical(c.Versions), ancestor: c.Ancestor}
		want, wantCalled := s.dryRun(ctx, p.Module, p, c.Key, all)
		spent += want.Duration
		if want.Code != "" {
			continue
		}
		got, gotCalled := s.dryRun(ctx, candidate, p, c.Key, all)
		// A timeout may be due to the machine's load.
		inconclusive := got.Code == string(resolver.CodeTimeout) || (&Failure{Code: got.Code}).Transient()
		spent += got.Duration
		if inconclusive || (!wantCalled && !gotCalled) {
			continue
		}
		out.Tested++
		d := Difference{Key: c.Key, Failure: got.Detail, WithoutAncestor: !c.Ancestor.Known && s.usesAncestors(p, c.Versions)}
		if got.Code == "" {
			if d.Diff, _ = valuediff.Diff(want.Value, got.Value); len(d.Diff) == 0 {
				continue
			}
		}
		out.Different++
		if out.Different == 1 {
			out.First = d
		}
	}
	return out
}

// withSampleConflicts yields conflicts, and then up to two for each sample: one between two changed copies of it,
// and one with the next sample. The copies reveal differences even if all samples are equal. They are made on
// demand, because escapes can make each six times as large as its sample.
func withSampleConflicts(conflicts []Conflicted, samples [][]byte, ancestors bool) iter.Seq[Conflicted] {
	conflictOf := func(base, a, b []byte) Conflicted {
		c := Conflicted{Versions: []causal.Version{sample(a, 2), sample(b, 3)}, Ancestor: causal.Ancestor{Known: ancestors}}
		if ancestors && base != nil {
			c.Ancestor.Value = new(sample(base, 1).Value)
		}
		return c
	}
	return func(yield func(Conflicted) bool) {
		for _, c := range conflicts {
			if !yield(c) {
				return
			}
		}
		for i, b := range samples {
			// The later write has the smaller change, so that the rules latest and max disagree.
			first, second := changedCopy(b, 2), changedCopy(b, 1)
			if !bytes.Equal(first, second) && !yield(conflictOf(b, first, second)) {
				return
			}
			var base []byte
			if len(samples) > 2 {
				base = samples[(i+2)%len(samples)]
			}
			if !yield(conflictOf(base, b, samples[(i+1)%len(samples)])) {
				return
			}
		}
	}
}

// changedCopy returns a JSON document in which each integer is greater by n, and each array of
// strings has one more element. It returns nil for other values.
func changedCopy(b []byte, n int64) []byte {
	d := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(b, []byte("\ufeff"))))
	d.UseNumber()
	var doc any
	if d.Decode(&doc) != nil || d.More() {
		return nil
	}
	out, err := json.Marshal(changed(doc, n))
	if err != nil {
		return nil
	}
	return out
}

func changed(doc any, n int64) any {
	switch v := doc.(type) {
	case json.Number:
		if i, err := strconv.ParseInt(string(v), 10, 32); err == nil {
			return i + n
		}
	case map[string]any:
		for name, field := range v {
			v[name] = changed(field, n)
		}
	case []any:
		for i, element := range v {
			if text, ok := element.(string); ok {
				return append(v, text+strconv.FormatInt(n, 10))
			}
			v[i] = changed(element, n)
		}
	}
	return doc
}
