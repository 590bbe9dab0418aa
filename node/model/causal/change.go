package causal

import (
	"crypto/sha256"
	"slices"
)

// WriteID identifies a client's write. Versions with equal ids are copies of one write, made by
// retries that reached different coordinators.
type WriteID [16]byte

// Kind describes how a version was made and where to find its base, the value that its client held
// before the write. The numbers are stored.
type Kind uint8

// The kinds of versions.
const (
	// KindWrite is a write whose base is the value of its history, normally its parent version.
	KindWrite Kind = iota
	// KindCheckpoint is the merged value of its history. It is not a write and is never replayed.
	KindCheckpoint
	// KindNoContext is a write without a context. It is merged without an ancestor.
	KindNoContext
	// KindResolution is a write by a client that was shown siblings. It has no base.
	KindResolution
	// KindFromNothing is a write by a client that saw no value.
	KindFromNothing
	// KindFromBase is a write that stores its base.
	KindFromBase
	// KindDetached is a write with a [TokenDetached] context. It stores its base. Its value may lack
	// changes that its history names, so it is always superseded in the update that stores it.
	KindDetached
	// KindBundle replaces deferred writes among the siblings, which bounds their number. It is not a
	// write. Its value is their merge without an ancestor, and is shown only if they cannot be
	// replayed from the version log.
	KindBundle
)

// String returns the name that explain shows.
func (k Kind) String() string {
	switch k {
	case KindCheckpoint:
		return "checkpoint"
	case KindNoContext:
		return "no-context"
	case KindResolution:
		return "resolution"
	case KindBundle:
		return "bundle"
	}
	return "write"
}

// IsWrite reports whether versions of this kind are changes that clients have made.
func (k Kind) IsWrite() bool { return k != KindCheckpoint && k != KindBundle }

func (k Kind) storesBase() bool { return k == KindFromBase || k == KindDetached }

// Change is the part of a version's history that exact merges need. It is zero for versions from
// before format 3.
type Change struct {
	ID   WriteID
	Kind Kind
	// Flags and Mark need format 7. Only a checkpoint or the result of an operation has a Mark.
	Flags WriteFlags
	Mark  *Mark
	// ClearedMs, if not 0, is the time at which the history of the version has last lost all its writes, to a deadline or
	// to a delete without a context. Only the writes from then on are in effect. It needs the flag [AsRequest], and so do
	// the next two fields.
	ClearedMs uint64
	// DefaultExpiresMs is the deadline that a write with [KeepsDeadline] gives the key if it finds no value, or 0.
	DefaultExpiresMs uint64
	// request is the encoded [Request] of an operation.
	request []byte
	// base is encoded as a difference from the version's value, and decoded on demand.
	base []byte
}

// ChangeFrom describes a write that changed base to value. A deleted base means no value.
func ChangeFrom(id WriteID, base, value Value) Change {
	if base.Deleted {
		return Change{ID: id, Kind: KindFromNothing}
	}
	return Change{ID: id, Kind: KindFromBase, base: appendBase(nil, &base, &value)}
}

// DetachedChange is like ChangeFrom, but for a write with a detached context.
func DetachedChange(id WriteID, base, value Value) Change {
	return Change{ID: id, Kind: KindDetached, base: appendBase(nil, &base, &value)}
}

// Change returns the version's change, which is zero if it has no history.
func (v *Version) Change() Change {
	if v.History == nil {
		return Change{}
	}
	return v.History.Change
}

// HasChange reports whether the version has a write id or is a checkpoint.
func (v *Version) HasChange() bool {
	return v.History != nil && (v.History.ID != WriteID{} || v.History.Kind != KindWrite)
}

// Base returns the version's base if the version itself records it. It reports false for an outline,
// and for a packed base that does not match the value.
func (v *Version) Base() (Value, bool) {
	c := v.Change()
	if !c.Kind.storesBase() {
		return Value{Deleted: true}, c.Kind == KindFromNothing
	}
	d := decoder{b: c.base}
	base := d.base(&v.Value)
	if d.err != nil {
		return Value{}, false
	}
	return base, true
}

// Dot returns the last dot of the label, by which tokens and the version log name the version.
func (v *Version) Dot() Dot {
	r := v.Label[len(v.Label)-1]
	return Dot{r.Actor, r.To}
}

// Heads returns the dots of the object's siblings.
func (o Object) Heads() Dots {
	dots := make([]Dot, len(o.Versions))
	for i := range o.Versions {
		dots[i] = o.Versions[i].Dot()
	}
	return DotsOf(dots...)
}

// HasCheckpoint reports whether a sibling or a past version is an unexpired checkpoint.
func (o Object) HasCheckpoint() bool {
	for v := range o.decoded() {
		if v.History != nil && v.History.Kind == KindCheckpoint && !v.Expired {
			return true
		}
	}
	return slices.ContainsFunc(o.encoded.all(), func(e pastEntry) bool { return e.checkpoint })
}

// Digest hashes the parts of a value that a client sends: bytes, content type and deletion.
func (v *Value) Digest() Hash {
	var buf [64]byte
	h := sha256.New()
	h.Write(appendBytes(append(buf[:0], flag(v.Deleted, 1)), v.ContentType))
	h.Write(v.Bytes)
	return Hash(h.Sum(nil))
}

// WriteID returns the id of a write with this context. Requests with the same context have the same
// id if their idempotency keys are equal or, without a key, if their values are.
func (t Token) WriteID(idempotencyKey string, v Value) WriteID {
	id := t.hashWrite(idempotencyKey, v)
	if t.TagsWrites {
		tag := hashID('t', t.Nonce[:], nil)
		copy(id[:], tag[:len(ContextTag{})])
	}
	return id
}

// ContextTag is the start of a write id. It is the same for all writes with one context, if that has
// [Token.TagsWrites].
type ContextTag [8]byte

// ContextTag returns the start of the id.
func (id WriteID) ContextTag() ContextTag { return ContextTag(id[:]) }

func (t Token) hashWrite(idempotencyKey string, v Value) WriteID {
	context := t.Nonce[:]
	if !t.Exact() {
		context = appendLooseDots(nil, t.Seen.All())
	}
	if idempotencyKey != "" {
		return hashID('k', context, []byte(idempotencyKey))
	}
	if t.Unique && !t.Exact() {
		context = append(context, t.Nonce[:]...)
	}
	digest := v.Digest()
	return hashID('v', context, digest[:])
}

func hashID(domain byte, a, b []byte) WriteID {
	var buf [128]byte
	return WriteID(HashOf(append(appendBytes(append(buf[:0], domain), a), b...)))
}

// Summary describes a version without its value. It is enough to tell whether two versions are
// copies of the same write, as retries produce.
type Summary struct {
	Dot     Dot
	ID      WriteID
	Kind    Kind
	Flags   WriteFlags
	Deleted bool
	// Derived is true if the version has no stored id, because it is from before format 3 or has
	// been garbage collected. ID is then computed from its history and value.
	Derived bool
}

// Creates reports whether the write has the flag [Creates].
func (s Summary) Creates() bool { return s.Flags.Has(Creates) && s.Kind != KindFromBase }

// Adds reports whether the write has the flag [Adds].
func (s Summary) Adds() bool { return s.Flags.Has(Adds) && s.Kind == KindFromBase }

// Summary returns the summary of a version that has a history.
func (v *Version) Summary() Summary {
	s := Summary{Dot: v.Dot(), ID: v.History.ID, Kind: v.History.Kind, Flags: v.History.Flags}
	s.Deleted = v.Deleted && !v.Expired
	s.Derived = !v.HasChange()
	if s.Derived {
		s.ID = Token{Seen: v.History.Seen.before(v.Label)}.WriteID("", v.Value)
	}
	return s
}
