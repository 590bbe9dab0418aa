package delta

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"slices"
)

const (
	// blockBytes is the size of the blocks in which the source is indexed, and of the shortest copy.
	blockBytes = 32
	// wordBytes is the number of bytes that one instruction compares.
	wordBytes = 8
	// maxSkipBytes limits how far the search jumps ahead where nothing matches.
	maxSkipBytes = 1 << 10
	// typicalDeltaBytes is the space that Append reserves for its result.
	typicalDeltaBytes = 256
	// stackSlots is the size of the largest index that needs no allocation. It serves sources below 4 KiB.
	stackSlots = 128
)

// Append appends to dst a delta from source to target. It returns dst and false if a delta does not
// pay: if source or target is smaller than MinBytes or larger than MaxBytes, or if the delta would be
// larger than half of the target. Its time is linear in the sizes of source and target.
func Append(dst, source, target []byte) ([]byte, bool) {
	if min(len(source), len(target)) < MinBytes || max(len(source), len(target)) > MaxBytes {
		return dst, false
	}
	limit := len(dst) + len(target)/2
	out := binary.AppendUvarint(slices.Grow(dst, typicalDeltaBytes), uint64(len(target)))
	checksumAt := len(out)
	out = binary.BigEndian.AppendUint32(out, 0) // set below, once the delta is known to pay

	index := newIndex(make([]uint32, 0, stackSlots), source)
	for rest := target; len(rest) > 0; {
		m := index.nextMatch(rest)
		if len(out)+m.start > limit {
			return dst, false
		}
		out = appendLiteral(out, rest[:m.start])
		out = appendCopy(out, m.offset, m.length)
		rest = rest[m.start+m.length:]
	}
	if len(out) > limit {
		return dst, false
	}
	binary.BigEndian.PutUint32(out[checksumAt:], crc32.ChecksumIEEE(target))
	return out, true
}

func appendLiteral(dst, literal []byte) []byte {
	if len(literal) == 0 {
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(2*len(literal)))
	return append(dst, literal...)
}

func appendCopy(dst []byte, offset, length int) []byte {
	if length == 0 {
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(2*length+1))
	return binary.AppendUvarint(dst, uint64(offset))
}

// index finds blocks of a source by their content.
type index struct {
	source []byte
	// offsets maps the top bits of a hash to the offset of the first block that has them. An unused
	// slot points to the block at offset 0, which does no harm because every candidate is compared.
	offsets []uint32
	shift   int
}

// newIndex uses the capacity of buf, which must be empty, if that suffices.
func newIndex(buf []uint32, source []byte) index {
	blocks := len(source) / blockBytes
	slotBits := bits.Len(uint(blocks))
	x := index{source: source, offsets: append(buf, make([]uint32, 1<<slotBits)...), shift: 64 - slotBits}
	for offset := (blocks - 1) * blockBytes; offset >= 0; offset -= blockBytes {
		x.offsets[hashBlock(source[offset:])>>x.shift] = uint32(offset)
	}
	return x
}

// match states that length bytes at start in the target equal those at offset in the source.
type match struct{ start, offset, length int }

// nextMatch returns the first match that it finds in target, or an empty match at the end of target.
//
// The blocks of the source may lie at any alignment in the target, so the search tries blockBytes
// consecutive positions. If none matches it jumps ahead, further each time, so that unrelated strings
// cost little. A match is then extended backwards, which recovers the bytes that a jump skipped.
func (x *index) nextMatch(target []byte) match {
	misses := 0
	for start := 0; start+blockBytes <= len(target); {
		offset := int(x.offsets[hashBlock(target[start:])>>x.shift])
		if startsWithSameBlock(x.source[offset:], target[start:]) {
			before := commonSuffix(x.source[:offset], target[:start])
			after := commonPrefix(x.source[offset:], target[start:])
			return match{start: start - before, offset: offset - before, length: before + after}
		}
		start++
		misses++
		if misses%blockBytes == 0 {
			start += min(start/4, maxSkipBytes)
		}
	}
	return match{start: len(target)}
}

// startsWithSameBlock compares the first blockBytes of a and b. Most candidates differ in their first word,
// and comparing that needs no function call.
func startsWithSameBlock(a, b []byte) bool {
	return [wordBytes]byte(a) == [wordBytes]byte(b) && [blockBytes]byte(a) == [blockBytes]byte(b)
}

// hashBlock hashes the first blockBytes of b. The top bits of the result are the best ones.
func hashBlock(b []byte) uint64 {
	const multiplier = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	h := binary.LittleEndian.Uint64(b[24:]) * multiplier
	h = (bits.RotateLeft64(h, 31) ^ binary.LittleEndian.Uint64(b[16:])) * multiplier
	h = (bits.RotateLeft64(h, 31) ^ binary.LittleEndian.Uint64(b[8:])) * multiplier
	return (bits.RotateLeft64(h, 31) ^ binary.LittleEndian.Uint64(b)) * multiplier
}

func commonPrefix(a, b []byte) int {
	const chunkBytes = 256 // bytes.Equal uses vector instructions
	end := min(len(a), len(b))
	n := 0
	for n+chunkBytes <= end && bytes.Equal(a[n:n+chunkBytes], b[n:n+chunkBytes]) {
		n += chunkBytes
	}
	for n+wordBytes <= end && [wordBytes]byte(a[n:]) == [wordBytes]byte(b[n:]) {
		n += wordBytes
	}
	for n < end && a[n] == b[n] {
		n++
	}
	return n
}

func commonSuffix(a, b []byte) int {
	end := min(len(a), len(b))
	n := 0
	for n+wordBytes <= end && [wordBytes]byte(a[len(a)-n-wordBytes:]) == [wordBytes]byte(b[len(b)-n-wordBytes:]) {
		n += wordBytes
	}
	for n < end && a[len(a)-1-n] == b[len(b)-1-n] {
		n++
	}
	return n
}
