package causal

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// objectV3 adds expiry, metadata, write ids and operations. An object uses the lowest format that
// can express it, so the hashes of older objects do not change.
//
//	object     := as in format 2, with u8 version=3
//	version    := as in format 2, then [operations, if flag bit 6]  [extension, if flag bit 7]
//	operations := uvarint count  count * (u64 client  uvarint usedMs  uvarint floor  runs)
//	runs       := uvarint count  count * (uvarint gap  uvarint to-from)
//	extension  := u8 flags  [uvarint expiresMs]  [metadata]  [16 bytes write id]  [u8 kind  [base]]
//	metadata   := uvarint count  count * (bytes name  bytes value), sorted by name
//	base       := u8 flags (deleted, sameType), then a value as in a past version, compared with
//	              the version's own value
//
// The flags of an extension are never zero. A gap counts from the lowest number at which the run
// could start.
const objectV3 = 3

// Flags of a version in format 3.
const (
	flagOperations = 1 << 6
	flagExtension  = 1 << 7
	flagsV3        = flagsV2 | flagOperations | flagExtension
)

// Flags of an extension.
const (
	extDeadline = 1 << 0
	extExpired  = 1 << 1
	extMetadata = 1 << 2
	extWriteID  = 1 << 3
	extOwnTTL   = 1 << 4 // since format 4
	extKind     = 1 << 6
	extOfValue  = extDeadline | extExpired | extMetadata | extOwnTTL
)

// Format returns the version of the object's encoding: 1 to 5, or 7 to 9.
func (o Object) Format() int {
	o = o.encodable()
	format := objectV1
	if o.namesDeferringActor() {
		format = objectV4
	}
	for v := range o.decoded() {
		format = max(format, v.format())
	}
	for _, e := range o.encoded.all() {
		format = max(format, int(e.format))
	}
	return format
}

// format returns the lowest format that can express the fields of v.
func (v *Version) format() int {
	switch {
	case v.History != nil && (v.History.Flags != 0 || v.History.Mark != nil):
		return int(v.History.format())
	case v.Change().hasPackedBase():
		return objectV5
	case v.OwnTTL:
		return objectV4
	case v.extensionFlags() != 0 || len(v.Operations) > 0:
		return objectV3
	case v.History != nil:
		return objectV2
	}
	return objectV1
}

func (v *Value) attributeFlags() byte {
	return flag(v.ExpiresMs != 0, extDeadline) | flag(v.Expired, extExpired) | flag(len(v.Metadata) > 0, extMetadata) | flag(v.OwnTTL, extOwnTTL)
}

func (v *Version) extensionFlags() byte {
	flags := v.attributeFlags()
	if h := v.History; h != nil {
		flags |= flag(h.ID != WriteID{}, extWriteID) | flag(kindByte(h.Kind, h.Flags) != 0, extKind) | h.flagsV7()
	}
	return flags
}

// appendV3 appends the fields that format 3 adds to a version, and returns the flags for them.
func appendV3(dst []byte, v *Version) ([]byte, byte) {
	if len(v.Operations) > 0 {
		dst = appendOperations(dst, v.Operations)
	}
	ext := v.extensionFlags()
	if ext != 0 {
		dst = appendAttributes(append(dst, ext), &v.Value)
	}
	if ext&extWriteID != 0 {
		dst = append(dst, v.History.ID[:]...)
	}
	if v.History != nil {
		dst = appendV7(dst, &v.History.Change)
	}
	if ext&extKind != 0 {
		dst = append(appendKind(dst, &v.History.Change), v.History.base...)
	}
	return dst, flag(len(v.Operations) > 0, flagOperations) | flag(ext != 0, flagExtension)
}

// sizeV3 is an upper bound of the bytes that appendV3 appends.
func (v *Version) sizeV3() (n int) {
	if v.extensionFlags() != 0 {
		n = 38 + len(v.Change().base) + v.Change().sizeV7() + v.Change().sizeV9()
	}
	for _, f := range v.Metadata {
		n += 10 + len(f.Name) + len(f.Value)
	}
	for _, c := range v.Operations {
		n += 40 + 18*len(c.runs)
	}
	return n
}

func (d *decoder) v3(flags byte, v *Version) {
	if flags&flagOperations != 0 {
		v.Operations = d.operations()
		if v.History == nil {
			d.fail("operations without a history")
		}
	}
	if flags&flagExtension == 0 {
		return
	}
	ext := d.byte()
	d.attributes(ext, &v.Value)
	if h := v.History; h != nil {
		if ext&extWriteID != 0 {
			copy(h.ID[:], d.take(uint64(len(h.ID))))
		}
		d.v7(ext, &h.Change)
		if ext&extKind != 0 {
			d.kind(&h.Change)
		}
		if h.Kind.storesBase() {
			h.base = d.encodedBase(&v.Value)
		}
	}
	if ext == 0 || ext != v.extensionFlags() {
		d.fail("extension flags do not match the fields")
	}
}

func appendAttributes(dst []byte, v *Value) []byte {
	if v.ExpiresMs != 0 {
		dst = binary.AppendUvarint(dst, v.ExpiresMs)
	}
	if len(v.Metadata) > 0 {
		dst = binary.AppendUvarint(dst, uint64(len(v.Metadata)))
		for _, f := range v.Metadata {
			dst = appendBytes(appendBytes(dst, f.Name), f.Value)
		}
	}
	return dst
}

func (d *decoder) attributes(ext byte, v *Value) {
	if ext&extDeadline != 0 {
		v.ExpiresMs = d.uvarint()
	}
	if ext&extMetadata != 0 {
		for i := range d.count(2) {
			f := Field{string(d.take(d.uvarint())), string(d.take(d.uvarint()))}
			if i > 0 && v.Metadata[i-1].Name >= f.Name {
				d.fail("metadata out of order")
				return
			}
			v.Metadata = append(v.Metadata, f)
		}
	}
	v.Expired, v.OwnTTL = ext&extExpired != 0, ext&extOwnTTL != 0
	if v.Expired && (!v.Deleted || v.ExpiresMs == 0) {
		d.fail("expiry marker is not a tombstone with a deadline")
	}
	if ext&extOfValue != v.attributeFlags() {
		d.fail("empty deadline or metadata")
	}
}

// AppendFullValue appends a value with all its attributes:
//
//	fullValue := u8 flags (deleted)  value  extension, whose flags may be zero
func AppendFullValue(dst []byte, v *Value) []byte {
	dst = AppendValue(append(dst, flag(v.Deleted, flagDeleted)), v)
	return appendAttributes(append(dst, v.attributeFlags()), v)
}

// DecodeFullValue reads a value that AppendFullValue wrote from the front of b, and returns the rest.
func DecodeFullValue(b []byte) (Value, []byte, error) {
	d := decoder{b: b}
	deleted := d.flags(flagDeleted) != 0
	v := d.value()
	v.Deleted = deleted
	d.attributes(d.flags(extOfValue), &v)
	return v, d.b, d.err
}

func appendBase(dst []byte, base, value *Value) []byte {
	dst = append(dst, flag(base.Deleted, flagDeleted)|flag(base.ContentType == value.ContentType, flagSameType))
	return appendPastValue(dst, base, value)
}

// storedBase is a base whose bytes have not been built yet.
type storedBase struct {
	header Value
	// If packed is set, delta has the bytes. Otherwise they are the concatenation of parts.
	packed bool
	delta  []byte
	parts  [3][]byte
	// edit is the encoded [Edit], or nil.
	edit []byte
}

// storedBase reads a base without copying the bytes that it shares with value.
func (d *decoder) storedBase(value *Value) storedBase {
	flags := d.flags(flagsOfBase)
	b := storedBase{header: d.pastHeader(value, flags&flagSameType != 0), packed: flags&flagPackedBase != 0}
	b.header.Deleted = flags&flagDeleted != 0
	if b.packed {
		b.delta = d.take(d.uvarint())
	} else {
		b.parts = d.differenceParts(value.Bytes)
	}
	if flags&flagEdit != 0 {
		b.edit = d.take(d.uvarint())
	}
	return b
}

func (d *decoder) base(value *Value) Value {
	stored := d.storedBase(value)
	base := stored.header
	if stored.packed {
		base.Bytes = d.unpackBase(value, stored.delta)
	} else {
		base.Bytes = slices.Concat(stored.parts[:]...)
	}
	return base
}

// encodedBase validates a base and returns its encoding. A packed base is checked only when it is used.
func (d *decoder) encodedBase(value *Value) []byte {
	start := d.b
	d.storedBase(value)
	return slices.Clip(start[:len(start)-len(d.b)])
}

func appendOperations(dst []byte, ops Operations) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ops)))
	for _, c := range ops {
		dst = binary.BigEndian.AppendUint64(dst, c.client)
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, c.usedMs), c.floor)
		dst = binary.AppendUvarint(dst, uint64(len(c.runs)))
		next := uint64(0)
		for _, r := range c.runs {
			dst = binary.AppendUvarint(binary.AppendUvarint(dst, r.from-next), r.to-r.from)
			next = r.to + 2
		}
	}
	return dst
}

// encodedSize returns the number of bytes that appendOperations appends.
func (ops Operations) encodedSize() int {
	n := uvarintSize(uint64(len(ops)))
	for _, c := range ops {
		n += 8 + uvarintSize(c.usedMs) + uvarintSize(c.floor) + uvarintSize(uint64(len(c.runs)))
		next := uint64(0)
		for _, r := range c.runs {
			n += uvarintSize(r.from-next) + uvarintSize(r.to-r.from)
			next = r.to + 2
		}
	}
	return n
}

func uvarintSize(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }

const (
	minClientBytes = 8 + 3 + 2
	// maxSpareRuns limits the runs that the decoder allocates ahead, and so may waste.
	maxSpareRuns = 32
)

func (d *decoder) operations() Operations {
	if ops := d.written; len(ops) > 0 {
		d.written = nil
		d.take(uint64(ops.encodedSize()))
		return ops
	}
	ops := make(Operations, d.count(minClientBytes))
	if len(ops) == 0 {
		d.fail("empty set of operations")
	}
	// Each write decodes the operations on every replica, so the runs of many clients share an allocation.
	var spare []numberRun
	for i := range ops {
		var client [8]byte
		copy(client[:], d.take(8))
		ops[i] = clientNumbers{client: binary.BigEndian.Uint64(client[:]), usedMs: d.uvarint(), floor: d.uvarint()}
		n := d.count(2)
		if n > len(spare) {
			laterClients := len(ops) - i - 1
			spare = make([]numberRun, n+min(laterClients, maxSpareRuns))
		}
		ops[i].runs = d.numberRuns(spare[:n:n])
		spare = spare[n:]
		if len(ops[i].runs) == 0 || (i > 0 && ops[i-1].client >= ops[i].client) {
			d.fail("operations not canonical")
			return nil
		}
	}
	return ops
}

// numberRuns fills runs and returns it, or nil after an error.
func (d *decoder) numberRuns(runs []numberRun) []numberRun {
	next := uint64(0)
	for i := range runs {
		gap, more := d.uvarint(), d.uvarint()
		if gap > maxCounter || more > maxCounter || next+gap+more > maxCounter {
			d.fail("operation number out of range")
			return nil
		}
		runs[i] = numberRun{next + gap, next + gap + more}
		next = runs[i].to + 2
	}
	return runs
}
