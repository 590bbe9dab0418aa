package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
)

// Kind implements Message.
func (*Change) Kind() Kind       { return KindChange }
func (*ChangeReply) Kind() Kind  { return KindChangeReply }
func (*Checkpoint) Kind() Kind   { return KindCheckpoint }
func (*History) Kind() Kind      { return KindHistory }
func (*HistoryReply) Kind() Kind { return KindHistoryReply }

// AppendTo implements Message.
func (m *Checkpoint) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *History) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *HistoryReply) AppendTo(dst []byte) []byte { return encode(dst, m) }

// Change forwards a put, delete or operation to a coordinator.
//
//	change := u8 flags (1 operation, 2 base, 4 plain, 8 local r, 16 local w, 32 keep deadline, 64 conditions,
//	          128 correction)  bytes idempotencyKey  [bytes zone]  [conditions]  [correction]
//	          fullValue  [fullValue base]  write
//
// fullValue is the encoding of [causal.AppendFullValue], and write that of the embedded Write. The first
// fullValue is Write.Value with its attributes, so the value in write is left empty. A field in brackets is
// present only if its flag is set; zone is present with either local flag.
type Change struct {
	Write
	// Operation means that Value describes a change rather than a replacement. If Base is nil, Value
	// is the operation itself. Otherwise the change is the difference from Base to Value.
	Operation      bool
	Base           *causal.Value
	IdempotencyKey string
	// Plain means that the write does not need an exact merge.
	Plain bool
	// LocalR and LocalW ask for quorums in Zone, where the client's request arrived.
	LocalR, LocalW bool
	Zone           string
	// KeepDeadline means that an existing value keeps its expiry deadline. The deadline in Value then
	// applies only if the operation creates the value.
	KeepDeadline bool
	// Conditions and Correction may be nil.
	Conditions *Conditions
	Correction *Correction
}

// AppendTo implements Message.
func (m *Change) AppendTo(dst []byte) []byte {
	dst = AppendFlags(dst, m.Operation, m.Base != nil, m.Plain, m.LocalR, m.LocalW, m.KeepDeadline, m.Conditions != nil, m.Correction != nil)
	dst = AppendBytes(dst, m.IdempotencyKey)
	if m.LocalR || m.LocalW {
		dst = AppendBytes(dst, m.Zone)
	}
	if m.Conditions != nil {
		dst = m.Conditions.appendTo(dst)
	}
	if m.Correction != nil {
		dst = m.Correction.appendTo(dst)
	}
	dst = causal.AppendFullValue(dst, &m.Value)
	if m.Base != nil {
		dst = causal.AppendFullValue(dst, m.Base)
	}
	w := m.Write
	w.Value = causal.Value{}
	return w.AppendTo(dst)
}

func (d *Decoder) change() *Change {
	f := d.Flags(8)
	m := &Change{Operation: f&1 != 0, Plain: f&4 != 0, LocalR: f&8 != 0, LocalW: f&16 != 0, KeepDeadline: f&32 != 0, IdempotencyKey: d.String()}
	if m.LocalR || m.LocalW {
		m.Zone = d.String()
	}
	if f&64 != 0 {
		m.Conditions = d.conditions()
	}
	if f&128 != 0 {
		m.Correction = d.correction()
	}
	value := d.valueBy(causal.DecodeFullValue)
	if f&2 != 0 {
		m.Base = new(d.valueBy(causal.DecodeFullValue))
	}
	m.Write = *d.write()
	if m.Value.Compare(causal.Value{}) != 0 {
		d.Fail("two values")
	}
	m.Value = value
	return m
}

// ChangeReply answers Change and Checkpoint.
//
//	changeReply := writeReply  bytes inexact  u8 flags (1 local, 2 own, 4 replayed, 8 deferred, 16 brief, 32 stored)
//	               [dots deferred]  [bytes etag  uvarint expiresMs]  [uvarint storedMs]
type ChangeReply struct {
	WriteReply
	// Inexact is the reason why the write was not merged exactly, or empty.
	Inexact string
	// Local means that a local quorum has acknowledged the write.
	Local bool
	// Own means that Object holds only the request's own version. Replayed marks a retry.
	Own, Replayed bool
	// Deferred are the siblings that were left out of that version.
	Deferred causal.Dots
	// Brief, if not nil, takes the place of the values, and Object is the zero object. See Write.Brief.
	Brief *BriefResult
	// StoredMs, if not 0, is the time of the version that the write of a device has made.
	StoredMs uint64
}

// BriefResult has the parts of a write's response that depend on the stored values.
type BriefResult struct {
	ETag      string
	ExpiresMs uint64
}

// AppendTo implements Message.
func (m *ChangeReply) AppendTo(dst []byte) []byte {
	dst = AppendFlags(AppendBytes(m.WriteReply.AppendTo(dst), m.Inexact), m.Local, m.Own, m.Replayed, !m.Deferred.Empty(), m.Brief != nil, m.StoredMs != 0)
	if !m.Deferred.Empty() {
		dst = causal.AppendDots(dst, m.Deferred)
	}
	if m.Brief != nil {
		dst = binary.AppendUvarint(AppendBytes(dst, m.Brief.ETag), m.Brief.ExpiresMs)
	}
	if m.StoredMs != 0 {
		dst = binary.AppendUvarint(dst, m.StoredMs)
	}
	return dst
}

func (d *Decoder) changeReply() *ChangeReply {
	m := &ChangeReply{WriteReply: *d.writeReply(), Inexact: d.String()}
	f := d.Flags(6)
	m.Local, m.Own, m.Replayed = f&1 != 0, f&2 != 0, f&4 != 0
	if f&8 != 0 {
		if m.Deferred = d.dots(); m.Deferred.Empty() {
			d.Fail("no deferred siblings")
		}
	}
	if f&16 != 0 {
		m.Brief = &BriefResult{ETag: d.String(), ExpiresMs: d.Uvarint()}
	}
	m.StoredMs = d.optionalTime(f&32 != 0)
	return m
}

// Checkpoint asks a key's first reachable primary to store the merged value of siblings that can only
// be merged with the version log. It is idempotent.
type Checkpoint struct {
	Target
	// Heads are the siblings that the sender has read.
	Heads causal.Dots
}

func (m *Checkpoint) code(c *codec) {
	m.Target.code(c)
	c.dots(&m.Heads)
}

// History asks for versions of a key from the node's copies and its version log.
type History struct {
	Target
	Dots causal.Dots
	// Values asks for whole log entries instead of their summaries.
	Values bool
	// Packed asks for the entries as they are stored, so some may be deltas.
	Packed bool
}

func (m *History) code(c *codec) {
	c.flags(&m.Values, &m.Packed)
	m.Target.code(c)
	c.dots(&m.Dots)
}

// HistoryReply answers History.
type HistoryReply struct {
	// Dots are those that were found. Entries has an element for each, in the same order.
	Dots    causal.Dots
	Entries [][]byte
	// More is true if the reply is full; the node may have some of the other dots too.
	More bool
}

func (m *HistoryReply) code(c *codec) {
	c.flags(&m.More)
	c.dots(&m.Dots)
	c.logEntries(&m.Entries)
	n := uint64(len(m.Entries))
	c.check(!m.Dots.Exceeds(n) && m.Dots.Count() == n, "dots and entries do not match")
	c.check(!m.More || n > 0, "empty page before the end")
}
