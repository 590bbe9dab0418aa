package store

import (
	"fmt"
	"sync"

	"dynamo/node/storage/store/internal/engine"
)

// A vote goes to the journal and stays in memory until the next checkpoint or scan, under the rules of dirty.go.
// Its proposal is usually released before that, and then never reaches the database.
//
// The vote stamp is kept with the votes, and a write-back is one batch. So a table never has a stamp without
// the votes that came before it.

// dirtyVotes has the votes and the vote stamp that are newer than the database.
type dirtyVotes struct {
	// writeBackMu is held for a whole write-back, and locked before mu. New votes do not wait for it.
	writeBackMu sync.Mutex
	// A writer holds mu from its append to the journal until its entries are in active.
	mu struct {
		sync.Mutex
		// writing has the entries of the write-back in progress. Those in active are newer.
		active, writing dirtyValues
	}
}

// commitVotes logs entries atomically and makes them visible. It does not wait for a sync.
func (s *Store) commitVotes(entries ...engine.Entry) error {
	defer s.checkBacklog()
	b := s.db.NewBatch()
	if err := engine.WriteEntries(b, entries); err != nil {
		engine.CloseBatch(b)
		return fmt.Errorf("store: writing a vote: %w", err)
	}
	s.votes.mu.Lock()
	defer s.votes.mu.Unlock()
	if _, err := s.commitParts(nil, b, nil); err != nil {
		return err
	}
	for _, e := range entries {
		s.dirtyBytes.Add(s.votes.mu.active.set(e))
	}
	return nil
}

// find returns the dirty value of a database key, which must not be modified. If isDirty is false, the database
// is up to date for the key.
func (v *dirtyVotes) find(key []byte) (value []byte, isDirty bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if value, ok := v.mu.active[string(key)]; ok {
		return value, true
	}
	value, isDirty = v.mu.writing[string(key)]
	return value, isDirty
}

// writeBackVotes moves the dirty votes to the database. The caller must keep the store open; see enter.
func (s *Store) writeBackVotes() error {
	v := &s.votes
	v.writeBackMu.Lock()
	defer v.writeBackMu.Unlock()
	if err := s.failure(); err != nil {
		return err // an earlier write-back may have left entries in writing
	}

	v.mu.Lock()
	entries := v.mu.active
	v.mu.writing = entries
	v.mu.active = nil
	v.mu.Unlock()
	if len(entries) == 0 {
		return nil
	}

	b := s.db.NewBatch()
	if err := entries.write(b); err != nil {
		return s.fail(fmt.Errorf("store: writing back votes: %w", err))
	}
	if err := s.applyLogged(b); err != nil {
		return err
	}
	v.mu.Lock()
	v.mu.writing = nil
	v.mu.Unlock()
	s.dirtyBytes.Add(-entries.size())
	return nil
}
