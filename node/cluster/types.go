package cluster

import (
	"errors"

	"dynamo/node/model/ring"
)

// Sentinel errors. Test for them with errors.Is.
var (
	// ErrUnknown means that a keyspace, its generation or a resolver version does not exist.
	ErrUnknown = errors.New("unknown")
	// ErrImmutable is returned for a change to an option that is fixed at keyspace creation.
	ErrImmutable = errors.New("cannot be changed")
	// ErrInvalid means that a record failed validation.
	ErrInvalid = errors.New("invalid")
	// ErrForeign means that metadata has a different cluster name or partition count.
	ErrForeign = errors.New("of another cluster")
	// ErrFormat means that encoded metadata is malformed or corrupt.
	ErrFormat = errors.New("not cluster metadata")
	// ErrTooLarge means that the metadata would exceed its size limits.
	ErrTooLarge = errors.New("cluster metadata too large")
	// ErrNotMember means that a node is not a member.
	ErrNotMember = errors.New("not a member of the cluster")
	// ErrConflict means that a change conflicts with the current state.
	ErrConflict = errors.New("conflict")
	// ErrStaleIdentity means that a node's disk was seen at a later boot, or in another process at the
	// same boot. The directory is a snapshot or clone, and could reuse the dots of earlier writes.
	ErrStaleIdentity = errors.New("stale identity")
	// ErrNotParticipating is returned for a change on a node that has not yet contacted its cluster or
	// is not a member.
	ErrNotParticipating = errors.New("this node is not an active member of the cluster")
	// ErrUnreachable means that a member that must confirm a change is unreachable.
	ErrUnreachable = errors.New("a member is unreachable")
	errNotAdmitted = errors.New("the metadata is from a node that is not admitted")
	// ErrClosed means that the State was closed.
	ErrClosed = errors.New("cluster state closed")
)

// Status is the lifecycle state of a member.
type Status string

// The statuses of a member.
const (
	Joining Status = "joining" // receiving its partitions
	Up      Status = "up"
	Leaving Status = "leaving" // transferring its partitions to other members
	Removed Status = "removed" // no longer a member; the record is kept
)

// Member describes a node in the cluster metadata.
type Member struct {
	ID   string `json:"id"`
	Zone string `json:"zone"`
	// Weight is the node's share of the partitions relative to the other members.
	Weight int `json:"weight"`
	// HTTP, Peer and Gossip are host:port.
	HTTP   string `json:"http"`
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`
	Status Status `json:"status"`
	// Joined is 1 for an initial member and 0 otherwise. Ring records keep their own join order.
	Joined uint64 `json:"joined"`
	// Life counts how often the ID was reused after a removal. A disk from an earlier life is
	// permanently stale.
	Life uint64 `json:"life,omitempty"`
	// Replaces is the member, if any, whose partitions this joining node takes over.
	Replaces string `json:"replaces,omitempty"`
	// Decided is when an administrator last set the status, in Unix milliseconds, or 0 if unknown.
	Decided uint64 `json:"decided_ms,omitempty"`
	// Cancelled means that the member's last change was cancelled. It makes Cancel idempotent.
	Cancelled bool `json:"cancelled,omitempty"`

	// original has the zone and weight of the member record if a placeBody overrides them.
	original ring.Member
}

// Binding is an entry in a keyspace's resolver history. It is immutable except for the law check
// result. A rollback adds a new entry with an earlier module.
type Binding struct {
	Keyspace   string
	Generation uint64
	// Version numbers the entries from 1 in (Epoch, SHA256) order, for display. Concurrent bindings
	// get the same number until their nodes exchange metadata, which renumbers one of them.
	Version int
	// Epoch orders merge results. Of two merges of the same siblings, the higher epoch wins.
	Epoch  uint64
	SHA256 [32]byte
	// Builtin is the name of a built-in resolver, or "" for an uploaded one.
	Builtin string
	// Size of the module in bytes.
	Size int
	ABI  string
	// Time is when the binding was created, in Unix milliseconds by the cluster's clock.
	Time uint64
	// Lawful means that the module passed a law check, at binding time or later. Violations found
	// only with generated values do not count. A merge3 resolver is lawful even while it is untested.
	Lawful bool
	// Outcome is the result of the last conclusive law check, "off" if checks are disabled, or ""
	// if unknown. Older releases do not write it. It may include a reason; see [Binding.Violation].
	Outcome string
	// Waived means that the upload accepted a module that had not passed the law check, with check=warn
	// or check=off. Such a version keeps merging if it turns out to be unlawful.
	Waived bool
	// LacksValidate means that the resolver is known to have no validate function, and NeedsNoBase that it is known to
	// unite values without a base. They let a node take puts before it has loaded the module. Older releases write neither.
	LacksValidate, NeedsNoBase bool
}

// Certified reports whether the version is lawful and needs no further law check.
func (b Binding) Certified() bool { return b.Lawful && b.Outcome != "untested" }

// Verdict returns the law check outcome for display, or "" if it is unknown.
func (b Binding) Verdict() string {
	if b.Outcome == "" && b.Lawful {
		return "lawful"
	}
	if b.Violation() != "" {
		return outcomeUnlawful
	}
	if b.HasKeyViolation() {
		return "inconclusive"
	}
	return b.Outcome
}

// Identity identifies a node, its disk and its process to peers.
type Identity struct {
	// Node is the member's id.
	Node string
	// Disk is the uuid of the node's directory.
	Disk        [16]byte
	Incarnation uint32
	// Boot grows at every boot of the disk.
	Boot uint64
	// Nonce is random for each process, apart from the part that [Announce] sets.
	Nonce [16]byte
}
