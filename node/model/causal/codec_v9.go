package causal

import "encoding/binary"

// objectV9 is objectV8 with what a merge needs to run the requests of a fork again. The kind of a version has the flags of
// this format in its higher bits, and with [AsRequest] more fields follow it, before the base:
//
//	kind   := u8 kind and flags  [u8 fields  [uvarint clearedMs]  [uvarint defaultExpiresMs]  [bytes request]]
//
// request.go has the encoding of a request.
const objectV9 = 9

// The fields of a change in format 9.
const (
	fieldCleared = 1 << iota
	fieldDefaultExpires
	fieldRequest
)

const (
	kindMask = 1<<3 - 1
	// kindFlagsShift moves the flags of format 9 to the bits above the kind.
	kindFlagsShift = 5
)

// kindByte returns a kind with the flags of format 9.
func kindByte(k Kind, flags WriteFlags) byte { return byte(k) | byte(flags&flagsOfV9>>kindFlagsShift) }

// splitKindByte is the inverse of kindByte.
func (d *decoder) splitKindByte(b byte) (Kind, WriteFlags) {
	flags := WriteFlags(b&^kindMask) << kindFlagsShift
	if flags&^flagsOfV9 != 0 || (flags != 0 && !flags.Has(AsRequest)) {
		d.fail("unknown kind of version")
	}
	return Kind(b & kindMask), flags & flagsOfV9
}

func (c *Change) fieldsV9() byte {
	return flag(c.ClearedMs != 0, fieldCleared) | flag(c.DefaultExpiresMs != 0, fieldDefaultExpires) | flag(len(c.request) > 0, fieldRequest)
}

// appendKind appends the kind of c, and its fields of format 9.
func appendKind(dst []byte, c *Change) []byte {
	dst = append(dst, kindByte(c.Kind, c.Flags))
	if !c.Flags.Has(AsRequest) {
		return dst
	}
	dst = append(dst, c.fieldsV9())
	if c.ClearedMs != 0 {
		dst = binary.AppendUvarint(dst, c.ClearedMs)
	}
	if c.DefaultExpiresMs != 0 {
		dst = binary.AppendUvarint(dst, c.DefaultExpiresMs)
	}
	if len(c.request) > 0 {
		dst = appendBytes(dst, c.request)
	}
	return dst
}

// sizeV9 is an upper bound of the bytes that appendKind appends after the kind.
func (c Change) sizeV9() int {
	if !c.Flags.Has(AsRequest) {
		return 0
	}
	return 1 + uvarintSize(c.ClearedMs) + uvarintSize(c.DefaultExpiresMs) + uvarintSize(uint64(len(c.request))) + len(c.request)
}

// kind reads what appendKind has appended.
func (d *decoder) kind(c *Change) {
	var flags WriteFlags
	c.Kind, flags = d.splitKindByte(d.byte())
	c.Flags |= flags
	if flags == 0 {
		return
	}
	fields := d.flags(fieldCleared | fieldDefaultExpires | fieldRequest)
	if fields&fieldCleared != 0 {
		c.ClearedMs = d.uvarint()
	}
	if fields&fieldDefaultExpires != 0 {
		c.DefaultExpiresMs = d.uvarint()
	}
	if fields&fieldRequest != 0 {
		c.request = d.take(d.uvarint())
	}
	if fields != c.fieldsV9() {
		d.fail("empty field of a change")
	}
}
