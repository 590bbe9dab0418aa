package admission

import (
	"errors"
	"time"

	"dynamo/node/storage/store"
)

// OpenStore opens the store. If the last run ended with ErrRestart, it starts an empty one.
func OpenStore(o store.Options, now func() time.Time) (*store.Store, error) {
	s, err := store.Open(o)
	if err != nil {
		return nil, err
	}
	local, err := loadLocal(s)
	if err == nil && (!local.SetAside || s.Restored()) {
		return s, nil
	}
	if err := errors.Join(err, s.Close()); err != nil {
		return nil, err
	}
	if err := store.SetAside(o, "db.refused-"+now().UTC().Format("20060102T150405.000Z")); err != nil {
		return nil, err
	}
	return store.Open(o)
}
