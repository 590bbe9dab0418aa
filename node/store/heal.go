package store

import (
	"bytes"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/causal"
	"dynamo/node/record"
)

// ReplaceCorrupt puts an object in the place of an own copy or hint that Get calls corrupt, in one step:
// at no moment does the key read as absent. False if there is nothing there or it is sound. It returns
// when that is durable.
//
// The new record has no actor of its own: what this disk minted for the key and told nobody is lost, and
// its dots must not name anything else.
func (s *Store) ReplaceCorrupt(ctx context.Context, ref Ref, o causal.Object) (bool, error) {
	if o.IsZero() {
		return false, errNothing
	}
	key, err := ref.Encode()
	if err != nil {
		return false, err
	}
	if err := s.enter(); err != nil {
		return false, err
	}
	defer s.exit()
	if err := s.adoptFormat(Record{Object: o}); err != nil {
		return false, err
	}
	p, ok, err := s.replaceCorrupt(ref, key, stored{raw: record.Append(nil, key, Record{Object: o}), flags: record.FlagsOf(o), parts: partsOf(o)})
	if err != nil || !ok {
		return false, err
	}
	s.log.Debug("replaced a corrupt record by what other replicas have", "dir", s.dir, "record", ref.String())
	return true, s.await(ctx, p)
}

// RestoreCorrupt writes an own copy again that is sound in memory and corrupt on the disk; false if it is not in memory, or sound on the
// disk. It returns when that is durable. Nothing is lost by it, and no other node is needed.
func (s *Store) RestoreCorrupt(ctx context.Context, ref Ref) (bool, error) {
	key, err := ref.Encode()
	if err != nil || ref.HintFor != "" {
		return false, err
	}
	if err := s.enter(); err != nil {
		return false, err
	}
	defer s.exit()
	p, ok, err := s.restoreCorrupt(ref, key)
	if err != nil || !ok {
		return false, err
	}
	s.log.Warn("restored a corrupt record from memory", "dir", s.dir, "record", ref.String())
	return true, s.await(ctx, p)
}

func (s *Store) restoreCorrupt(ref Ref, key []byte) (*pending, bool, error) {
	st := s.stripe(key)
	st.Lock()
	defer st.Unlock()
	c, _ := s.hot.get(key)
	if c == nil {
		return nil, false, nil
	}
	r, h, err := c.decode(key)
	if err != nil {
		return nil, false, nil // it was never sound
	}
	was, err := s.value(key)
	switch {
	case err != nil && !pebble.IsCorruptionError(err):
		return nil, false, s.readError(ref, "", err)
	case err != nil:
		was = []byte{} // something is there, of unknown size
	case bytes.Equal(was, c.raw):
		return nil, false, nil
	}
	p, err := s.put(st, ref, key, was, stored{raw: c.raw, flags: record.FlagsOf(r.Object), parts: c.parts, before: h}, Sync)
	return p, err == nil, err
}

var errNothing = errors.New("store: a corrupt record cannot be replaced by nothing")

func (s *Store) replaceCorrupt(ref Ref, key []byte, now stored) (*pending, bool, error) {
	st := s.stripe(key)
	st.Lock()
	defer st.Unlock()
	was, err := s.value(key)
	switch {
	case err != nil && !pebble.IsCorruptionError(err):
		return nil, false, s.readError(ref, "", err)
	case err != nil:
		was = []byte{} // something is there, of unknown size
	case was == nil:
		return nil, false, nil
	default:
		if _, err := record.Decode(key, was); err == nil {
			return nil, false, nil
		}
	}
	p, err := s.put(st, ref, key, was, now, Sync)
	return p, err == nil, err
}
