package wire

import (
	"encoding/binary"
	"hash/crc32"

	"dynamo/node/model/record"
)

// successors is an ObjectsPut with Successions, which is a message of KindSuccessors.
//
// It starts with a CRC-32C of the rest, because the receiver does not hash these objects. Without the checksum, one that
// was damaged on its way would have the hash of the intact one, and anti-entropy would not see it.
type successors ObjectsPut

const successionBytes = 3 * 16

func (m *successors) code(c *codec) {
	var sum uint32
	c.u32(&sum)
	if c.decoding && sum != crc32.Checksum(c.b, record.Castagnoli()) {
		c.Fail("wrong checksum")
	}
	start := len(c.b)
	c.flags(&m.Buffered)
	for s := range each(c, &m.Successions, successionBytes) {
		c.fixed(s.Previous[:])
		c.fixed(s.Hash[:])
		c.fixed(s.TreeChange[:])
	}
	(*ObjectsPut)(m).code(c)
	c.check(len(m.Entries) == len(m.Successions), "wrong number of successions")
	if !c.decoding {
		binary.BigEndian.PutUint32(c.b[start-crc32.Size:], crc32.Checksum(c.b[start:], record.Castagnoli()))
	}
}

func decodeSuccessors(c *codec) Message {
	m := &ObjectsPut{Successions: []record.Succession{}} // not nil, which would be another kind
	(*successors)(m).code(c)
	return m
}
