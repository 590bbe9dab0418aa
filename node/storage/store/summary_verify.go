package store

import (
	"errors"
	"fmt"

	"dynamo/node/model/record"
)

// ErrStaleSummary is wrapped by the failure of a store in which Options.VerifySummaries has found a bug.
var ErrStaleSummary = errors.New("store: a summary differs from its replica")

// verifySummary fails the store unless a result of readSummary agrees with the stored record.
func (s *Store) verifySummary(ref Ref, found summaryResult) {
	before := s.summaryOmissions(ref.Tree())
	if s.readSummary(ref) != found {
		return
	}
	stored, isReadable := s.summarizeStored(ref)
	// Readers do not hold the key's stripe, so a write may have come in between.
	hasChanged := s.readSummary(ref) != found || s.summaryOmissions(ref.Tree()) != before
	if !isReadable || hasChanged {
		return
	}
	switch { // a summary from the index says less
	case !found.isLasting():
		stored = summary{hash: stored.hash}
	case !found.isPlain() && stored.isLasting():
		stored = summary{hash: stored.hash, context: onlyLasting}
	}
	if found.summary != stored {
		_ = s.fail(fmt.Errorf("%w: %s has %+v, and its record %+v", ErrStaleSummary, ref, found, stored))
	}
}

func (s *Store) summaryOmissions(id TreeID) uint64 {
	t := s.trees.get(id)
	if t == nil {
		return 0
	}
	t.view.Lock()
	defer t.view.Unlock()
	return t.view.summaries.omissions
}

// summarizeStored computes the summary of a replica from its record.
func (s *Store) summarizeStored(ref Ref) (m summary, isReadable bool) {
	key, err := ref.Encode()
	if err != nil {
		return summary{}, false
	}
	raw, err := s.lookup(ref, key)
	if raw == nil {
		return summary{}, err == nil
	}
	r, err := record.Decode(key, raw)
	if err != nil {
		return summary{}, false
	}
	return s.summaries.summarize(ref.Key, newEncodedRecord(raw, r.Object, r.Object.Hash()), r.Object, r.Own), true
}
