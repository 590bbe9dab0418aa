package causal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"dynamo/internal/delta"
)

// A message may carry a packed object: the encoding of the object as a delta from the value of one
// version, its source. It needs storage format 5.
//
//	packed := u8 255  dot  delta
//	dot    := actor  uvarint counter
//
// Invariants:
//   - The source is named by its dot. A dot names one value permanently, so any node that has the
//     version can unpack the object, and no node has to track what another has.
//   - Unpacking gives the exact bytes of the canonical encoding, or an error. Objects are hashed and
//     joined only when unpacked.
//
// For example, n1 has the version a:7 of 100 KB, and a client changes one field. n1 sends the object
// with a:8 as a delta from a:7. n2 has a:7 and unpacks it. n3 has missed a:7, fails with ErrUnpack, and
// is sent the whole object.
//
// The source of a write may also have the operation keys of its version, after the value. With random idempotency keys
// those take kilobytes, of which a write changes one entry. Only siblings have them. Without them, the delta's
// checksum fails, with the same result as for a missing source.

// packedTag takes the place of an object's version byte.
const packedTag = 255

// MinPackedBytes is the size of the smallest encoded object that is packed. A smaller one needs about
// as many packets as its delta.
const MinPackedBytes = 2 << 10

// ErrUnpack means that the source of a delta is missing, or that the delta does not match it.
var ErrUnpack = errors.New("causal: failed to apply a delta")

// Source is the value of a version, from which deltas can be made. The zero value makes none.
type Source struct {
	Dot   Dot
	Bytes []byte
	// operations, if any, follow Bytes in the source of a packed object.
	operations Operations
}

// isSource reports whether v is worth a delta and is the only value of its dot. A collapsed version is
// not, because it shares its dot with one of its parts.
func (v *Version) isSource() bool {
	return len(v.Bytes) >= delta.MinBytes && !v.collapsed()
}

func (v *Version) collapsed() bool { return v.Label.Exceeds(1) || v.Resolver != Provenance{} }

// AsSource returns v as a source, if it can be one.
func (v *Version) AsSource() (Source, bool) {
	if !v.isSource() {
		return Source{}, false
	}
	return Source{Dot: v.Dot(), Bytes: v.Bytes}, true
}

// SiblingSource returns the first sibling that can be a source.
func (o Object) SiblingSource() (Source, bool) {
	for i := range o.Versions {
		if source, ok := o.Versions[i].AsSource(); ok {
			return source, true
		}
	}
	return Source{}, false
}

// minPackedClients is the number of clients whose operation keys take about delta.MinBytes.
const minPackedClients = delta.MinBytes / 18

// HasManyOperations reports whether the operation keys of a sibling are worth a delta.
func (o Object) HasManyOperations() bool { return slices.ContainsFunc(o.Versions, hasManyOperations) }

func hasManyOperations(v Version) bool {
	return len(v.Operations) >= minPackedClients && !v.collapsed()
}

// WriteSource returns the source for the object that a write makes of o, or zero.
func (o Object) WriteSource() Source {
	if i := slices.IndexFunc(o.Versions, hasManyOperations); i >= 0 {
		v := &o.Versions[i]
		return Source{Dot: v.Dot(), Bytes: v.Bytes, operations: v.Operations}
	}
	source, _ := o.SiblingSource()
	return source
}

// FindWriteSource returns the value and the operation keys of a sibling that has many of them. A delta from the value
// alone applies to the result too. It is a [SourceFinder].
func (o Object) FindWriteSource(d Dot) ([]byte, bool) {
	for _, v := range o.Versions {
		if hasManyOperations(v) && v.Dot() == d {
			return appendOperations(slices.Clip(v.Bytes), v.Operations), true
		}
	}
	return nil, false
}

// SourceAmong returns the newest sibling or past version that has one of the dots and can be a source.
func (o Object) SourceAmong(dots Dots) (Source, bool) {
	if !o.holdsAny(dots) {
		return Source{}, false // spares the decoding of the past
	}
	for v := range o.All() {
		if v.isSource() && dots.Contains(v.Dot()) {
			return v.AsSource()
		}
	}
	return Source{}, false
}

func (o Object) holdsAny(dots Dots) bool {
	for v := range o.decoded() {
		if dots.Contains(v.Dot()) {
			return true
		}
	}
	for i := range o.encoded.all() {
		if dots.Contains(o.encoded.dot(i)) {
			return true
		}
	}
	return false
}

// SourceDots returns the dots from which a node may pack an object for the holder of o. It is empty if
// o is so small that the other object would hardly be packed.
func (o Object) SourceDots() Dots {
	valueBytes := o.ValueBytes()
	if valueBytes < delta.MinBytes || (valueBytes < MinPackedBytes && !o.HasPast()) {
		return nil
	}
	var dots Dots
	for v := range o.decoded() {
		if v.isSource() {
			dots = appendOlderDot(dots, v.Dot())
		}
	}
	// An encoded version is neither collapsed nor expired. If it is small, the other node does not use it.
	for i := range o.encoded.all() {
		dots = appendOlderDot(dots, o.encoded.dot(i))
	}
	return dots.normal()
}

// appendOlderDot adds d to ranges in any order, and may modify them. If the dots of each actor arrive in
// descending order, as in a past, consecutive ones share a range.
func appendOlderDot(ranges Dots, d Dot) Dots {
	for i := range ranges {
		if r := &ranges[i]; r.From == d.Counter+1 && r.Actor == d.Actor {
			r.From = d.Counter
			return ranges
		}
	}
	return append(ranges, Range{d.Actor, d.Counter, d.Counter})
}

// FindSource returns the value of a dot, if o has it and it can be a source. It is a [SourceFinder].
func (o Object) FindSource(d Dot) ([]byte, bool) {
	source, ok := o.SourceAmong(DotsOf(d))
	return source.Bytes, ok
}

// SourceFinder returns the value of a dot, or false if it is not available.
type SourceFinder func(Dot) ([]byte, bool)

// Pack returns an encoded object as a delta from a source. If that does not pay, it returns object and
// false.
func Pack(object []byte, from Source) ([]byte, bool) {
	source := from.Bytes
	if len(from.operations) > 0 {
		source = appendOperations(slices.Clip(source), from.operations)
	} else if len(object) < MinPackedBytes || len(from.Bytes) < delta.MinBytes {
		return object, false
	}
	packed, ok := delta.Append(appendDot([]byte{packedTag}, from.Dot), source, object)
	if !ok {
		return object, false
	}
	return packed, true
}

// IsPacked reports whether the object of a message is packed.
func IsPacked(object []byte) bool { return len(object) > 0 && object[0] == packedTag }

// UnpackedBytes returns the size that the object of a message has, or claims to have, when it is unpacked.
func UnpackedBytes(object []byte) int {
	if !IsPacked(object) {
		return len(object)
	}
	d := decoder{b: object[1:]}
	d.dot()
	return delta.TargetBytes(d.b)
}

// DecodePacked is like DecodeObject, but also accepts a packed object.
func DecodePacked(object []byte, find SourceFinder) (Object, error) {
	if !IsPacked(object) {
		return DecodeObject(object)
	}
	d := decoder{b: object[1:]}
	source := d.dot()
	if d.err != nil {
		return Object{}, d.err
	}
	unpacked, err := applyDelta(source, d.b, find)
	if err != nil {
		return Object{}, err
	}
	return DecodeObject(unpacked)
}

func applyDelta(source Dot, difference []byte, find SourceFinder) ([]byte, error) {
	value, ok := find(source)
	if !ok {
		return nil, fmt.Errorf("%w: its source %s is missing", ErrUnpack, source)
	}
	target, err := delta.Apply(value, difference)
	if err != nil {
		return nil, fmt.Errorf("%w to %s: %w", ErrUnpack, source, err)
	}
	return target, nil
}

func appendDot(dst []byte, d Dot) []byte {
	return binary.AppendUvarint(AppendActor(dst, d.Actor), d.Counter)
}

func (d *decoder) dot() Dot {
	dot := Dot{d.actor(), d.uvarint()}
	if dot.Counter == 0 || dot.Counter > maxCounter {
		d.fail("dot out of range")
	}
	return dot
}
