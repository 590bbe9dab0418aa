package yjs

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"math"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// The kinds of content, in the low five bits of the first byte of an item.
const (
	contentCollected = iota
	contentDeleted
	contentJSON
	contentBinary
	contentString
	contentEmbed
	contentFormat
	contentType
	contentAny
	contentDoc
)

// The high three bits of that byte.
const (
	hasKey   = 32
	hasRight = 64
	hasLeft  = 128
)

// The tags of plain values.
const (
	tagBytes = 116 + iota
	tagArray
	tagObject
	tagString
	tagTrue
	tagFalse
	tagBigInt
	tagFloat64
	tagFloat32
	tagInteger
	tagNull
	tagUndefined
)

// id names one character or element.
type id struct{ client, clock uint64 }

// reference is an optional id.
type reference struct {
	id
	isSet bool
}

// span is a range of consecutive ids of one client.
type span struct {
	id
	length uint64
}

func (s span) end() uint64 { return s.clock + s.length }

// update is a parsed update.
type update struct {
	// items has the items of each client, without gaps from clock 0.
	items     map[uint64][]*item
	deletions []span
}

// reader reads the encoding of lib0. After a failure it returns zero values.
type reader struct {
	rest   []byte
	failed bool
	items  int
}

func (r *reader) fail() {
	r.rest, r.failed = nil, true
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.fail()
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// fixed reads a big-endian integer of n bytes.
func (r *reader) fixed(n uint64) (value uint64) {
	for _, b := range r.take(n) {
		value = value<<8 | uint64(b)
	}
	return value
}

// number reads an unsigned integer. The limit of 53 bits is that of JavaScript, and keeps sums from
// overflowing.
func (r *reader) number() uint64 {
	value, size := binary.Uvarint(r.rest)
	if size <= 0 || value >= 1<<53 {
		r.fail()
		return 0
	}
	r.rest = r.rest[size:]
	return value
}

// repeat reads a count, and calls read that often or until a failure.
func (r *reader) repeat(read func()) {
	for n := r.number(); n > 0 && !r.failed; n-- {
		read()
	}
}

func (r *reader) text() string {
	b := r.take(r.number())
	if !utf8.Valid(b) {
		r.fail()
	}
	return string(b)
}

func (r *reader) id() id { return id{client: r.number(), clock: r.number()} }

// countItem fails if the update has too many items and deletions.
func (r *reader) countItem() {
	r.items++
	if r.items > maxItems {
		r.fail()
	}
}

// parse reads an update in format 1. It fails if the update has only a part of a client's edits.
func parse(b []byte) (update, bool) {
	r := &reader{rest: b}
	u := update{items: make(map[uint64][]*item)}
	r.repeat(func() {
		count, next := r.number(), r.id()
		if next.clock != 0 || u.items[next.client] != nil {
			r.fail()
		}
		for ; count > 0 && !r.failed; count-- {
			it := r.item(next)
			u.items[next.client] = append(u.items[next.client], it)
			next.clock = it.end()
		}
	})
	r.repeat(func() {
		client := r.number()
		r.repeat(func() {
			r.countItem()
			u.deletions = append(u.deletions, span{id{client, r.number()}, r.number()})
		})
	})
	return u, !r.failed && len(r.rest) == 0
}

func (r *reader) item(first id) *item {
	r.countItem()
	info := r.fixed(1)
	it := &item{span: span{first, 1}, content: info & 31}
	if it.content != contentCollected {
		r.position(it, info)
	}
	switch it.content {
	case contentCollected, contentDeleted:
		it.length, it.deleted = r.number(), true
	case contentString:
		it.text = utf16.Encode([]rune(r.text())) // each UTF-16 code unit has an id
		it.length = uint64(len(it.text))
	case contentJSON:
		r.repeat(func() { it.values = append(it.values, r.json()) })
		it.length = uint64(len(it.values))
	case contentAny:
		r.repeat(func() { it.values = append(it.values, r.plain(0)) })
		it.length = uint64(len(it.values))
	case contentBinary:
		it.values = []any{r.bytes()}
	case contentEmbed:
		it.values = []any{r.json()}
	case contentFormat:
		r.text() // the name and the value of the format are not shown
		r.text()
	case contentType:
		it.values = []any{r.sharedType()}
	case contentDoc:
		it.values = []any{r.text()} // the GUID of a subdocument
		r.plain(0)
	default: // includes the marker of a gap
		r.fail()
	}
	if it.length == 0 || it.end() > math.MaxUint32 {
		r.fail()
	}
	return it
}

// position reads the neighbours of an item. Only an item without neighbours names its parent.
func (r *reader) position(it *item, info uint64) {
	if info&hasLeft != 0 {
		it.left = reference{r.id(), true}
	}
	if info&hasRight != 0 {
		it.right = reference{r.id(), true}
	}
	if it.left.isSet || it.right.isSet {
		return
	}
	if r.number() == 1 {
		it.root = r.text()
	} else {
		it.parent = reference{r.id(), true}
	}
	if info&hasKey != 0 {
		it.key = new(r.text())
	}
}

func (r *reader) sharedType() *sharedType {
	t := &sharedType{kind: r.number()}
	switch {
	case t.kind == typeXMLElement, t.kind == typeXMLHook:
		t.name = r.text()
	case t.kind > typeXMLText:
		r.fail()
	}
	return t
}

func (r *reader) bytes() string { return "0x" + hex.EncodeToString(r.take(r.number())) }

func (r *reader) json() (value any) {
	text := r.text()
	if text != "undefined" && json.Unmarshal([]byte(text), &value) != nil {
		r.fail()
	}
	return value
}

// plain reads a value that is not a shared type.
func (r *reader) plain(depth int) any {
	if depth > maxDepth {
		r.fail()
	}
	switch r.fixed(1) {
	case tagUndefined, tagNull:
		return nil
	case tagInteger:
		return r.integer()
	case tagFloat32:
		return float(float64(math.Float32frombits(uint32(r.fixed(4)))))
	case tagFloat64:
		return float(math.Float64frombits(r.fixed(8)))
	case tagBigInt:
		return int64(r.fixed(8))
	case tagFalse:
		return false
	case tagTrue:
		return true
	case tagString:
		return r.text()
	case tagBytes:
		return r.bytes()
	case tagArray:
		array := []any{}
		r.repeat(func() { array = append(array, r.plain(depth+1)) })
		return array
	case tagObject:
		object := make(map[string]any)
		r.repeat(func() {
			name := r.text()
			object[name] = r.plain(depth + 1)
		})
		return object
	}
	r.fail()
	return nil
}

// integer reads a signed integer. Its first byte has a continuation bit, the sign and six bits.
func (r *reader) integer() int64 {
	first := r.fixed(1)
	value := first & 63
	if first&128 != 0 {
		value |= r.number() << 6
	}
	if first&64 != 0 {
		return -int64(value)
	}
	return int64(value)
}

// float returns f, or its name if JSON cannot represent it.
func float(f float64) any {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return strconv.FormatFloat(f, 'g', -1, 64)
	}
	return f
}
