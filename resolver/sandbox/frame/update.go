package frame

import (
	"fmt"
	"slices"
)

// Flags of an update request and of its records.
const (
	flagRequestUpdate = 1 << 2
	flagOperation     = 1 << 2
	flagOperationID   = 1 << 3
)

// updateRecords is the number of records in an update request: value, operation and ID.
const updateRecords = 3

// UpdateRequest asks a module to apply one operation to a value.
type UpdateRequest struct {
	Keyspace string
	Key      []byte
	// Value is the current value. It is marked Deleted if the key has none.
	Value Sibling
	// Operation is the body that the client sent, and ContentType its media type.
	Operation   []byte
	ContentType string
	// TimeMs is the time of the operation in Unix milliseconds. It is the module's wall clock.
	TimeMs uint64
	// ID identifies the operation across retries: "NAME/NUMBER" or "NAME".
	ID string
}

// UpdateSize returns the length of r's frame in bytes.
func UpdateSize(r UpdateRequest) int {
	return headerMinBytes + len(r.Keyspace) + len(r.Key) + updateRecords*siblingMinBytes +
		len(r.Value.ContentType) + len(r.Value.Value) + len(r.ContentType) + len(r.Operation) + len(r.ID)
}

// AppendUpdate appends the frame of r to dst.
func AppendUpdate(dst []byte, r UpdateRequest) []byte {
	dst = slices.Grow(dst, UpdateSize(r))
	dst = appendHeader(dst, flagRequestUpdate, r.Keyspace, r.Key, updateRecords)
	var flags uint32
	if r.Value.Deleted {
		flags = flagDeleted
	}
	dst = appendRecord(dst, flags, r.Value.TimeMs, r.Value.ContentType, r.Value.Value)
	dst = appendRecord(dst, flagOperation, r.TimeMs, r.ContentType, r.Operation)
	return appendRecord(dst, flagOperationID, 0, "", r.ID)
}

// DecodeUpdate decodes an update request. The result does not alias b.
func DecodeUpdate(b []byte) (UpdateRequest, error) {
	f := &fields{rest: b}
	if f.u32() != requestMagic || f.u32()&flagRequestUpdate == 0 {
		return UpdateRequest{}, fmt.Errorf("update request: %w: bad magic or flags", ErrMalformed)
	}
	keyspace, key, count := string(f.bytes()), slices.Clone(f.bytes()), f.u32()
	value, _ := f.record()
	op, opFlags := f.record()
	id, idFlags := f.record()
	wellFormed := !f.bad && len(f.rest) == 0 && count == updateRecords
	inOrder := !value.Ancestor && opFlags&flagOperation != 0 && idFlags&flagOperationID != 0
	if !wellFormed || !inOrder {
		return UpdateRequest{}, fmt.Errorf("update request: %w: want a value, an operation and an ID", ErrMalformed)
	}
	return UpdateRequest{
		Keyspace: keyspace, Key: key, Value: value,
		Operation: op.Value, ContentType: op.ContentType, TimeMs: op.TimeMs, ID: string(id.Value),
	}, nil
}
