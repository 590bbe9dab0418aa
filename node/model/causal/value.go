package causal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// Value is the content of a write or the result of a merge. It is passed intact from the API to the
// coordinator, the replicas and the store. A new field must be handled in each function of this
// file.
type Value struct {
	Bytes       []byte
	ContentType string
	// TimeMs is the coordinator's time of the write, in Unix milliseconds. It does not affect
	// causality; only lww and resolvers order values by it.
	TimeMs uint64
	// Deleted marks a tombstone. Its Bytes are empty.
	Deleted bool
	// Expired marks the tombstone that replaces a value after its deadline.
	Expired bool
	// ExpiresMs is the deadline in milliseconds since 1970, or 0 for none.
	ExpiresMs uint64
	// OwnTTL means that the writer has overridden the keyspace's ttl, so that ExpiresMs is not renewed
	// by a put that keeps it. It needs format 4.
	OwnTTL bool
	// Metadata is sorted by name, without duplicates.
	Metadata []Field
}

// Field is one item of a value's metadata.
type Field struct{ Name, Value string }

func compareFields(a, b Field) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Value, b.Value))
}

// Compare orders values by Bytes and then by their other fields. It is the deterministic tie-break
// between versions with the same label.
func (v Value) Compare(w Value) int {
	return cmp.Or(
		bytes.Compare(v.Bytes, w.Bytes),
		cmp.Compare(v.ContentType, w.ContentType),
		cmp.Compare(v.TimeMs, w.TimeMs),
		compareBools(v.Deleted, w.Deleted),
		compareBools(v.Expired, w.Expired),
		cmp.Compare(v.ExpiresMs, w.ExpiresMs),
		compareBools(v.OwnTTL, w.OwnTTL),
		slices.CompareFunc(v.Metadata, w.Metadata, compareFields),
	)
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// EqualIgnoringTimes reports whether v and w are equal except for their time and deadline.
func (v *Value) EqualIgnoringTimes(w *Value) bool {
	return v.SameContent(w) && slices.Equal(v.Metadata, w.Metadata)
}

// SameContent is like EqualIgnoringTimes, but without the metadata, which resolvers do not see.
func (v *Value) SameContent(w *Value) bool {
	return v.Deleted == w.Deleted && v.ContentType == w.ContentType && string(v.Bytes) == string(w.Bytes)
}

// Merged returns a merge result with the given bytes, where v is the newest sibling. It inherits
// v's time and metadata, and its content type if contentType is empty.
func (v Value) Merged(b []byte, contentType string) Value {
	return Value{Bytes: b, ContentType: cmp.Or(contentType, v.ContentType), TimeMs: v.TimeMs, Metadata: v.Metadata}
}

// Tombstone returns a tombstone with the time of v.
func (v Value) Tombstone() Value { return Value{TimeMs: v.TimeMs, Deleted: true} }

// AppendValue appends the fields that all formats have. Deletion is a flag of the enclosing structure:
//
//	value := uvarint timeMs  bytes contentType  bytes value
func AppendValue(dst []byte, v *Value) []byte {
	dst = binary.AppendUvarint(dst, v.TimeMs)
	dst = appendBytes(dst, v.ContentType)
	return appendBytes(dst, v.Bytes)
}

func (d *decoder) value() Value {
	return Value{TimeMs: d.uvarint(), ContentType: string(d.take(d.uvarint())), Bytes: d.take(d.uvarint())}
}

// appendPastValue appends v as a delta from above.
func appendPastValue(dst []byte, v, above *Value) []byte {
	dst = binary.AppendUvarint(dst, v.TimeMs)
	if v.ContentType != above.ContentType {
		dst = appendBytes(dst, v.ContentType)
	}
	prefix, suffix := commonAffixes(above.Bytes, v.Bytes)
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(prefix)), uint64(suffix))
	return appendBytes(dst, v.Bytes[prefix:len(v.Bytes)-suffix])
}

// pastHeader reads the time and content type that appendPastValue wrote.
func (d *decoder) pastHeader(above *Value, sameType bool) Value {
	v := Value{TimeMs: d.uvarint(), ContentType: above.ContentType}
	if !sameType {
		if v.ContentType = string(d.take(d.uvarint())); v.ContentType == above.ContentType {
			d.fail("content type repeated")
		}
	}
	return v
}
