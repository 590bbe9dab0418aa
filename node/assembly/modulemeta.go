package assembly

import (
	"encoding/hex"
	"fmt"
)

// This file persists a node's local state about resolver modules: quarantines, and the verdicts of
// trial compilations.

// metaStore keeps small named values on disk.
type metaStore interface {
	Meta(name string) ([]byte, bool, error)
	PutMeta(name string, value []byte) error
}

// The quarantined resolver version is stored under metaQuarantine plus the keyspace name. An empty
// value means no quarantine.
const metaQuarantine = "quarantine/"

// storedQuarantines implements conflict.QuarantineStore on this node's disk.
type storedQuarantines struct{ store metaStore }

// LoadQuarantine implements conflict.QuarantineStore.
func (q storedQuarantines) LoadQuarantine(keyspace string) ([]byte, bool, error) {
	return q.store.Meta(metaQuarantine + keyspace)
}

// SaveQuarantine implements conflict.QuarantineStore.
func (q storedQuarantines) SaveQuarantine(keyspace string, b []byte) error {
	return q.store.PutMeta(metaQuarantine+keyspace, b)
}

// The result of a module's trial compilation is stored under metaVerdict plus a hash in hex. The
// value is a version byte followed by the verdict. An empty value means no verdict.
const (
	metaVerdict    = "module-verdict/"
	verdictVersion = 1
)

// storedVerdicts implements resolver.Verdicts on this node's disk.
type storedVerdicts struct{ store metaStore }

// Get returns a verdict.
func (v storedVerdicts) Get(key [32]byte) (verdict string, ok bool, err error) {
	b, ok, err := v.store.Meta(metaVerdict + hex.EncodeToString(key[:]))
	switch {
	case err != nil:
		return "", false, fmt.Errorf("verdict on a module: %w", err)
	case !ok || len(b) == 0:
		return "", false, nil
	case b[0] != verdictVersion:
		return "", false, fmt.Errorf("verdict on a module: version %d, want %d", b[0], verdictVersion)
	}
	return string(b[1:]), true, nil
}

// Put stores a verdict. An empty verdict deletes the stored one.
func (v storedVerdicts) Put(key [32]byte, verdict string) error {
	name := metaVerdict + hex.EncodeToString(key[:])
	if verdict == "" {
		if _, ok, err := v.Get(key); err == nil && !ok {
			return nil
		}
		return v.store.PutMeta(name, []byte{})
	}
	return v.store.PutMeta(name, append([]byte{verdictVersion}, verdict...))
}
