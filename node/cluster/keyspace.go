package cluster

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"time"

	"dynamo/node/config"
	"dynamo/node/schema"
)

// Keyspace is a named set of keys with common replication and conflict settings.
type Keyspace struct {
	Name string `json:"name"`
	// Generation counts the creations of a keyspace of this name, from 1.
	Generation uint64 `json:"generation"`
	// N, R and W are the target settings. See Numbers for those that are active during a change.
	N             int               `json:"n"`
	R             int               `json:"r"`
	W             int               `json:"w"`
	Conflict      config.Policy     `json:"conflict"`
	Durability    config.Durability `json:"durability"`
	MaxValueBytes int               `json:"max_value_bytes"`
	Ancestors     bool              `json:"ancestors,omitempty"`
	// Remembers means that Ancestors is in effect. It is set once every member can read objects
	// with ancestors. Without Ancestors, it means that they are on trial; see TriesAncestors.
	Remembers bool `json:"remembers,omitempty"`
	// AutoAncestors means that the option was never set, so the resolver may switch it on.
	AutoAncestors bool `json:"auto_ancestors,omitempty"`
	// LocalR and LocalW make a quorum in the coordinator's zone the default for reads and writes. R
	// or W is then a majority of N, and applies when a local quorum cannot be used.
	LocalR bool `json:"local_r,omitempty"`
	LocalW bool `json:"local_w,omitempty"`
	// KeepStaleWrites stores a write that cannot be merged exactly as a sibling instead of refusing it.
	KeepStaleWrites bool `json:"keep_stale_writes,omitempty"`
	// TTL is the lifetime of values that are written without one, or 0.
	TTL time.Duration `json:"ttl,omitempty"`
	// Strict refuses blind overwrites and unreadable values; see config.Keyspace.
	Strict bool `json:"strict,omitempty"`
	// MaxBytes limits the size of the live keys on each node, or is 0.
	MaxBytes int64 `json:"max_bytes,omitempty"`
	// RequiresBase means that a resolver which needs a base leaves siblings without one unmerged. It is false only while
	// the keyspace has had such a resolver since before storage format 8: its readers have seen those siblings merged.
	RequiresBase bool `json:"requires_base,omitempty"`
	// Dropped means that this generation is in the trash or purged.
	Dropped bool `json:"dropped,omitempty"`
	// InRestore is true if an unfinished restore closes the keyspace to clients. See backup.go.
	InRestore bool `json:"-"`
	// Numbers lists the active replication settings while N is changing, and is nil otherwise. The
	// owners for the first entry have all data. See resize.go.
	Numbers []Copies `json:"numbers,omitempty"`
	// Resized identifies the last change of N, if any.
	Resized string `json:"resized,omitempty"`

	id uint64 // cached ID, or 0
	// stamps tell when each option was last changed; see options.go.
	stamps stamps
}

// Options returns the options of k.
func (k Keyspace) Options() config.Keyspace {
	return config.Keyspace{
		Name: k.Name, N: k.N, R: k.R, W: k.W, LocalR: k.LocalR, LocalW: k.LocalW, Conflict: k.Conflict, Durability: k.Durability,
		MaxValueBytes: k.MaxValueBytes, TTL: k.TTL, Ancestors: k.Ancestors, AutoAncestors: k.AutoAncestors, KeepStaleWrites: k.KeepStaleWrites,
		Strict: k.Strict, MaxBytes: k.MaxBytes,
	}
}

// SetOptions replaces the options of k.
func (k *Keyspace) SetOptions(o config.Keyspace) {
	k.N, k.R, k.W, k.LocalR, k.LocalW = o.N, o.R, o.W, o.LocalR, o.LocalW
	k.Conflict, k.Durability, k.MaxValueBytes, k.TTL = o.Conflict, o.Durability, o.MaxValueBytes, o.TTL
	k.Ancestors, k.AutoAncestors, k.KeepStaleWrites = o.Ancestors, o.AutoAncestors, o.KeepStaleWrites
	k.Strict, k.MaxBytes = o.Strict, o.MaxBytes
	*k = k.withPolicy(k.Conflict)
}

// TriesAncestors reports whether the keyspace has ancestors only until a law check shows whether its resolver uses them.
func (k Keyspace) TriesAncestors() bool { return k.Remembers && !k.Ancestors }

// mayTryAncestors reports whether the option is left to a resolver.
func (k Keyspace) mayTryAncestors() bool {
	return k.AutoAncestors && k.Conflict == config.PolicyResolver
}

// withPolicy returns k with a conflict policy, and without ancestors that its options no longer call for.
func (k Keyspace) withPolicy(p config.Policy) Keyspace {
	k.Conflict = p
	k.Remembers = k.Remembers && (k.Ancestors || k.mayTryAncestors())
	return k
}

// Describe returns k as the API shows it.
func (v *View) Describe(k Keyspace) schema.KeyspaceInfo {
	info := schema.KeyspaceInfo{
		Name: k.Name, N: k.N, R: k.R, W: k.W, LocalR: k.LocalR, LocalW: k.LocalW, Conflict: string(k.Conflict), Durability: string(k.Durability),
		MaxValueBytes: k.MaxValueBytes, TTL: schema.TTL(k.TTL), Ancestors: k.Ancestors, StaleWrites: k.Options().StaleWrites(),
		Strict: k.Strict, MaxBytes: k.MaxBytes, Generation: k.Generation, Moving: k.Resizing(), InRestore: k.InRestore, LastBackup: v.LastBackup(k),
		WriteCopies: v.WriteCopies(k),
	}
	if b, ok := v.Active(k.Name); ok && k.Conflict == config.PolicyResolver {
		info.Resolver = hex.EncodeToString(b.SHA256[:])
	}
	return info
}

// Copies holds the replication factor N and the read and write quorums R and W.
type Copies struct {
	N int `json:"n"`
	R int `json:"r"`
	W int `json:"w"`
}

// ID identifies this generation of the keyspace on disk and between nodes.
func (k Keyspace) ID() uint64 {
	if k.id != 0 {
		return k.id
	}
	return KeyspaceID(k.Name, k.Generation)
}

// KeyspaceID names one generation of a keyspace on disk and between nodes, so that a keyspace which
// was dropped and created again never sees the old data. It is the first 8 bytes of
// SHA-256("keyspace" 0 name 0 generation), big-endian.
func KeyspaceID(name string, generation uint64) uint64 {
	b := make([]byte, 0, 64+len(name))
	b = append(b, "keyspace\x00"...)
	b = append(b, name...)
	b = append(b, 0)
	b = binary.BigEndian.AppendUint64(b, generation)
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:8])
}
