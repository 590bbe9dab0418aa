package store

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/record"
)

// PutMeta durably stores a value under a name.
func (s *Store) PutMeta(name string, value []byte) error {
	keys := record.MetaKeys(name)
	return s.putBlob(value, keys[:]...)
}

// Meta returns the metadata stored under name, and reports whether it exists.
func (s *Store) Meta(name string) ([]byte, bool, error) {
	return s.blob(metaKey(name), fmt.Sprintf("metadata %q", name))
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
	b, ok, err := s.blob(moduleKey(sha), name)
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

func metaKey(name string) []byte { return append([]byte{record.FamilyMeta}, name...) }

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

func (s *Store) blob(key []byte, name string) ([]byte, bool, error) {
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
	v, err := record.DecodeBlob(key, raw)
	if err != nil {
		return nil, false, s.corrupt(Ref{}, name, err)
	}
	return v, true, nil
}
