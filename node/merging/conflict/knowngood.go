package conflict

import (
	"bytes"
	"context"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// Conflicted is the input of a merge: a key with its siblings, or with two siblings and their
// ancestor.
type Conflicted struct {
	Key      []byte
	Versions []causal.Version
	Ancestor causal.Ancestor
}

const (
	// maxKnownGood and maxKnownGoodBytes limit the number and size of the recent successful merges
	// that are kept per keyspace. They serve as typical test inputs, not as worst cases.
	maxKnownGood      = 4
	maxKnownGoodBytes = 64 << 10
)

func sizeOf(vs []causal.Version) (n int) {
	for _, v := range vs {
		n += len(v.Bytes)
	}
	return n
}

// addKnownGood records a conflict that p's resolver version has merged.
func (w *breakers) addKnownGood(p Policy, key []byte, in siblings) {
	if sizeOf(in.versions) > maxKnownGoodBytes {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	if d == nil {
		return
	}
	d.knownGood = slices.DeleteFunc(d.knownGood, func(c Conflicted) bool { return bytes.Equal(c.Key, key) })
	if d.knownGood = append(d.knownGood, Conflicted{bytes.Clone(key), in.versions, in.ancestor}); len(d.knownGood) > maxKnownGood {
		d.knownGood = slices.Clone(d.knownGood[1:])
	}
}

// knownGood returns the conflicts that p's resolver version has recently merged on this node.
func (w *breakers) knownGood(p Policy) []Conflicted {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.getLocked(p); d != nil {
		return slices.Clone(d.knownGood)
	}
	return nil
}

// RecentMerges returns the inputs of a few merges by p's version on this node.
func (s *Merger) RecentMerges(p Policy) []Conflicted { return s.breakers.knownGood(p) }

// retestKnownGood reruns a frequently failing resolver on conflicts that it merged recently or, if
// there are none, on its embedded samples. If one succeeds, the verdict is good: the values caused
// the failures, and only their keys stay unmerged. failed is the input of the last failure.
func (s *Merger) retestKnownGood(ctx context.Context, p Policy, m *resolver.Module, failed siblings) verdict {
	known := s.breakers.knownGood(p)
	if len(known) == 0 {
		known = s.samples(ctx, p, m)
	}
	if len(known) == 0 && p.Lawful {
		return good // it has merged the samples of its upload, which the node does not keep
	}
	if len(known) == 0 && sizeOf(failed.versions) > maxKnownGoodBytes {
		return neutral // it may only have been given large values
	}
	out := bad
	for _, c := range known {
		v := s.timed(p, func() mergeResult {
			return s.run(ctx, p, m, c.Key, siblings{versions: c.Versions, ancestor: c.Ancestor})
		})
		switch got := classify(v.code); {
		case got == good, v.code == string(resolver.CodeGuestError), v.code == string(resolver.CodeKeep):
			return good // a deliberate rejection also shows that the module works
		case got != bad:
			out = got
		}
	}
	return out
}

// samples returns conflicts made from pairs of the module's embedded samples.
func (s *Merger) samples(ctx context.Context, p Policy, m *resolver.Module) (out []Conflicted) {
	module, _, err := Parts(ctx, s.opts.Fetch, p.Module)
	if err != nil {
		return nil
	}
	values, err := laws.SamplesOf(module, m)
	if err != nil {
		return nil // already reported at upload
	}
	for i := 1; i < len(values) && len(out) < maxKnownGood; i++ {
		if a, b := values[i-1], values[i]; !bytes.Equal(a, b) && len(a)+len(b) <= maxKnownGoodBytes {
			out = append(out, Conflicted{Key: []byte("sample"), Versions: []causal.Version{sample(a, 1), sample(b, 2)}})
		}
	}
	return out
}

func sample(b []byte, ms uint64) causal.Version {
	return causal.Version{Value: causal.Value{Bytes: b, ContentType: "application/json", TimeMs: ms}}
}

// Regression is a conflict that the active resolver merges and a candidate fails on.
type Regression struct {
	Key      []byte
	Siblings int
	// Code and Detail describe the failure: a trap, an exceeded limit or an invalid response.
	Code, Detail string
}

// Regression searches the given conflicts and this node's recent merges for one that p's resolver
// merges and the candidate fails on. Rejecting the values, keeping the siblings or returning a
// different result does not count as a failure.
func (s *Merger) Regression(ctx context.Context, p Policy, candidate [32]byte, conflicts []Conflicted) (r Regression, ok bool) {
	if p.Module == ([32]byte{}) || p.Module == candidate || s.breakers.quarantine(p) != nil {
		return Regression{}, false
	}
	for _, c := range slices.Concat(s.breakers.knownGood(p), conflicts) {
		all := siblings{versions: canonical(c.Versions), ancestor: c.Ancestor}
		res, called := s.dryRun(ctx, candidate, p, c.Key, all)
		if !called || classify(res.Code) != bad || res.Code == string(resolver.CodeTimeout) {
			continue
		}
		if now, _ := s.dryRun(ctx, p.Module, p, c.Key, all); now.Code == "" {
			return Regression{c.Key, len(c.Versions), res.Code, res.Detail}, true
		}
	}
	return Regression{}, false
}
