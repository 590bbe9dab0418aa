package causal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// Value is what a client writes, or what a merge yields. It travels whole: from the API to the coordinator, to other nodes and to the
// disks. Another attribute is a field here, and a line in each function of this file.
type Value struct {
	Bytes       []byte
	ContentType string
	// TimeMs is the coordinator's clock at the write, in milliseconds since 1970. It orders nothing
	// but policy lww and what a resolver makes of it.
	TimeMs uint64
	// Deleted marks a tombstone. Its Bytes are empty.
	Deleted bool
	// Expired marks the tombstone that replaces a value after its deadline.
	Expired bool
	// ExpiresMs is the deadline in milliseconds since 1970, or 0 for none.
	ExpiresMs uint64
	// Metadata is sorted by name, without duplicates.
	Metadata []Field
}

// Field is one item of a value's metadata.
type Field struct{ Name, Value string }

func compareFields(a, b Field) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Value, b.Value))
}

// Compare orders values by bytes, then their other fields. Of two versions of one label all nodes keep the same one by it.
func (v Value) Compare(w Value) int {
	return cmp.Or(
		bytes.Compare(v.Bytes, w.Bytes),
		cmp.Compare(v.ContentType, w.ContentType),
		cmp.Compare(v.TimeMs, w.TimeMs),
		compareBools(v.Deleted, w.Deleted),
		compareBools(v.Expired, w.Expired),
		cmp.Compare(v.ExpiresMs, w.ExpiresMs),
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

// Alike reports whether readers see no difference but the time and the deadline.
func (v *Value) Alike(w *Value) bool {
	return v.SameContent(w) && slices.Equal(v.Metadata, w.Metadata)
}

// SameContent is Alike without the metadata, which resolvers do not see.
func (v *Value) SameContent(w *Value) bool {
	return v.Deleted == w.Deleted && v.ContentType == w.ContentType && string(v.Bytes) == string(w.Bytes)
}

// HasAttributes reports whether the value has a deadline or metadata, which need format 3.
func (v *Value) HasAttributes() bool { return v.attributeFlags() != 0 }

// Merged is what a merge has made of siblings, of which v is the newest: the rest of it is v's. An empty type is v's, too.
func (v Value) Merged(b []byte, contentType string) Value {
	return Value{Bytes: b, ContentType: cmp.Or(contentType, v.ContentType), TimeMs: v.TimeMs, Metadata: v.Metadata}
}

// Tombstone is a delete in the place of v.
func (v Value) Tombstone() Value { return Value{TimeMs: v.TimeMs, Deleted: true} }

// AppendValue appends the fields that all formats have. Deletion is a flag of the enclosing structure:
//
//	value := uvarint timeMs  bytes contentType  bytes value
func AppendValue(dst []byte, v *Value) []byte {
	dst = binary.AppendUvarint(dst, v.TimeMs)
	dst = appendBytes(dst, v.ContentType)
	return appendBytes(dst, v.Bytes)
}

// DecodeValue reads what AppendValue wrote from the front of b, and returns the rest.
func DecodeValue(b []byte) (Value, []byte, error) {
	d := decoder{b: b}
	v := d.value()
	return v, d.b, d.err
}

func (d *decoder) value() Value {
	return Value{TimeMs: d.uvarint(), ContentType: string(d.take(d.uvarint())), Bytes: d.take(d.uvarint())}
}

// appendPastValue appends what v has in the place of another one, above it.
func appendPastValue(dst []byte, v, above *Value) []byte {
	dst = binary.AppendUvarint(dst, v.TimeMs)
	if v.ContentType != above.ContentType {
		dst = appendBytes(dst, v.ContentType)
	}
	prefix, suffix := common(above.Bytes, v.Bytes)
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
