// Package delta encodes a byte string, the target, as its difference from a similar one, the source.
// Nodes use deltas between each other and on disk, and send them to clients in watches.
//
// # Format
//
//	delta   := uvarint size  u32 checksum  step*
//	step    := literal | copy
//	literal := uvarint 2*n    n bytes
//	copy    := uvarint 2*n+1  uvarint offset
//
// Each step appends n > 0 bytes to the target: a literal its own bytes, and a copy those at offset in
// the source. size and checksum (CRC-32, IEEE polynomial, big-endian) describe the target.
//
// For example, this delta turns "hello, world" into "hello, old world":
//
//	10           the target has 16 bytes
//	fcb242f2     its checksum
//	0f 00        copy 7 bytes from offset 0: "hello, "
//	08 6f6c6420  4 literal bytes: "old "
//	0b 07        copy 5 bytes from offset 7: "world"
//
// # Invariants
//
//   - Apply verifies the checksum, so a wrong source or a damaged delta gives an error instead of a
//     wrong target. A delta does not name its source; the caller has to.
//   - Deltas are not canonical. Another release may encode the same target differently, so callers
//     must hash and compare targets, never deltas.
package delta

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

const (
	// MinBytes is the size of the smallest source and target for which Append makes a delta.
	MinBytes = 512
	// MaxBytes is the size of the largest target. It bounds what Apply allocates.
	MaxBytes = 256 << 20

	checksumBytes = 4
)

var (
	// ErrInvalid means that the bytes are not a delta, whatever the source.
	ErrInvalid = errors.New("invalid delta")
	// ErrWrongSource means that a delta was made from another source, or that it is damaged.
	ErrWrongSource = errors.New("delta does not match its source")
)

// Apply returns the target of a delta in a new slice. It is safe on arbitrary input.
func Apply(source, delta []byte) ([]byte, error) {
	size, checksum, steps, err := readHeader(delta)
	if err != nil {
		return nil, err
	}
	// Check the steps first, so that a damaged size does not cause a large allocation.
	if err := checkSteps(source, steps, size); err != nil {
		return nil, err
	}
	target := make([]byte, 0, size)
	for len(steps) > 0 {
		var part []byte
		part, steps, _ = readStep(source, steps) // cannot fail after checkSteps
		target = append(target, part...)
	}
	if crc32.ChecksumIEEE(target) != checksum {
		return nil, ErrWrongSource
	}
	return target, nil
}

// TargetBytes returns the size that a delta states for its target, or 0 if its header is invalid.
func TargetBytes(delta []byte) int {
	size, _, _, _ := readHeader(delta)
	return size
}

func readHeader(delta []byte) (size int, checksum uint32, steps []byte, err error) {
	stated, n := binary.Uvarint(delta)
	if n <= 0 || stated > MaxBytes || len(delta) < n+checksumBytes {
		return 0, 0, nil, ErrInvalid
	}
	return int(stated), binary.BigEndian.Uint32(delta[n:]), delta[n+checksumBytes:], nil
}

// checkSteps returns an error unless all steps are valid and produce size bytes together.
func checkSteps(source, steps []byte, size int) error {
	for len(steps) > 0 {
		part, rest, err := readStep(source, steps)
		if err != nil {
			return err
		}
		if len(part) > size {
			return ErrInvalid
		}
		size -= len(part)
		steps = rest
	}
	if size != 0 {
		return ErrInvalid
	}
	return nil
}

// readStep returns the bytes that the first step appends to the target, and the remaining steps.
func readStep(source, steps []byte) (part, rest []byte, err error) {
	code, n := binary.Uvarint(steps)
	length := code / 2
	if n <= 0 || length == 0 {
		return nil, nil, ErrInvalid
	}
	rest = steps[n:]

	isLiteral := code%2 == 0
	if isLiteral {
		if length > uint64(len(rest)) {
			return nil, nil, ErrInvalid
		}
		return rest[:length], rest[length:], nil
	}

	offset, n := binary.Uvarint(rest)
	if n <= 0 {
		return nil, nil, ErrInvalid
	}
	if offset > uint64(len(source)) || length > uint64(len(source))-offset {
		return nil, nil, ErrWrongSource
	}
	return source[offset : offset+length], rest[n:], nil
}
