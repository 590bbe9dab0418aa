package kv

import (
	"slices"
	"strings"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/schema"
)

// Limits of operations.
const (
	// MaxOperationBytes is the size limit of an operation in a keyspace whose max_value_bytes is smaller.
	MaxOperationBytes      = 64 << 10
	MaxIdempotencyKeyBytes = 128
)

// OperationLimit returns the maximum size of an operation in a keyspace with the given max_value_bytes.
func OperationLimit(maxValueBytes int) int { return max(maxValueBytes, MaxOperationBytes) }

// Write puts, deletes or updates one key.
//
// A write may be forwarded to the node that coordinates it. A field with the tag `wire:"-"` is not, because the node that
// has received the request has already applied it to the other fields, or needs it only for the response. Each
// other field needs a line in the codec of wire.Change, which a test checks.
type Write struct {
	Keyspace string
	Key      []byte
	Options
	// Token is X-Dynamo-Context as the client sent it; empty = a blind write.
	Token string
	// Value.Deleted makes it a delete. TimeMs is set by the node that has received the request.
	Value causal.Value
	// Base makes an Operation merge the change from Base to Value into the current value, without
	// an update function. A deleted Base means that the client had no value. Its TimeMs, if not 0, is the time of
	// the first attempt.
	Base *causal.Value
	// TTL overrides the keyspace's ttl, and 0 means no expiry. Neither applies if Value has a deadline.
	TTL *time.Duration `wire:"-"`
	// Keep makes a put take attributes from the value that it replaces.
	Keep Keep `wire:"-"`
	// IdempotencyKey is the same for all retries of a request. It may be empty.
	IdempotencyKey string
	// RetryAge is the time since the first attempt of the write, or 0.
	RetryAge time.Duration `wire:"-"`
	// IfMatch (an ETag, quotes included) makes the write conditional. So does IfMatchAny, for several ETags of which
	// the key must have one, and IfNoneMatch, which stands for "*".
	IfMatch     string
	IfMatchAny  []string
	IfNoneMatch bool
	// Operation makes Value the input of the resolver's update function.
	Operation bool
	// Replace makes a put a replacement: with exact merges, it overlaps with concurrent replacements and deletes
	// instead of adding up with them. Under lww, its context is no condition.
	Replace bool `wire:"-"`
	// RefuseIfGone refuses an exact put with problem.StaleContext if the value that its client has read was deleted
	// or replaced since, or has expired. It must not be set if another attempt may be stored. MarkIfGone marks the
	// response instead, except after a replacement.
	//
	// For an Operation, RefuseIfGone requires that the key has a value. Such a request must have no other condition,
	// and its retries keep the flag.
	RefuseIfGone, MarkIfGone bool
	// StatesAge means that the client has sent a RetryAge, which may be 0.
	StatesAge bool `wire:"-"`
	// IsKeyOfUser means that an attempt with the token of another user would have had another IdempotencyKey.
	IsKeyOfUser bool `wire:"-"`
	// Repeated means that the client has declared the request a retry. A batch then searches longer for its receipt.
	Repeated bool `wire:"-"`
	// CheckValue refuses a value that the resolver cannot read, even if the keyspace is not strict.
	CheckValue bool `wire:"-"`
	// IsSigned means that the client has a signed token, and so must leave the reserve of the disks alone.
	IsSigned bool `wire:"-"`
	// ReturnValue makes the response that of a read (return=value). Otherwise it has no value.
	ReturnValue bool `wire:"-"`
	// BuildsOnLost and StoredMs are those of a [schema.Change]. With StoredMs, Value may be deleted.
	BuildsOnLost bool
	StoredMs     uint64

	// Only the coordinator sets the remaining fields.

	// Correction is set for the write of a revert or a redo.
	Correction *Correction
	// FirstAttemptMs is set for a late retry that may still be stored, if the key proves that it has had no attempt
	// since that time.
	FirstAttemptMs uint64
	// AttributesHash, if not 0, stands for the TTL and the metadata that the client has sent. It tells a put under lww from
	// an earlier one with the same context and body.
	AttributesHash uint64
	// Late marks a retry from beyond the horizon, which is refused unless an earlier attempt is found.
	Late bool
	// IfUnchanged makes the context a condition, as it is under lww.
	IfUnchanged bool
	// RefuseIfExpired is like RefuseIfGone for a put, but applies only to a value that has expired.
	RefuseIfExpired bool
	// KeepDeadline makes an operation keep the deadline of an existing value. The deadline in Value
	// then applies only if the key has no value. With Value.OwnTTL, it has another meaning; see IsOverdue.
	KeepDeadline bool
	// MustNotGrow refuses a write with IsSigned if it makes the value larger, because the disks have reached their reserve.
	MustNotGrow bool
	// HasDeadline means that Value already has its deadline, or has none whatever the keyspace's ttl.
	HasDeadline bool `wire:"-"`
	// ReplacesSiblings is set for a write that prepares the switch to lww. It ignores a pause, and its value is not checked.
	ReplacesSiblings bool `wire:"-"`
	// KeptFlags record the attributes that Keep has taken from the replaced value.
	KeptFlags causal.WriteFlags `wire:"-"`
}

// Keep selects the attributes that a put takes from the value that it replaces.
type Keep struct {
	// ExpiresMs is the deadline that the client has read, or 0. It applies if the value cannot be found.
	ExpiresMs uint64
	// TTL keeps the deadline, unless that came from the keyspace's ttl.
	TTL bool
	// Metadata keeps the metadata. That of the request applies if the value cannot be found.
	Metadata bool
	// IsSent means that the request has the attributes that its client has read, so that a missing one did not exist.
	IsSent bool
}

// Correction makes a write that of a revert or a redo.
type Correction struct {
	// Revert is false for a redo. ToMs is the time of the value that a revert restores.
	Revert bool
	ToMs   uint64
}

// IsDelete reports whether the write is a DELETE. A change document with a deleted value is none.
func (w *Write) IsDelete() bool { return w.Value.Deleted && !w.Operation }

// HoldsValue reports whether Value is a value of the key, and not the input of an update function.
func (w *Write) HoldsValue() bool { return !w.Operation || w.Base != nil }

// HasCondition reports whether the write has a condition. A correction always has one.
func (w *Write) HasCondition() bool {
	return w.RequiresETag() || w.IfNoneMatch || w.IfUnchanged || w.Correction != nil
}

// HasStateCondition reports whether the write has a condition that holds for one state of the key only.
func (w *Write) HasStateCondition() bool {
	return (w.RequiresETag() && w.IfMatch != "*") || w.IfNoneMatch || w.Correction != nil
}

// RequiresETag reports whether the write has If-Match.
func (w *Write) RequiresETag() bool { return w.IfMatch != "" || len(w.IfMatchAny) > 0 }

// AllowsETag reports whether If-Match names an ETag.
func (w *Write) AllowsETag(tag string) bool {
	return w.IfMatch == tag || slices.Contains(w.IfMatchAny, tag)
}

// IsOverdue reports whether an operation has a TTL of its own, which has passed since its first attempt. It gives that
// TTL to a value that it finds. A value that it creates expires at once, because its first attempt may have expired on
// nodes that it cannot reach.
func (w *Write) IsOverdue() bool { return w.KeepDeadline && w.Value.OwnTTL }

// IsFromDevice reports whether the write has the idempotency key of an offline device.
func (w *Write) IsFromDevice() bool {
	return strings.HasPrefix(w.IdempotencyKey, schema.DeviceKeyPrefix)
}
