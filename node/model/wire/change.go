package wire

// These messages take a client's write to the node that coordinates it, and its result back.

import (
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
)

// Kind implements Message.
func (*Change) Kind() Kind      { return KindChange }
func (*ChangeReply) Kind() Kind { return KindChangeReply }

// AppendTo implements Message.
func (m *Change) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ChangeReply) AppendTo(dst []byte) []byte { return encode(dst, m) }

// Change forwards a put, delete or operation to a coordinator. Applying it twice would create two siblings, which Claim
// prevents.
type Change struct {
	kv.Write
	// KeyspaceID is that of a Target.
	KeyspaceID uint64
	// Claim, if nonzero, is an ID that the receiver must send back in a [Claim] message. It may apply
	// the write only if that succeeds.
	Claim uint64
	// LocalR and LocalW ask for quorums in Zone, where the client's request arrived.
	Zone           string
	LocalR, LocalW bool
	// Plain means that the write does not need an exact merge. Otherwise Flags go into its version.
	Plain bool
	Flags causal.WriteFlags
	// Brief allows a ChangeReply without large values.
	Brief bool
}

// Target returns the key of the write.
func (m *Change) Target() Target { return Target{m.Keyspace, m.KeyspaceID, m.Key} }

func (m *Change) code(c *codec) {
	hasBase, hasConditions, hasCorrection := m.Base != nil, m.hasConditions(), m.Correction != nil
	c.flags(&m.Operation, &hasBase, &m.Plain, &m.LocalR, &m.LocalW, &m.KeepDeadline, &hasConditions, &hasCorrection)
	c.string(&m.IdempotencyKey)
	if m.LocalR || m.LocalW {
		c.string(&m.Zone)
	}
	if hasConditions {
		m.codeConditions(c)
	}
	if optional(c, &m.Correction, hasCorrection) {
		c.flags(&m.Correction.Revert)
		c.uvarint(&m.Correction.ToMs)
	}
	c.fullValue(&m.Value)
	if optional(c, &m.Base, hasBase) {
		c.fullValue(m.Base)
	}

	// A flag and three bytes are left of a value without attributes. They are always zero.
	var unusedFlag bool
	var unused [3]byte
	isSloppy, hasFlags := !m.PrimariesOnly, m.Flags != 0
	c.flags(&isSloppy, &m.IfNoneMatch, &unusedFlag, &m.Brief, &m.Late, &hasFlags, &m.RefuseIfGone, &m.MarkIfGone)
	if c.decoding {
		m.PrimariesOnly = !isSloppy
	}
	c.string(&m.Keyspace)
	c.u64(&m.KeyspaceID)
	c.key(&m.Key)
	c.text(&m.Token, causal.MaxTokenBytes)
	c.fixed(unused[:])
	c.check(!unusedFlag && unused == [3]byte{}, "two values")
	c.varint((*int)(&m.W))
	c.varint((*int)(&m.R))
	c.string(&m.IfMatch)
	c.string(&m.RequestID)
	if hasFlags {
		flags := uint8(m.Flags)
		c.u8(&flags)
		if c.decoding {
			m.Flags = causal.WriteFlags(flags)
		}
		c.check(m.Flags != 0 && m.Flags&^causal.AllWriteFlags == 0, "bad write flags")
	}
	if c.more(m.Claim != 0 || m.hasEnd()) {
		c.uvarint(&m.Claim)
		if c.more(m.hasEnd()) {
			m.codeEnd(c)
		}
		c.check(m.Claim != 0 || m.hasEnd(), "no claim")
	}
}

// hasEnd reports whether any field of codeEnd is set.
func (m *Change) hasEnd() bool { return m.MustNotGrow || m.RefuseIfExpired || m.AttributesHash != 0 }

// codeEnd codes the optional end of the message, where new fields go. Nodes of the previous release reject those, so
// one may be set only when the storage format of its release is active.
func (m *Change) codeEnd(c *codec) {
	hasHash := m.AttributesHash != 0
	c.flags(&m.MustNotGrow, &m.RefuseIfExpired, &hasHash)
	if hasHash {
		c.u64(&m.AttributesHash)
		c.check(m.AttributesHash != 0, "no hash")
	}
	c.check(m.hasEnd(), "no flags")
}

// hasConditions reports whether any field of codeConditions is set.
func (m *Change) hasConditions() bool {
	return len(m.IfMatchAny) > 0 || m.IfUnchanged || m.FirstAttemptMs != 0 || m.StoredMs != 0 || m.BuildsOnLost
}

func (m *Change) codeConditions(c *codec) {
	c.strings(&m.IfMatchAny)
	hasFirstAttempt, hasStored := m.FirstAttemptMs != 0, m.StoredMs != 0
	c.flags(&m.IfUnchanged, &hasFirstAttempt, &hasStored, &m.BuildsOnLost)
	c.optionalTime(&m.FirstAttemptMs, hasFirstAttempt)
	c.optionalTime(&m.StoredMs, hasStored)
	c.check(m.hasConditions(), "no conditions")
}

// optionalTime codes a time that is left out if it is 0.
func (c *codec) optionalTime(ms *uint64, isPresent bool) {
	if isPresent {
		c.uvarint(ms)
		c.check(*ms != 0, "no time")
	}
}

// ChangeReply answers Change and Checkpoint.
type ChangeReply struct {
	// Result lacks Coordinator, which the receiver knows. Its Quorum is kv.ScopeLocal or empty.
	kv.Result
	// Object is the coordinator's object after the write. Own means that it holds only the request's own version.
	Object []byte
	Own    bool
	// Brief means that Object is the zero object. Only then does Result have ETag and ExpiresMs, which otherwise follow
	// from Object.
	Brief bool
}

func (m *ChangeReply) code(c *codec) {
	c.blob(&m.Object)
	c.text(&m.Token, causal.MaxTokenBytes)
	c.string(&m.Inexact)
	isLocal, hasDeferred, hasStored := m.Quorum == kv.ScopeLocal, !m.Deferred.Empty(), m.StoredMs != 0
	c.flags(&isLocal, &m.Own, &m.Replayed, &hasDeferred, &m.Brief, &hasStored)
	if c.decoding && isLocal {
		m.Quorum = kv.ScopeLocal
	}
	if hasDeferred {
		c.dots(&m.Deferred)
		c.check(!m.Deferred.Empty(), "no deferred siblings")
	}
	if m.Brief {
		c.string(&m.ETag)
		c.uvarint(&m.ExpiresMs)
	}
	c.optionalTime(&m.StoredMs, hasStored)
}
