package store

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
)

// PutMeta durably stores a value under a name.
func (s *Store) PutMeta(name string, value []byte) error {
	keys := record.MetaKeys(name)
	return s.putBlob(value, keys[:]...)
}

// Meta returns the metadata stored under name, and reports whether it exists. If the first copy is
// corrupt, it reads the second.
func (s *Store) Meta(name string) ([]byte, bool, error) {
	keys := record.MetaKeys(name)
	what := fmt.Sprintf("metadata %q", name)
	value, ok, err := s.blob(keys[0], keys[0], what)
	if errors.Is(err, ErrCorrupt) {
		if value, ok, _ := s.blob(keys[1], keys[0], "the second copy of "+what); ok {
			return value, true, nil
		}
	}
	return value, ok, err
}

// checkMeta verifies the metadata, without which a node cannot start, and rewrites the values whose
// copies differ. One of them is then corrupt, or an earlier release has not maintained the second.
func (s *Store) checkMeta() error {
	return s.each([]byte{record.FamilyMeta}, []byte{record.FamilyMeta + 1}, func(it *pebble.Iterator) (bool, error) {
		name := string(it.Key()[1:])
		if name == metaPosition {
			return true, nil // it must not be logged, and the next checkpoint writes both copies
		}
		var value, second []byte
		first, err := it.ValueAndErr()
		if err == nil {
			value, _, err = s.Meta(name)
		}
		if err == nil {
			second, err = s.value(record.MetaKeys(name)[1])
		}
		if err == nil && !bytes.Equal(first, second) {
			err = s.PutMeta(name, value)
		}
		if err != nil {
			return false, fmt.Errorf("metadata %q: %w", name, err)
		}
		return true, nil
	})
}

var errModuleHash = errors.New("the content does not match its SHA-256")

// PutModule durably stores a module under its SHA-256, which it verifies.
func (s *Store) PutModule(sha [32]byte, b []byte) error {
	if sha256.Sum256(b) != sha {
		return fmt.Errorf("store: module %x: %w", sha[:8], errModuleHash)
	}
	return s.putBlob(b, moduleKey(sha))
}

// Module returns the module with the given SHA-256, and reports whether it exists. It verifies the
// hash.
func (s *Store) Module(sha [32]byte) ([]byte, bool, error) {
	name := fmt.Sprintf("module %x", sha[:8])
	b, ok, err := s.blob(moduleKey(sha), moduleKey(sha), name)
	if ok && sha256.Sum256(b) != sha {
		return nil, false, s.corrupt(Ref{}, name, errModuleHash)
	}
	return b, ok, err
}

// DeleteModule durably removes a module. It is not an error if the module does not exist.
func (s *Store) DeleteModule(sha [32]byte) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	b := s.db.NewBatch()
	if err := b.Delete(moduleKey(sha), nil); err != nil {
		return fmt.Errorf("store: removing module %x: %w", sha[:8], err)
	}
	return s.commitSync(b)
}

// Modules returns the SHA-256 of every stored module, in ascending order.
func (s *Store) Modules() ([][32]byte, error) {
	var out [][32]byte
	lower := []byte{record.FamilyModule}
	err := s.each(lower, record.Successor(lower), func(it *pebble.Iterator) (bool, error) {
		if sha := it.Key()[1:]; len(sha) == 32 {
			out = append(out, [32]byte(sha))
		}
		return true, nil
	})
	return out, err
}

func moduleKey(sha [32]byte) []byte { return slices.Concat([]byte{record.FamilyModule}, sha[:]) }

// putBlob writes the same bytes under all keys, with the checksum of the first.
func (s *Store) putBlob(value []byte, keys ...[]byte) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	b := s.db.NewBatch()
	raw := record.AppendBlob(nil, keys[0], value)
	for _, key := range keys {
		if err := b.Set(key, raw, nil); err != nil {
			return fmt.Errorf("store: writing metadata: %w", err)
		}
	}
	return s.commitSync(b)
}

// blob reads a value that putBlob has stored under key. first is the first of putBlob's keys, which the checksum
// covers.
func (s *Store) blob(key, first []byte, name string) ([]byte, bool, error) {
	if err := s.enter(); err != nil {
		return nil, false, err
	}
	defer s.exit()
	raw, err := s.value(key)
	if err != nil {
		return nil, false, s.readError(Ref{}, name, err)
	}
	if raw == nil {
		return nil, false, nil
	}
	v, err := record.DecodeBlob(first, raw)
	if err != nil {
		return nil, false, s.corrupt(Ref{}, name, err)
	}
	return v, true, nil
}
