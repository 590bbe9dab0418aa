package wire

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"dynamo/node/model/record"
)

// An ObjectsPut with Successions is a message of KindSuccessors.
//
//	successors := u32 CRC-32C of the rest  u8 flags (1 buffered)  uvarint count  count * succession  objectsPut
//	succession := 16 bytes previous  16 bytes hash  16 bytes tree change
//
// The receiver does not hash these objects. Without the checksum, one that was damaged on its way would have the
// hash of the intact one, and anti-entropy would not see it.

const successionBytes = 3 * 16

func (m *ObjectsPut) appendSuccessors(dst []byte) []byte {
	const checksumBytes = 4
	start := len(dst)
	dst = slices.Grow(dst, 16+len(m.Successions)*successionBytes+m.objectsBytes())
	dst = AppendFlags(append(dst, make([]byte, checksumBytes)...), m.Buffered)
	dst = binary.AppendUvarint(dst, uint64(len(m.Successions)))
	for i := range m.Successions {
		s := &m.Successions[i]
		dst = append(append(append(dst, s.Previous[:]...), s.Hash[:]...), s.TreeChange[:]...)
	}
	dst = m.appendObjects(dst)
	binary.BigEndian.PutUint32(dst[start:], crc32.Checksum(dst[start+checksumBytes:], record.Castagnoli()))
	return dst
}

func (d *Decoder) successors() *ObjectsPut {
	if sum := d.Take(4); d.err == nil && binary.BigEndian.Uint32(sum) != crc32.Checksum(d.b, record.Castagnoli()) {
		d.Fail("wrong checksum")
	}
	buffered := d.Flags(1) != 0
	successions := make([]record.Succession, d.Count(successionBytes))
	for i := range successions {
		successions[i] = record.Succession{Previous: d.hash(), Hash: d.hash(), TreeChange: d.hash()}
	}
	m := d.objectsPut(buffered)
	if len(m.Entries) != len(successions) {
		d.Fail("wrong number of successions")
	}
	m.Successions = successions
	return m
}
