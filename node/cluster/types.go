package cluster

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"dynamo/node/config"
	"dynamo/node/ring"
)

// Errors that callers branch on; all are wrapped with context.
var (
	// ErrUnknown says that a keyspace, its generation or a resolver version does not exist.
	ErrUnknown = errors.New("unknown")
	// ErrImmutable refuses to change what is fixed when a keyspace is created.
	ErrImmutable = errors.New("cannot be changed")
	// ErrInvalid refuses a record that can never be right.
	ErrInvalid = errors.New("invalid")
	// ErrForeign says that metadata is of another cluster or of another number of partitions.
	ErrForeign = errors.New("of another cluster")
	// ErrFormat says that bytes are no metadata, or damaged.
	ErrFormat = errors.New("not cluster metadata")
	// ErrTooLarge says that the metadata would outgrow its bounds.
	ErrTooLarge = errors.New("cluster metadata too large")
	// ErrNotMember refuses a node that is no member.
	ErrNotMember = errors.New("not a member of the cluster")
	// ErrConflict refuses a change of the membership that does not fit what there is.
	ErrConflict = errors.New("conflict")
	// ErrStaleIdentity refuses a node whose disk was seen at a later boot, or in another process at the same boot: its
	// directory is an old copy or a clone, and versions that it minted could name other writes already.
	ErrStaleIdentity = errors.New("stale identity")
	// ErrApart refuses a change on a node that has not heard from its cluster yet, or is no member of it.
	ErrApart = errors.New("this node does not take part in the cluster yet, or not any more")
	// ErrUnreachable refuses a change that every member must confirm.
	ErrUnreachable = errors.New("a member is unreachable")
	errNotAdmitted = errors.New("the metadata is from a node that is not admitted")
	// ErrClosed says that the State was closed.
	ErrClosed = errors.New("cluster state closed")
)

// Status is where a member is in its life.
type Status string

// The statuses of a member.
const (
	Joining Status = "joining" // takes over its partitions
	Up      Status = "up"
	Leaving Status = "leaving" // gives its partitions away
	Removed Status = "removed" // no member any more; the record stays
)

// Member is a node as the cluster knows it.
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
	// Joined is 1 for a member since the birth of the cluster, and 0 for a later one: rings have a history of their own.
	Joined uint64 `json:"joined"`
	// Life counts how often the id was given to a new node after its last one had been removed. What a disk of an earlier
	// life holds is out of date for good.
	Life uint64 `json:"life,omitempty"`
	// Replaces is the node whose partitions this one takes over as it joins, "" for none.
	Replaces string `json:"replaces,omitempty"`
	// Decided is when an administrator gave the member its last status, in milliseconds since 1970; 0 if that is not known.
	Decided uint64 `json:"decided_ms,omitempty"`
	// Cancelled means that the member's last change was cancelled. It makes Cancel idempotent.
	// Releases before 0.3 ignore it.
	Cancelled bool `json:"cancelled,omitempty"`

	// recorded are the zone and weight of the member's own record, if a place record has others since; see placeBody.
	recorded ring.Member
}

// Keyspace is a named set of keys that are stored and merged alike.
type Keyspace struct {
	Name string `json:"name"`
	// Generation counts the creations of a keyspace of this name, from 1.
	Generation uint64 `json:"generation"`
	// N, R and W are as an administrator wants them: see Numbers.
	N             int               `json:"n"`
	R             int               `json:"r"`
	W             int               `json:"w"`
	Conflict      config.Policy     `json:"conflict"`
	Durability    config.Durability `json:"durability"`
	MaxValueBytes int               `json:"max_value_bytes"`
	Ancestors     bool              `json:"ancestors,omitempty"`
	// Remembers follows Ancestors once every member can read objects that remember what they were made of. Releases that cannot
	// do not know this field either.
	Remembers bool `json:"remembers,omitempty"`
	// AutoAncestors means that the option was never set, so the first resolver may switch it on.
	AutoAncestors bool `json:"auto_ancestors,omitempty"`
	// LocalR and LocalW make a local quorum the default. R or W is then a majority, its fallback.
	LocalR bool `json:"local_r,omitempty"`
	LocalW bool `json:"local_w,omitempty"`
	// KeepStaleWrites stores a write that cannot be merged exactly as a sibling instead of refusing it.
	KeepStaleWrites bool `json:"keep_stale_writes,omitempty"`
	// TTL is the lifetime of values that are written without one, or 0.
	TTL time.Duration `json:"ttl,omitempty"`
	// Dropped says that this generation is in the trash or purged.
	Dropped bool `json:"dropped,omitempty"`
	// InRestore reports that an unfinished restore closes the keyspace to clients. See backup.go.
	InRestore bool `json:"-"`
	// Numbers are all N in force while N changes, each with its R and W; nil otherwise. The owners by the first one have all
	// data; see resize.go.
	Numbers []Copies `json:"numbers,omitempty"`
	// Resized names the last change of N, "" for none.
	Resized string `json:"resized,omitempty"`

	id uint64 // in a View; 0 = not worked out yet
}

// Copies is how many nodes hold a key (N), and how many of them must answer a read (R) and a write (W).
type Copies struct {
	N int `json:"n"`
	R int `json:"r"`
	W int `json:"w"`
}

// ID names the generation on disk and between nodes.
func (k Keyspace) ID() uint64 {
	if k.id != 0 {
		return k.id
	}
	return KeyspaceID(k.Name, k.Generation)
}

// KeyspaceID names one generation of a keyspace on disk and between nodes, so that a keyspace which was dropped and
// created again never sees the old data. It is the first 8 bytes of SHA-256("keyspace" 0 name 0 generation), big-endian.
func KeyspaceID(name string, generation uint64) uint64 {
	b := make([]byte, 0, 64+len(name))
	b = append(b, "keyspace\x00"...)
	b = append(b, name...)
	b = append(b, 0)
	b = binary.BigEndian.AppendUint64(b, generation)
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:8])
}

// Binding is one entry in the history of a keyspace's resolver. But for what law checks say of it, an entry never changes; a
// rollback is a new entry with the module of an old one.
type Binding struct {
	Keyspace   string
	Generation uint64
	// Version numbers the entries for people: 1, 2, 3 in the order of (Epoch, SHA256). Two nodes that bind without hearing
	// of each other take the same number, and one of the entries moves up when they meet.
	Version int
	// Epoch orders the values that resolvers made: of two merges of the same siblings the one of the greater epoch stays.
	Epoch  uint64
	SHA256 [32]byte
	// Builtin is the name of a ready-made resolver, "" for an uploaded one.
	Builtin string
	// Size of the module in bytes.
	Size int
	ABI  string
	// Time of the binding in milliseconds since 1970, by the clock of the node that took it.
	Time uint64
	// Lawful says that the module passed a law check, when it was bound or later, but for what only invented values speak against.
	Lawful bool
	// Outcome is what the last law check that said anything came to, "off" if there is to be none. "" is not known: members of
	// releases before it was kept write none.
	Outcome string
}

// Verdict is the outcome to show, "" if it is not known.
func (b Binding) Verdict() string {
	if b.Outcome == "" && b.Lawful {
		return "lawful"
	}
	return b.Outcome
}

// Identity is how a node introduces itself: its name, its disk and its process.
type Identity struct {
	// Node is the member's id.
	Node string
	// Disk is the uuid of the node's directory.
	Disk        [16]byte
	Incarnation uint32
	// Boot grows at every boot of the disk.
	Boot uint64
	// Nonce is random for each process, apart from the part that [AnnounceFormat] sets.
	Nonce [16]byte
}
