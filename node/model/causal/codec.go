package causal

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// objectV1 is the version byte of the canonical encoding:
//
//	object  := u8 version=1  context  uvarint count  count * version
//	context := uvarint count  count * (16 bytes node, uvarint incarnation, uvarint seq, uvarint counter)
//	version := u8 flags  dots label  [dots live, unless flag sameLive]  uvarint timeMs
//	           bytes contentType  bytes value  [uvarint epoch, 32 bytes sha256, if flag resolved]
//	dots    := uvarint count  count * (uvarint index into context, uvarint from, uvarint to-from)
//	bytes   := uvarint length, then that many bytes
//
// Varints are minimal, contexts and dots in canonical order, versions sorted by label: equal objects
// have equal bytes.
const objectV1 = 1

// objectV2 is used only for objects with histories or past versions:
//
//	object  := u8 version=2  context  uvarint count  count * version  uvarint count  count * past
//	version := as above, then, if flag traced: [seen, unless flag sawAll]  uvarint weight
//	seen    := for each actor of the context uvarint counter  loose dots
//	past    := a version without live; no content type if flag sameType; instead of the value
//	           uvarint prefix  uvarint suffix  bytes middle
//
// seen is the writer's basis: counters capped at those of the context, and the remainder as loose
// dots. sawAll means that it equals the context. Each past value is a delta from the preceding one,
// and the first from the last sibling. prefix is the longest common prefix, and suffix the longest
// common suffix of the rest.
const objectV2 = 2

const (
	flagDeleted  = 1 << 0
	flagResolved = 1 << 1
	flagSameLive = 1 << 2
	flagTraced   = 1 << 3
	flagSawAll   = 1 << 4
	flagSameType = 1 << 5
	flagsV1      = flagDeleted | flagResolved | flagSameLive
	flagsV2      = flagsV1 | flagTraced | flagSawAll
)

// ErrCorrupt is wrapped by all decoding errors in this package.
var ErrCorrupt = errors.New("causal: malformed encoding")

// AppendObject appends the canonical encoding of o. o.Context must contain every dot of o.Versions,
// as Put and Join guarantee.
func AppendObject(dst []byte, o Object) []byte {
	o = o.encodable()
	format := o.Format()
	dst = append(dst, byte(format))
	dst = AppendContext(dst, o.Context)
	dst = binary.AppendUvarint(dst, uint64(len(o.Versions)))
	for i := range o.Versions {
		dst = appendVersion(dst, o.Context, &o.Versions[i], nil)
	}
	if format == objectV1 {
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(len(o.Past)+len(o.encoded.all())))
	above := o.lastValue()
	for i := range o.Past {
		dst = appendVersion(dst, o.Context, &o.Past[i], above)
		above = &o.Past[i].Value
	}
	if o.encoded != nil {
		dst = append(dst, o.encoded.b...)
	}
	return dst
}

// lastValue returns the value of the last sibling. The first entry of o.Past is encoded as a delta
// from this value.
func (o Object) lastValue() *Value {
	if n := len(o.Versions); n > 0 {
		return &o.Versions[n-1].Value
	}
	return &Value{}
}

// SizeOf returns a close upper bound on the encoded size of o.
func SizeOf(o Object) int {
	o = o.encodable()
	n := 16 + 42*len(o.Context)
	if o.encoded != nil {
		n += len(o.encoded.b)
	}
	for i := range o.Versions {
		v := &o.Versions[i]
		n += 72 + 30*(len(v.Label)+len(v.Live)) + len(v.ContentType) + len(v.Bytes) + v.historySize(o.Context) + v.sizeV3()
	}
	above := o.lastValue()
	for i := range o.Past {
		v := &o.Past[i]
		prefix, suffix := commonAffixes(above.Bytes, v.Bytes)
		n += 92 + 30*len(v.Label) + len(v.ContentType) + len(v.Bytes) - prefix - suffix + v.historySize(o.Context) + v.sizeV3()
		above = &v.Value
	}
	return n
}

func (v *Version) historySize(c Context) int {
	if v.History == nil {
		return 0
	}
	return 20 + 10*len(c) + 50*(len(v.History.Seen.Context)+len(v.History.Seen.Dots))
}

// AppendContext appends the canonical encoding of c.
func AppendContext(dst []byte, c Context) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(c)))
	for i := range c {
		dst = AppendActor(dst, c[i].Actor)
		dst = binary.AppendUvarint(dst, c[i].Counter)
	}
	return dst
}

// AppendActor appends the encoding of a.
func AppendActor(dst []byte, a Actor) []byte {
	dst = append(dst, a.Node[:]...)
	dst = binary.AppendUvarint(dst, uint64(a.Incarnation))
	return binary.AppendUvarint(dst, a.Seq)
}

// appendVersion appends the encoding of v. For a sibling, above is nil. For an entry of
// Object.Past, above is the preceding value, and v is encoded as a delta from it.
func appendVersion(dst []byte, c Context, v *Version, above *Value) []byte {
	resolved := v.Resolver != Provenance{}
	same := above != nil || v.Label.Compare(v.Live) == 0
	sameType := above != nil && v.ContentType == above.ContentType
	sawAll := v.History != nil && len(v.History.Seen.Dots) == 0 && v.History.Seen.Context.Equal(c)
	at := len(dst)
	dst = appendDots(append(dst, 0), c, v.Label)
	if !same {
		dst = appendDots(dst, c, v.Live)
	}
	if above == nil {
		dst = AppendValue(dst, &v.Value)
	} else {
		dst = appendPastValue(dst, &v.Value, above)
	}
	if resolved {
		dst = binary.AppendUvarint(dst, v.Resolver.Epoch)
		dst = append(dst, v.Resolver.SHA256[:]...)
	}
	if v.History != nil {
		if !sawAll {
			dst = appendSeen(dst, c, v.History.Seen)
		}
		dst = binary.AppendUvarint(dst, v.History.Weight)
	}
	dst, v3Flags := appendV3(dst, v)
	dst[at] = v3Flags | flag(v.Deleted, flagDeleted) | flag(resolved, flagResolved) | flag(same, flagSameLive) |
		flag(v.History != nil, flagTraced) | flag(sawAll, flagSawAll) | flag(sameType, flagSameType)
	return dst
}

func flag(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

func appendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func appendDots(dst []byte, c Context, s Dots) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	for _, r := range s {
		i, _ := c.find(r.Actor)
		dst = binary.AppendUvarint(dst, uint64(i))
		dst = binary.AppendUvarint(dst, r.From)
		dst = binary.AppendUvarint(dst, r.To-r.From)
	}
	return dst
}

// appendLooseDots appends s with full actors instead of indexes into a context.
func appendLooseDots(dst []byte, s Dots) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	for _, r := range s {
		dst = AppendActor(dst, r.Actor)
		dst = binary.AppendUvarint(dst, r.From)
		dst = binary.AppendUvarint(dst, r.To-r.From)
	}
	return dst
}

// DecodeObject is the inverse of AppendObject. For any input, it returns a canonical object or an
// error that wraps ErrCorrupt. The result aliases b.
func DecodeObject(b []byte) (Object, error) {
	d := decoder{b: b}
	o, format, known := d.siblings()
	if format != objectV1 {
		d.past(&o, known&^flagOperations|flagSameType)
	}
	return d.endObject(o, format)
}

// endObject returns o, if it is all of the input and has the given format.
func (d *decoder) endObject(o Object, format byte) (Object, error) {
	if d.err == nil && o.Format() != int(format) {
		d.fail("the object belongs to another format")
	}
	if err := d.end(); err != nil {
		return Object{}, err
	}
	return o, nil
}

// DecodeWithoutPast is like DecodeObject followed by [Object.WithoutPast], but neither decodes nor
// verifies a past that it drops.
func DecodeWithoutPast(b []byte) (Object, error) {
	d := decoder{b: b}
	if o, _, _ := d.siblings(); d.err == nil && len(o.Versions) == 1 {
		return o, nil
	}
	return DecodeObject(b)
}

// siblings reads an object up to its past. known are the flags of a version in the object's format.
func (d *decoder) siblings() (o Object, format, known byte) {
	format, known = d.byte(), flagsV1
	switch {
	case format >= objectV3 && format <= objectV5, format >= objectV7 && format <= objectV9:
		known = flagsV3
	case format == objectV2:
		known = flagsV2
	case format != objectV1 && d.err == nil:
		d.fail(fmt.Sprintf("object version %d is not known", format))
	}
	o.Context = d.context()
	n := d.count(minVersionBytes)
	if n > 0 {
		o.Versions = make([]Version, 0, n)
	}
	for range n {
		v := d.version(o.Context, known, nil)
		if k := len(o.Versions); k > 0 && compareLabels(o.Versions[k-1], v) >= 0 {
			d.fail("versions out of order")
		}
		o.Versions = append(o.Versions, v)
		if d.err != nil {
			break
		}
	}
	return o, format, known
}

// DecodeContext reads a context from the front of b and returns the rest.
func DecodeContext(b []byte) (Context, []byte, error) {
	d := decoder{b: b}
	c := d.context()
	if d.err != nil {
		return nil, nil, d.err
	}
	return c, d.b, nil
}

// DecodeActor reads an actor from the front of b and returns the rest.
func DecodeActor(b []byte) (Actor, []byte, error) {
	d := decoder{b: b}
	a := d.actor()
	if d.err != nil {
		return Actor{}, nil, d.err
	}
	return a, d.b, nil
}

const (
	minSeenBytes    = 16 + 3
	minRangeBytes   = 3
	minVersionBytes = 1 + 1 + minRangeBytes + 3
)

// decoder reads from the front of b. It keeps the first error, after which all reads return zero.
type decoder struct {
	b   []byte
	err error
	// written, if set, are the next operations in b. The decoder skips their bytes without a check.
	written Operations
}

func (d *decoder) fail(what string) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrCorrupt, what)
	}
	d.b = nil
}

func (d *decoder) end() error {
	if d.err == nil && len(d.b) > 0 {
		d.fail("trailing bytes")
	}
	return d.err
}

func (d *decoder) byte() byte {
	if len(d.b) == 0 {
		d.fail("truncated")
		return 0
	}
	c := d.b[0]
	d.b = d.b[1:]
	return c
}

// flags reads a byte in which only the known bits may be set.
func (d *decoder) flags(known byte) byte {
	flags := d.byte()
	if flags&^known != 0 {
		d.fail("unknown flags")
	}
	return flags
}

func (d *decoder) uvarint() uint64 {
	if b := d.b; len(b) > 0 && b[0] < 0x80 {
		d.b = b[1:]
		return uint64(b[0])
	}
	v, n := binary.Uvarint(d.b)
	if n <= 0 || (n > 1 && d.b[n-1] == 0) {
		d.fail("bad varint")
		return 0
	}
	d.b = d.b[n:]
	return v
}

// count reads the number of following items, each of which takes at least size bytes.
func (d *decoder) count(size int) int {
	n := d.uvarint()
	if n > uint64(len(d.b)/size) {
		d.fail("count beyond the end")
		return 0
	}
	return int(n)
}

func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.b)) {
		d.fail("truncated")
		return nil
	}
	t := d.b[:n:n]
	d.b = d.b[n:]
	return t
}

func (d *decoder) actor() Actor {
	var a Actor
	copy(a.Node[:], d.take(16))
	inc := d.uvarint()
	if inc > 1<<32-1 {
		d.fail("incarnation out of range")
	}
	a.Incarnation = uint32(inc)
	a.Seq = d.uvarint()
	return a
}

func (d *decoder) context() Context {
	n := d.count(minSeenBytes)
	if n == 0 {
		return nil
	}
	c := make(Context, n)
	for i := range c {
		c[i] = Seen{d.actor(), d.uvarint()}
	}
	if d.err == nil && !c.valid() {
		d.fail("context not canonical")
	}
	return c
}

func (d *decoder) dots(c Context) Dots {
	n := d.count(minRangeBytes)
	if n == 0 {
		d.fail("empty set of dots")
		return nil
	}
	s := make(Dots, n)
	seen := true
	for i := range s {
		k, from, more := d.uvarint(), d.uvarint(), d.uvarint()
		if d.err != nil || k >= uint64(len(c)) || from > maxCounter || more > maxCounter {
			d.fail("dot out of range")
			return nil
		}
		s[i] = Range{c[k].Actor, from, from + more}
		seen = seen && s[i].To <= c[k].Counter
	}
	if !s.valid() || !seen {
		d.fail("dots not canonical or not in the context")
	}
	return s
}

func (d *decoder) looseDots() Dots {
	n := d.count(minSeenBytes + 1)
	if n == 0 {
		return nil
	}
	s := make(Dots, n)
	for i := range s {
		a, from, more := d.actor(), d.uvarint(), d.uvarint()
		if d.err != nil || from > maxCounter || more > maxCounter {
			d.fail("dot out of range")
			return nil
		}
		s[i] = Range{a, from, from + more}
	}
	if !s.valid() {
		d.fail("dots not canonical")
	}
	return s
}

// version reads a version that may only have the known flags. See appendVersion for above.
func (d *decoder) version(c Context, known byte, above *Value) Version {
	var v Version
	flags := d.flags(known)
	v.Label = d.dots(c)
	v.Live = v.Label
	if flags&flagSameLive == 0 {
		v.Live = d.dots(c)
		if d.err == nil && (!v.Live.SubsetOf(v.Label) || v.Live.Compare(v.Label) == 0) {
			d.fail("live is not a proper subset of the label")
		}
	}
	if above == nil {
		v.Value = d.value()
	} else {
		v.Value = d.pastHeader(above, flags&flagSameType != 0)
		v.Bytes = d.difference(above.Bytes)
	}
	v.Deleted = flags&flagDeleted != 0
	if flags&flagResolved != 0 {
		v.Resolver.Epoch = d.uvarint()
		copy(v.Resolver.SHA256[:], d.take(32))
		if d.err == nil && v.Resolver == (Provenance{}) {
			d.fail("resolver flag without resolver")
		}
	}
	d.history(c, flags, &v)
	d.v3(flags, &v)
	return v
}
