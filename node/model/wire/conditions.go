package wire

import "encoding/binary"

// Conditions are those of a Change beyond Write.IfMatch and Write.IfNoneMatch.
//
//	conditions := uvarint count  count * bytes etag  u8 flags (1 unchanged)
type Conditions struct {
	// ETags, if not empty, requires that the key has one of them.
	ETags []string
	// Unchanged requires that the key has not changed since the write's context. It needs storage format 8.
	Unchanged bool
}

func (c *Conditions) appendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(c.ETags)))
	for _, tag := range c.ETags {
		dst = AppendBytes(dst, tag)
	}
	return AppendFlags(dst, c.Unchanged)
}

func (d *Decoder) conditions() *Conditions {
	c := &Conditions{}
	for n := d.Count(1); n > 0 && d.err == nil; n-- {
		c.ETags = append(c.ETags, d.String())
	}
	c.Unchanged = d.Flags(1) != 0
	return c
}

// Correction marks a Change as the write of a revert or a redo.
//
//	correction := u8 flags (1 revert)  uvarint toMs
type Correction struct {
	// Revert is false for a redo. ToMs is the time of the value that a revert restores.
	Revert bool
	ToMs   uint64
}

func (c *Correction) appendTo(dst []byte) []byte {
	return binary.AppendUvarint(AppendFlags(dst, c.Revert), c.ToMs)
}

func (d *Decoder) correction() *Correction {
	return &Correction{Revert: d.Flags(1) != 0, ToMs: d.Uvarint()}
}
