package cluster

import (
	"context"
	"encoding/json"
	"strconv"
	"time"
)

// Each generation of a keyspace can have these records. They are separate from each other and from
// the keyspace record, so that a concurrent change of one cannot undo a change of another.
const (
	kindLastBackup      = "last-backup"      // a time
	kindRestore         = "restore"          // Restore
	kindRestoreProgress = "restore-progress" // RestoreProgress
)

// RestorePhase is the state of an exact restore. It is empty if there has been none.
type RestorePhase string

// The phases of a restore.
const (
	// RestoreChecking closes the keyspace to clients while the members confirm that it is empty.
	RestoreChecking RestorePhase = "checking"
	// RestoreLoading keeps it closed while the objects are stored.
	RestoreLoading  RestorePhase = "loading"
	RestoreFinished RestorePhase = "finished"
)

// Restore is the latest exact restore into a keyspace.
type Restore struct {
	ID    string       `json:"id"`
	Phase RestorePhase `json:"phase"`
}

func (r Restore) closesKeyspace() bool {
	return r.Phase == RestoreChecking || r.Phase == RestoreLoading
}

// RestoreProgress lets an interrupted restore resume.
type RestoreProgress struct {
	ID            string    `json:"id"`
	NextPartition int       `json:"next_partition,omitempty"`
	Started       time.Time `json:"started,omitzero"`
	// RestoreVersion is the version of the restore record to which this progress belongs. It keeps
	// a later restore with the same ID from inheriting the progress.
	RestoreVersion uint64 `json:"restore_version"`
}

func generationKey(kind string, k Keyspace) string {
	return kind + "/" + k.Name + "/" + strconv.FormatUint(k.Generation, 10)
}

// generationRecord decodes the record of the given kind for k's generation. It returns the zero
// value if the record is absent or unreadable.
func generationRecord[T any](v *View, kind string, k Keyspace) T {
	var zero T
	r, ok := v.doc.records[generationKey(kind, k)]
	if !ok {
		return zero
	}
	var body T
	if json.Unmarshal(r.body, &body) != nil {
		return zero
	}
	return body
}

// LastBackup returns the start of the keyspace's last complete backup, or the zero time.
func (v *View) LastBackup(k Keyspace) time.Time {
	return generationRecord[time.Time](v, kindLastBackup, k)
}

// Restore returns the latest exact restore into a keyspace.
func (v *View) Restore(k Keyspace) Restore { return generationRecord[Restore](v, kindRestore, k) }

// RestoreProgress returns the progress of the restore with this id, or the zero value.
func (v *View) RestoreProgress(k Keyspace, id string) RestoreProgress {
	p := generationRecord[RestoreProgress](v, kindRestoreProgress, k)
	if p.ID != id || p.RestoreVersion != v.doc.records[generationKey(kindRestore, k)].version {
		return RestoreProgress{}
	}
	return p
}

// RestoreSteps returns a number that changes whenever a restore by writes into a keyspace begins or finishes.
func (v *View) RestoreSteps(k Keyspace) uint64 {
	return v.doc.records[generationKey(kindRestoreProgress, k)].version
}

// RecordBackup records a complete backup of those keyspaces that still exist.
func (s *State) RecordBackup(ctx context.Context, keyspaceIDs []uint64, started time.Time) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		for _, id := range keyspaceIDs {
			if k, ok := c.old.KeyspaceByID(id); ok {
				if err := c.put(generationKey(kindLastBackup, k), started.UTC()); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return err
}

// SetRestore changes the restore record of k from old to next. k may be the generation that is
// about to be created. The error wraps ErrConflict if the record is neither old nor next.
func (s *State) SetRestore(ctx context.Context, k Keyspace, old, next Restore) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		if r := c.old.Restore(k); r != old && r != next {
			return refuse(ErrConflict, "another restore has changed keyspace %s", k.Name)
		}
		return c.put(generationKey(kindRestore, k), next)
	})
	return err
}

// SetRestoreProgress records the progress of a restore. It sets p.RestoreVersion.
func (s *State) SetRestoreProgress(ctx context.Context, k Keyspace, p RestoreProgress) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		p.RestoreVersion = c.old.doc.records[generationKey(kindRestore, k)].version
		return c.put(generationKey(kindRestoreProgress, k), p)
	})
	return err
}

// AppendHistory adds entries to the resolver history of k, and leaves k without an active resolver.
// It assigns their Keyspace, Generation and Epoch.
func (s *State) AppendHistory(ctx context.Context, k Keyspace, history []Binding) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		if err := c.old.CheckSpace(); err != nil {
			return err
		}
		for i, b := range history {
			b.Keyspace, b.Generation, b.Epoch = k.Name, k.Generation, c.old.epochs[k.Name]+1+uint64(i)
			if err := c.put(bindingKey(b), b.body()); err != nil {
				return err
			}
		}
		return c.put(activeKey(k.Name), activation{Keyspace: k.Name, Generation: k.Generation, None: true})
	})
	return err
}

// NextGeneration returns the generation that a new keyspace of this name would get.
func (v *View) NextGeneration(name string) uint64 { return v.lastGeneration(name) + 1 }
