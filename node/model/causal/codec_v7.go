package causal

import (
	"encoding/binary"
	"strings"
)

// objectV7 is objectV5 with the flags and the mark of a [Change]. There is no object format 6. Both fields
// come before the kind:
//
//	extension := u8 flags  [uvarint expiresMs]  [metadata]  [16 bytes write id]  [u8 write flags]  [mark]
//	             [u8 kind  [base]]
//	mark      := bytes reason  uvarint sinceMs
const objectV7 = 7

// objectV8 is objectV7 with the write flags [InTimeOrder] and [Creates].
const objectV8 = 8

// Flags of an extension in format 7.
const (
	extWriteFlags = 1 << 5
	extMark       = 1 << 7
)

// WriteFlags say what the client of a write has meant, beyond the change from its base to its value. A version with
// any of them needs storage format 7. The numbers are stored.
type WriteFlags uint16

// The flags of a write.
const (
	// Reset means that the value does not depend on the one that the client had read, as for a replacement,
	// a revert or a delete. Deletes from before format 7 lack it.
	Reset WriteFlags = 1 << iota
	// KeepsDeadline means that the write has only copied the deadline of the key.
	KeepsDeadline
	// RenewsDeadline means that the write would have kept the deadline, but has renewed it because it came from
	// the keyspace's ttl.
	RenewsDeadline
	// KeepsMetadata means that the write has only copied the metadata of the key.
	KeepsMetadata
	// ReusesContext means that the client was told that another write has used the same context.
	ReusesContext
	// SawMark means that the context came from a read with a mark.
	SawMark
	// InTimeOrder means that concurrent writes take effect in the order of their times. Checkpoints and bundles have it
	// too. It needs storage format 8, and so does the next flag.
	InTimeOrder
	// Creates means that a put has no context, and would have been refused if the key had had a value.
	Creates
	// AsRequest means that a merge applies the write as one machine would: to the value, the deadline and the metadata that
	// the key has at its time. Checkpoints and bundles have it too. It needs storage format 9, and the next flags need it.
	AsRequest
	// ExtendsDeadline means that a put does not shorten the deadline that its client had read.
	ExtendsDeadline
	// ContinuesRun means that the context of a put came from the response to its client's previous put.
	ContinuesRun

	// AllWriteFlags has the flags that fit into one byte. Only the node that stores a write gives it the others.
	AllWriteFlags = Creates | (Creates - 1)
	flagsOfV8     = InTimeOrder | Creates
	flagsOfV9     = AsRequest | ExtendsDeadline | ContinuesRun

	// DeletesAll means that a delete had no context, and was meant to leave nothing. It is valid only on a tombstone,
	// where releases 0.9 to 0.11 never set this bit, and ignore it.
	DeletesAll = RenewsDeadline
	// MergesDocument means that the resolver has computed the value from a change document; see document.go. It is
	// valid only on the result of an operation, where releases 0.9 to 0.12 never set this bit, and ignore it.
	MergesDocument = ReusesContext
	// Adds means that an operation has only added to sums of merge rules, so that it commutes with all others that have. It
	// is valid only with [KindFromBase], which no creation has; see [Summary.Creates] and [Summary.Adds].
	Adds = Creates
)

// Has reports whether f has any of the given flags.
func (f WriteFlags) Has(flags WriteFlags) bool { return f&flags != 0 }

// OfClient returns the flags that a write can have in storage format 7. They tell what its client has meant.
func (f WriteFlags) OfClient() WriteFlags { return f &^ (flagsOfV8 | flagsOfV9) }

// format returns the lowest object format for a version that has flags or a mark.
func (c *Change) format() byte {
	switch {
	case c.Flags.Has(AsRequest):
		return objectV9
	case c.Flags.Has(flagsOfV8):
		return objectV8
	}
	return objectV7
}

// Mark records that the value of a version rests on a merge that was not exact. It is immutable.
type Mark struct {
	// Reason is the name that clients see. It consists of lower-case letters and hyphens.
	Reason string
	// SinceMs is the time at which the result of that merge was first stored.
	SinceMs uint64
}

const maxReasonBytes = 32

func (c *Change) flagsV7() byte {
	return flag(c.Flags&AllWriteFlags != 0, extWriteFlags) | flag(c.Mark != nil, extMark)
}

func appendV7(dst []byte, c *Change) []byte {
	if c.Flags&AllWriteFlags != 0 {
		dst = append(dst, byte(c.Flags))
	}
	if c.Mark != nil {
		dst = binary.AppendUvarint(appendBytes(dst, c.Mark.Reason), c.Mark.SinceMs)
	}
	return dst
}

// sizeV7 is an upper bound of the bytes that appendV7 appends.
func (c Change) sizeV7() int {
	if c.Mark != nil {
		return 2 + len(c.Mark.Reason) + binary.MaxVarintLen64
	}
	return int(min(c.Flags, 1))
}

// v7 reads the fields of format 7 that the extension's flags name.
func (d *decoder) v7(ext byte, c *Change) {
	if ext&extWriteFlags != 0 {
		c.Flags = WriteFlags(d.flags(byte(AllWriteFlags)))
	}
	if ext&extMark == 0 {
		return
	}
	reason := string(d.take(d.uvarint()))
	if reason == "" || len(reason) > maxReasonBytes || strings.Trim(reason, "abcdefghijklmnopqrstuvwxyz-") != "" {
		d.fail("invalid mark")
	}
	c.Mark = &Mark{Reason: reason, SinceMs: d.uvarint()}
}
