package fork

import (
	"encoding/binary"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/schema"
)

// Reasons why a merge is not exact, as clients see them.
const (
	// InexactNoContext: a write without a context was merged with an existing value.
	InexactNoContext = schema.MarkNoContext
	// InexactDelete: a value won over a concurrent delete that the resolver cannot merge, the value that a put has changed
	// was gone by its time, or a detached delete overlaps with another reset.
	InexactDelete = schema.MarkConcurrentDelete
	// InexactResolved: a client's value has replaced siblings that have no exact merge.
	InexactResolved = schema.MarkResolved
	// InexactLegacy: a version from before format 3 was merged without its ancestor.
	InexactLegacy = schema.MarkLegacy
	// InexactExpired: the value includes a write that may have expired.
	InexactExpired = schema.MarkExpired
	// InexactReused: two writes have the same context, so a change that both contain counts twice. If they also
	// have the same idempotency key, only one of them counts; see otherbody.go.
	InexactReused = schema.MarkReusedContext
	// InexactInvalid: a merge or an operation has given a value that Resolver.Refuses.
	InexactInvalid = schema.MarkInvalidValue
	// InexactUnordered: versions are gone or unreadable, so changes that do not commute may have taken effect in another
	// order than that of their times.
	InexactUnordered = schema.MarkUnordered
	// InexactRefused: the resolver has refused an operation when a merge ran it again, so it counts as what it has changed.
	InexactRefused = schema.MarkRefusedOperation
	// InexactUnverified: the resolver has not passed the law check.
	InexactUnverified = schema.MarkUnverified
)

// StoredMark returns the reason in the first mark among siblings that need no merge, or "".
func StoredMark(siblings []causal.Version) string {
	for i := range siblings {
		if m := siblings[i].Change().Mark; m != nil {
			return m.Reason
		}
	}
	return ""
}

// IsLasting reports whether a mark is stored with the merged value. InexactUnverified is not, because it ends
// with the resolver's next law check.
func IsLasting(inexact string) bool { return inexact != "" && inexact != InexactUnverified }

// AddMark records a reason why the merge is not exact, unless it already has one that lasts.
func (r *Merger) AddMark(reason string) {
	if !IsLasting(r.Inexact) {
		r.Inexact = reason
	}
}

// MarkSeenBy returns the mark of the value that the client of w has read. A key has only its latest mark, so any may hide
// a lost delete. It leaves out InexactInvalid, which must end when the value is valid.
func (r *Merger) MarkSeenBy(w Version) string {
	defer func(inexact string) { r.Inexact = inexact }(r.Inexact)
	before := w.Seen.Minus(w.Label)
	heads, err := r.headDots(before)
	r.Inexact = ""
	if err == nil && heads.Exceeds(1) {
		_, err = r.ValueOfHeads(heads, before)
	}
	read, readErr := r.Versions(heads)
	switch mark := StoredMark(VersionsOf(read)); {
	case err != nil || readErr != nil:
		return InexactDelete
	case IsLasting(r.Inexact):
		return r.Inexact
	case mark != InexactInvalid:
		return mark
	}
	return ""
}

// reusesContext reports whether two different writes have the same context, and add up. Two replacements, or
// two deletes, do not.
func reusesContext(a, b causal.Summary) bool {
	if a.ID.ContextTag() != b.ID.ContextTag() || a.ID == b.ID {
		return false
	}
	_, isRevert := ParseRevertID(a.ID) // the ids of all reverts start alike
	overlap := IsReset(a) && IsReset(b) && a.Deleted == b.Deleted
	return !isRevert && !overlap
}

// IsUnreportedReuse is like reusesContext, but false if the response to either write had the mark. Readers get the
// mark only if the two writes have met later.
func IsUnreportedReuse(a, b causal.Summary) bool {
	return !(a.Flags | b.Flags).Has(causal.ReusesContext) && reusesContext(a, b)
}

// MayFollowLostDelete reports whether the client of a write with these flags may have read a value that has won over
// a delete. Whether a delete is lost depends on the order of the merges, so another value with the same history can
// differ from that one. A three-way merge would then keep the deleted value, or subtract it twice.
func (r *Merger) MayFollowLostDelete(flags causal.WriteFlags) bool {
	return flags.Has(causal.SawMark) && !r.Resolver.MergesDeletes
}

// HaveMet reports whether one side has all these writes. An earlier merge has then marked them, and a client may have ended
// that mark.
func HaveMet(sides []Version, writes causal.Dots) bool {
	return slices.ContainsFunc(sides, func(v Version) bool { return writes.SubsetOf(v.Seen) })
}

// VersionsOf returns the stored form of each side.
func VersionsOf(sides []Version) []causal.Version {
	out := make([]causal.Version, len(sides))
	for i, v := range sides {
		out[i] = *v.Version
	}
	return out
}

// revertPrefix starts the ids of reverts. All other write ids are hashes.
//
//	revertID := "\x00revert\x01"  u64 timeMs
const revertPrefix = "\x00revert\x01"

// RevertID returns the id of the write that reverts a key to a time.
func RevertID(toMs uint64) causal.WriteID {
	return causal.WriteID(binary.BigEndian.AppendUint64([]byte(revertPrefix), toMs))
}

// ParseRevertID is the inverse of RevertID. It reports false for the id of any other write.
func ParseRevertID(id causal.WriteID) (toMs uint64, ok bool) {
	if string(id[:len(revertPrefix)]) != revertPrefix {
		return 0, false
	}
	return binary.BigEndian.Uint64(id[len(revertPrefix):]), true
}
