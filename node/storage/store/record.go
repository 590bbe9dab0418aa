package store

import (
	"fmt"

	"dynamo/node/model/record"
)

// Aliases for the types of package record that callers need.
type (
	// Ref identifies a record.
	Ref = record.Ref
	// Record is a stored replica or hint.
	Record = record.Record
	// TreeID names a hash tree.
	TreeID = record.TreeID
	// Entry is the index entry of a replica.
	Entry = record.Entry
)

// The flags of an entry, see package record.
const (
	EntryDeleted  = record.EntryDeleted
	EntrySiblings = record.EntrySiblings
	EntryCrowded  = record.EntryCrowded
	EntryPast     = record.EntryPast
	EntryTraced   = record.EntryTraced
)

// CorruptError reports a record that exists but is unreadable.
type CorruptError struct {
	// Ref identifies a replica or hint. Name describes any other kind of data.
	Ref  Ref
	Name string
	Err  error
}

// Error implements error.
func (e *CorruptError) Error() string {
	if e.Name != "" {
		return fmt.Sprintf("store: corrupt: %s: %v", e.Name, e.Err)
	}
	return fmt.Sprintf("store: corrupt: %s: %v", e.Ref, e.Err)
}

// Unwrap returns ErrCorrupt and the cause.
func (e *CorruptError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }
