package causal

import (
	"slices"

	"dynamo/internal/delta"
)

// objectV5 is objectV4 with packed bases. A plain base has all bytes between the first and the last
// change, which is nearly the whole value if a write changes two distant fields. A packed base is a delta
// from the version's own value:
//
//	base := u8 flags (packed, sameType)  uvarint timeMs  [bytes contentType]  bytes delta
//
// Deltas are not canonical, but a base is encoded once, by the node that creates the dot, and only copied
// afterwards. All replicas of a version therefore have the same bytes. Past versions are encoded anew by
// each replica, and cannot be packed.
const objectV5 = 5

const (
	flagPackedBase = 1 << 7
	flagsOfBase    = flagDeleted | flagSameType | flagPackedBase | flagEdit
)

func (c Change) hasPackedBase() bool { return len(c.base) > 0 && c.base[0]&flagPackedBase != 0 }

// BaseBytes returns the size of the stored base and request.
func (c Change) BaseBytes() int { return len(c.base) + len(c.request) }

// Packed returns the change with a packed base, if that is smaller. value is the version's value.
func (c Change) Packed(value *Value) (Change, bool) {
	if len(c.base) < delta.MinBytes || c.hasPackedBase() {
		return c, false
	}
	d := decoder{b: c.base}
	flags := d.flags(flagsOfBase)
	d.pastHeader(value, flags&flagSameType != 0)
	header := c.base[1 : len(c.base)-len(d.b)]
	parts := d.differenceParts(value.Bytes)

	difference, ok := delta.Append(nil, value.Bytes, slices.Concat(parts[:]...))
	if !ok || d.err != nil {
		return c, false
	}
	packed := appendBytes(append([]byte{flags | flagPackedBase}, header...), difference)
	packed = append(packed, d.b...) // the edit, if there is one
	if len(packed) >= len(c.base) {
		return c, false
	}
	c.base = packed
	return c, true
}

// WithPackedBases returns the batch with packed bases where they are smaller, and reports whether there
// are any. They need storage format 5.
func (b Batch) WithPackedBases() (_ Batch, changed bool) {
	for i := range b.Drafts {
		packed, ok := b.Drafts[i].Change.Packed(&b.Drafts[i].Value)
		if !ok {
			continue
		}
		if !changed {
			b.Drafts, changed = slices.Clone(b.Drafts), true
		}
		b.Drafts[i].Change = packed
	}
	return b, changed
}

// unpackBase returns the bytes of a packed base.
func (d *decoder) unpackBase(value *Value, difference []byte) []byte {
	base, err := delta.Apply(value.Bytes, difference)
	if err != nil {
		d.fail("packed base does not match its value")
	}
	return base
}
