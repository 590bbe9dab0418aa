// Package record defines the stored form of a node's data: database keys (keys.go), replicas and
// hints (record.go), and the entries of the index, key lists, hint queues and version log. It does
// no I/O, and its decoders accept arbitrary input.
package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"dynamo/node/model/causal"
)

// Record is a stored replica or hint. A zero Object means that there is no record.
type Record struct {
	Object causal.Object
	// Own is the actor with which this disk writes the record, or zero before its first write. It is
	// not replicated.
	Own causal.Actor
	// Place is a hint's position in its queue, and zero for a replica. The store maintains it.
	Place QueuePosition
	// Evicted are versions that an update appends to the version log. They are not part of the record.
	Evicted []causal.Version
	// LoggedAhead tells an update which past versions are in that log already, and so need not be in Evicted.
	LoggedAhead causal.Dots
	// Packed are entries from the log of another node, which an update appends as they are.
	Packed []causal.PackedEntry
	// Missed are the dots that an update adds to the replica's gap. They are not part of the record.
	Missed causal.Dots
	// Logged tells an update that the key may have entries in that log although Object has no history.
	Logged bool
	// Receipts are stored together with an update. They are not part of the record either.
	Receipts []causal.Receipt
}

// A stored value:
//
//	record := u8 version=1  u8 flags  [actor, if flag own]  [place, if flag placed]  object  u32 crc
//	place  := u64 sequence number  u64 first time, ms since 1970
//	blob   := u8 version=1  bytes  u32 crc
//	crc    := CRC-32C of the database key, then of all bytes before it, big-endian
//
// The checksum covers the key, to detect a record that is stored under the wrong one.
const (
	recordV1 = 1
	blobV1   = 1
	flagOwn  = 1 << 0
	// flagPlaced means that the record includes a queue position, as hints do. Hints written by
	// earlier releases are given a position when the store opens.
	flagPlaced    = 1 << 1
	ChecksumBytes = 4
)

var (
	ErrChecksum  = errors.New("checksum does not match")
	ErrShort     = errors.New("too short")
	ErrMalformed = errors.New("malformed record")
)

// Append appends the encoding of r for the database key.
func Append(dst, key []byte, r Record) []byte {
	n := len(dst)
	dst = causal.AppendObject(appendHeader(dst, r), r.Object)
	return binary.BigEndian.AppendUint32(dst, Checksum(key, dst[n:]))
}

// Encoder encodes records through reused buffers, so that each result takes no more memory than it
// needs while it is dirty or cached. The zero value is ready for concurrent use.
type Encoder struct{ buffers sync.Pool }

// Encode returns the stored form of r, and the part of it that encodes the object.
func (e *Encoder) Encode(key []byte, r Record) (raw, object []byte) {
	scratch, ok := e.buffers.Get().(*[]byte)
	if !ok {
		scratch = new([]byte)
	}
	defer e.buffers.Put(scratch)
	*scratch = appendHeader((*scratch)[:0], r)
	start := len(*scratch)
	*scratch = causal.AppendObject(*scratch, r.Object)
	end := len(*scratch)
	*scratch = binary.BigEndian.AppendUint32(*scratch, Checksum(key, *scratch))
	raw = bytes.Clone(*scratch)
	return raw, raw[start:end:end]
}

// Wrap is like [Encoder.Encode], given the encoding of r.Object.
func Wrap(key []byte, r Record, encoded []byte) (raw, object []byte) {
	var buf [64]byte
	header := appendHeader(buf[:0], r)
	end := len(header) + len(encoded)
	raw = append(append(slices.Grow(raw, end+ChecksumBytes), header...), encoded...)
	return binary.BigEndian.AppendUint32(raw, Checksum(key, raw)), raw[len(header):end:end]
}

// appendHeader appends the fields that precede the object.
func appendHeader(dst []byte, r Record) []byte {
	var flags byte
	if !r.Own.IsZero() {
		flags |= flagOwn
	}
	if r.Place.Seq != 0 {
		flags |= flagPlaced
	}
	dst = append(dst, recordV1, flags)
	if flags&flagOwn != 0 {
		dst = causal.AppendActor(dst, r.Own)
	}
	if flags&flagPlaced != 0 {
		dst = r.Place.appendTo(dst)
	}
	return dst
}

// SizeOf returns an upper bound on the encoded size of r.
func SizeOf(r Record) int { return 2 + 32 + 16 + causal.SizeOf(r.Object) + ChecksumBytes }

// ObjectBytes verifies the checksum of a replica and returns its encoded object.
func ObjectBytes(key, b []byte) ([]byte, error) {
	if err := Check(key, b); err != nil {
		return nil, err
	}
	return ObjectBytesChecked(b)
}

// ObjectBytesChecked is like ObjectBytes, but without the verification of the checksum.
func ObjectBytesChecked(b []byte) ([]byte, error) {
	end := len(b) - ChecksumBytes
	body := b[:end:end]
	switch {
	case len(body) < 2 || body[0] != recordV1:
		return nil, ErrMalformed
	case body[1]&flagOwn == 0:
		return body[2:], nil
	}
	_, rest, err := causal.DecodeActor(body[2:])
	return rest, err
}

// Decode is the inverse of Append. It is safe on arbitrary input. The values alias b.
func Decode(key, b []byte) (Record, error) {
	if err := Check(key, b); err != nil {
		return Record{}, err
	}
	r, _, err := DecodeChecked(b)
	return r, err
}

// Check verifies the checksum of a stored record.
func Check(key, b []byte) error {
	_, err := checked(key, b)
	return err
}

// DecodeChecked is like Decode, but without the verification of the checksum. It also returns the
// encoded object.
func DecodeChecked(b []byte) (r Record, object []byte, err error) {
	r, object, err = decode(b[:len(b)-ChecksumBytes])
	if err != nil {
		return Record{}, nil, err
	}
	return r, object, nil
}

// DecodeWritten is like DecodeChecked for b, which was just encoded with the object written. It reports
// false if that saves no work; see [causal.DecodeWritten].
func DecodeWritten(b []byte, written causal.Object) (r Record, ok bool) {
	r, object, err := decodeHeader(b[:len(b)-ChecksumBytes])
	if err != nil {
		return Record{}, false
	}
	r.Object, ok = causal.DecodeWritten(object, written)
	return r, ok
}

func decode(body []byte) (r Record, object []byte, err error) {
	if r, object, err = decodeHeader(body); err != nil {
		return r, nil, err
	}
	if r.Object, err = causal.DecodeStored(object); err != nil {
		return r, nil, err
	}
	if r.Object.IsZero() {
		return r, nil, ErrMalformed
	}
	return r, object, nil
}

// decodeHeader is the inverse of appendHeader.
func decodeHeader(body []byte) (r Record, rest []byte, err error) {
	switch {
	case len(body) < 2:
		return r, nil, ErrShort
	case body[0] != recordV1:
		return r, nil, fmt.Errorf("record version %d is not known", body[0])
	case body[1]&^(flagOwn|flagPlaced) != 0:
		return r, nil, ErrMalformed
	}
	rest = body[2:]
	if body[1]&flagOwn != 0 {
		if r.Own, rest, err = causal.DecodeActor(rest); err != nil {
			return r, nil, err
		}
		if r.Own.IsZero() {
			return r, nil, ErrMalformed
		}
	}
	if body[1]&flagPlaced != 0 {
		if r.Place, rest, err = DecodePlace(rest); err != nil {
			return r, nil, err
		}
	}
	return r, rest, nil
}

// AppendBlob appends a value with a version and a checksum.
func AppendBlob(dst, key, value []byte) []byte {
	n := len(dst)
	dst = slices.Grow(dst, 1+len(value)+ChecksumBytes)
	dst = append(append(dst, blobV1), value...)
	return binary.BigEndian.AppendUint32(dst, Checksum(key, dst[n:]))
}

// DecodeBlob is the inverse of AppendBlob. It is safe on arbitrary input. The value aliases b.
func DecodeBlob(key, b []byte) ([]byte, error) {
	body, err := checked(key, b)
	switch {
	case err != nil:
		return nil, err
	case len(body) < 1:
		return nil, ErrShort
	case body[0] != blobV1:
		return nil, fmt.Errorf("value version %d is not known", body[0])
	}
	return body[1:], nil
}

// checked verifies the checksum and returns b without it.
func checked(key, b []byte) ([]byte, error) {
	if len(b) < ChecksumBytes {
		return nil, shortValueError(b)
	}
	body := b[:len(b)-ChecksumBytes]
	if Checksum(key, body) != binary.BigEndian.Uint32(b[len(body):]) {
		return nil, ErrChecksum
	}
	return body, nil
}

// Checksum is the CRC-32C of a database key and what is stored under it.
func Checksum(key, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, Castagnoli()), Castagnoli(), body)
}

// Castagnoli returns the CRC-32C table, which package crc32 caches.
func Castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }
