package wire

import (
	"encoding/binary"
	"iter"
	"math"

	"dynamo/node/model/causal"
)

// A codec encodes or decodes, so that one method, code, defines the bytes of a message. That method passes a pointer to
// each field in turn. A field that is left out when it is empty has a flag:
//
//	hasLog := len(m.Log) > 0
//	c.flags(&m.Buffered, &hasLog) // decoding sets both
//	if hasLog {
//		c.logEntries(&m.Log)
//		c.check(len(m.Log) > 0, "empty log") // so that the message has only one encoding
//	}
//
// Decoding starts from a zero message. Encoding must not write to the message, not even the value that a field already
// has, because several goroutines may encode it at once.
//
// A codec that is passed to an interface method or a function value moves to the heap. That is why lists are iterators,
// and take no callback.
type codec struct {
	// Decoder has the unread input. While encoding, its bytes are the output instead.
	Decoder
	decoding bool
}

// A coder is a message, or a part of one.
type coder interface{ code(*codec) }

// encode appends m to dst. It must stay small enough to be inlined, which makes the call of code a direct one.
func encode(dst []byte, m coder) []byte {
	var c codec
	c.b = dst
	m.code(&c)
	return c.b
}

func decoding(b []byte) *codec { return &codec{Decoder{b: b}, true} }

// check rejects the input unless ok. It does nothing while encoding.
func (c *codec) check(ok bool, what string) {
	if c.decoding && !ok {
		c.Fail(what)
	}
}

// more reports whether the optional end of a message or item follows. An encoder decides that by isPresent.
func (c *codec) more(isPresent bool) bool {
	if c.decoding {
		return c.Len() > 0
	}
	return isPresent
}

// optional returns isPresent. If that is true, a decoder first allocates *p.
func optional[T any](c *codec, p **T, isPresent bool) bool {
	if c.decoding && isPresent {
		*p = new(T)
	}
	return isPresent
}

// flags codes up to eight booleans as one byte, the first in bit 0. Other bits must be zero.
func (c *codec) flags(flags ...*bool) {
	var b byte
	if c.decoding {
		b = c.Flags(len(flags))
		for _, f := range flags {
			*f, b = b&1 != 0, b>>1
		}
		return
	}
	for i, f := range flags {
		if *f {
			b |= 1 << i
		}
	}
	c.b = append(c.b, b)
}

// fixed codes the bytes of an array, without a length.
func (c *codec) fixed(b []byte) {
	if c.decoding {
		copy(b, c.Take(uint64(len(b))))
	} else {
		c.b = append(c.b, b...)
	}
}

func (c *codec) u8(p *uint8) {
	if c.decoding {
		*p = c.Flags(8)
	} else {
		c.b = append(c.b, *p)
	}
}

// u32 codes 4 bytes, big-endian.
func (c *codec) u32(p *uint32) {
	if !c.decoding {
		c.b = binary.BigEndian.AppendUint32(c.b, *p)
	} else if b := c.Take(4); len(b) > 0 {
		*p = binary.BigEndian.Uint32(b)
	}
}

// u64 codes 8 bytes, big-endian.
func (c *codec) u64(p *uint64) {
	if c.decoding {
		*p = c.Uint64()
	} else {
		c.b = binary.BigEndian.AppendUint64(c.b, *p)
	}
}

func (c *codec) uvarint(p *uint64) {
	if c.decoding {
		*p = c.Uvarint()
	} else {
		c.b = binary.AppendUvarint(c.b, *p)
	}
}

// bounded codes a uvarint of at most limit.
func bounded[T ~uint8 | ~uint16 | ~uint32 | ~uint64](c *codec, p *T, limit T) {
	if !c.decoding {
		c.b = binary.AppendUvarint(c.b, uint64(*p))
	} else if v := c.Uvarint(); v <= uint64(limit) {
		*p = T(v)
	} else {
		c.Fail("number out of range")
	}
}

// varint codes a zigzag varint of at most 32 bits.
func (c *codec) varint(p *int) {
	if c.decoding {
		*p = c.Int()
	} else {
		c.b = AppendInt(c.b, *p)
	}
}

// bytes codes a length of at most limit, and that many bytes.
func (c *codec) bytes(p *[]byte, limit uint64) {
	if c.decoding {
		*p = c.Bytes(limit)
	} else {
		c.b = AppendBytes(c.b, *p)
	}
}

func (c *codec) key(p *[]byte)  { c.bytes(p, maxKeyBytes) }
func (c *codec) blob(p *[]byte) { c.bytes(p, math.MaxUint64) }

// text is like bytes, for a string.
func (c *codec) text(p *string, limit uint64) {
	if c.decoding {
		*p = string(c.Bytes(limit))
	} else {
		c.b = AppendBytes(c.b, *p)
	}
}

func (c *codec) string(p *string) { c.text(p, maxStringBytes) }

// count codes the length of a list whose elements take at least minBytes each. A decoder allocates the elements, so
// minBytes bounds its memory by the size of the input.
func count[T any](c *codec, list *[]T, minBytes int) {
	if !c.decoding {
		c.b = binary.AppendUvarint(c.b, uint64(len(*list)))
	} else if n := c.Count(minBytes); n > 0 {
		*list = make([]T, n)
	}
}

// each codes the count of a list, and yields the elements for the caller to code.
func each[T any](c *codec, list *[]T, minBytes int) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		count(c, list, minBytes)
		for i := range *list {
			if c.err != nil || !yield(&(*list)[i]) {
				return
			}
		}
	}
}

const itemLengthBytes = 4

// items is like each, for at most MaxBatchItems elements. Each has its length before it, as a u32, so it can have an
// optional end.
func items[T any](c *codec, list *[]*T) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		count(c, list, itemLengthBytes)
		c.check(len(*list) <= MaxBatchItems, "too many items")
		for i := 0; i < len(*list) && c.err == nil; i++ {
			optional(c, &(*list)[i], true)
			outer := c.beginItem()
			if !yield((*list)[i]) {
				return
			}
			c.endItem(outer)
		}
	}
}

// beginItem returns the bytes around an item: the output before its content, or the input after it.
func (c *codec) beginItem() (outer []byte) {
	var length uint32
	c.u32(&length)
	if !c.decoding {
		return c.b
	}
	item := c.Take(uint64(length))
	outer, c.b = c.b, item
	return outer
}

func (c *codec) endItem(outer []byte) {
	if !c.decoding {
		binary.BigEndian.PutUint32(c.b[len(outer)-itemLengthBytes:], uint32(len(c.b)-len(outer)))
	} else if c.End() == nil {
		c.b = outer
	}
}

func (c *codec) strings(list *[]string) {
	for s := range each(c, list, 1) {
		c.string(s)
	}
}

func (c *codec) keys(list *[][]byte) {
	for key := range each(c, list, 1) {
		c.key(key)
	}
}

// The remaining methods code the types of package causal.

// resume continues with the input that a decoder of another package has left.
func (c *codec) resume(rest []byte, err error, what string) {
	c.b = rest
	c.check(err == nil, what)
}

func (c *codec) dots(p *causal.Dots) {
	if !c.decoding {
		c.b = causal.AppendDots(c.b, *p)
		return
	}
	dots, rest, err := causal.DecodeDots(c.b)
	*p = dots
	c.resume(rest, err, "bad dots")
}

func (c *codec) actor(p *causal.Actor) {
	if !c.decoding {
		c.b = causal.AppendActor(c.b, *p)
		return
	}
	actor, rest, err := causal.DecodeActor(c.b)
	*p = actor
	c.resume(rest, err, "bad actor")
}

// fullValue codes a value with its attributes.
func (c *codec) fullValue(p *causal.Value) {
	if !c.decoding {
		c.b = causal.AppendFullValue(c.b, p)
		return
	}
	v, rest, err := causal.DecodeFullValue(c.b)
	if len(v.Bytes) == 0 {
		v.Bytes = nil
	}
	*p = v
	c.resume(rest, err, "bad value")
	c.check(len(v.ContentType) <= maxStringBytes, "bad value")
}

func (c *codec) receipt(p *causal.Receipt) {
	if !c.decoding {
		c.b = causal.AppendReceipt(c.b, *p)
		return
	}
	receipt, rest, err := causal.DecodeReceipt(c.b)
	*p = receipt
	c.resume(rest, err, "bad receipt")
}

func (c *codec) receipts(list *[]causal.Receipt) {
	for r := range each(c, list, len(causal.WriteID{})) {
		c.receipt(r)
	}
}

// receiptLists codes the optional end of a message with n writes: the receipts of each, and at least one in all.
func (c *codec) receiptLists(lists *[][]causal.Receipt, n int) {
	if !c.more(len(*lists) > 0) {
		return
	}
	if c.decoding {
		*lists = make([][]causal.Receipt, n)
	}
	total := 0
	for i := range *lists {
		c.receipts(&(*lists)[i])
		total += len((*lists)[i])
	}
	c.check(total > 0, "no receipts")
}

func (c *codec) writeIDs(list *[]causal.WriteID) {
	for id := range each(c, list, len(causal.WriteID{})) {
		c.fixed(id[:])
	}
}

// logEntries codes entries of the version log, or their summaries.
func (c *codec) logEntries(list *[][]byte) {
	for entry := range each(c, list, 1+causal.SummaryBytes) {
		c.blob(entry)
	}
}
