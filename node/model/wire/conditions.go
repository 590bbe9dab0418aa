package wire

import "encoding/binary"

// Conditions are those of a Change beyond Write.IfMatch and Write.IfNoneMatch.
//
//	conditions := uvarint count  count * bytes etag  u8 flags (1 unchanged, 2 first attempt, 4 stored, 8 builds on lost)
//	              [uvarint firstAttemptMs]  [uvarint storedMs]
type Conditions struct {
	// ETags, if not empty, requires that the key has one of them.
	ETags []string
	// Unchanged requires that the key has not changed since the write's context.
	Unchanged bool
	// FirstAttemptMs, if not 0, lets a late retry run if the key proves that it has had no attempt since that time.
	FirstAttemptMs uint64
	// StoredMs and BuildsOnLost put a change document in order with those that a restore has lost.
	StoredMs     uint64
	BuildsOnLost bool
}

func (c *Conditions) appendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(c.ETags)))
	for _, tag := range c.ETags {
		dst = AppendBytes(dst, tag)
	}
	dst = AppendFlags(dst, c.Unchanged, c.FirstAttemptMs != 0, c.StoredMs != 0, c.BuildsOnLost)
	if c.FirstAttemptMs != 0 {
		dst = binary.AppendUvarint(dst, c.FirstAttemptMs)
	}
	if c.StoredMs != 0 {
		dst = binary.AppendUvarint(dst, c.StoredMs)
	}
	return dst
}

func (d *Decoder) conditions() *Conditions {
	c := &Conditions{}
	for n := d.Count(1); n > 0 && d.err == nil; n-- {
		c.ETags = append(c.ETags, d.String())
	}
	f := d.Flags(4)
	c.Unchanged, c.BuildsOnLost = f&1 != 0, f&8 != 0
	c.FirstAttemptMs = d.optionalTime(f&2 != 0)
	c.StoredMs = d.optionalTime(f&4 != 0)
	return c
}

// optionalTime reads a time that is left out if it is 0.
func (d *Decoder) optionalTime(isPresent bool) (ms uint64) {
	if isPresent {
		if ms = d.Uvarint(); ms == 0 {
			d.Fail("no time")
		}
	}
	return ms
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
