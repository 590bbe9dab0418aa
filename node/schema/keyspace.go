package schema

import "time"

// KeyspaceInfo is a keyspace as the API shows it.
type KeyspaceInfo struct {
	Name          string `json:"name"`
	N             int    `json:"n"`
	R             int    `json:"r"`
	W             int    `json:"w"`
	Conflict      string `json:"conflict"`
	Durability    string `json:"durability"`
	MaxValueBytes int    `json:"max_value_bytes"`
	Ancestors     bool   `json:"ancestors"`
	StaleWrites   string `json:"stale_writes"`
	TTL           TTL    `json:"ttl,omitempty"`
	Generation    uint64 `json:"generation"`
	Resolver      string `json:"resolver_sha256,omitempty"`
	// LocalR and LocalW make a local quorum the default. R or W is then a majority, its fallback.
	LocalR bool `json:"local_r,omitempty"`
	LocalW bool `json:"local_w,omitempty"`
	// Warning describes a risk of the options. Only the response to a change has it.
	Warning string `json:"warning,omitempty"`
	// Moving says that N has changed, and that copies are on their way to their new owners.
	Moving bool `json:"moving,omitempty"`
	// InRestore reports an unfinished restore from a backup. The keyspace answers 503 meanwhile.
	InRestore bool `json:"in_restore,omitempty"`
	// LastBackup is the start of the keyspace's last complete backup.
	LastBackup time.Time `json:"last_backup,omitzero"`
}

// KeyspaceChange creates or updates a keyspace; nil fields keep what is there, or take the default.
type KeyspaceChange struct {
	N             *int    `json:"n"`
	R             *int    `json:"r"`
	W             *int    `json:"w"`
	Conflict      *string `json:"conflict"`
	Durability    *string `json:"durability"`
	MaxValueBytes *int    `json:"max_value_bytes"`
	Ancestors     *bool   `json:"ancestors"`
	// LocalR and LocalW make a local quorum the default, and override R and W. Setting R or W without
	// them ends that.
	LocalR bool `json:"local_r,omitempty"`
	LocalW bool `json:"local_w,omitempty"`
	// StaleWrites is "refuse" or "keep". It is omitted if nil, because older nodes reject the field.
	StaleWrites *string `json:"stale_writes,omitempty"`
	// TTL is the default lifetime of values that are written from now on. Zero removes it.
	TTL *TTL `json:"ttl,omitempty"`
}

// KeyspaceCounts are those of a keyspace, or of a part of it.
type KeyspaceCounts struct {
	// Keys are those with a value.
	Keys uint64 `json:"keys"`
	// Bytes is about what their values take, siblings included, in one copy.
	Bytes uint64 `json:"bytes"`
	// Conflicts are the keys with several versions.
	Conflicts uint64 `json:"conflicts"`
}

// Add takes in the counts of another part.
func (c *KeyspaceCounts) Add(o KeyspaceCounts) {
	c.Keys += o.Keys
	c.Bytes += o.Bytes
	c.Conflicts += o.Conflicts
}

// Most takes the greater of each figure.
func (c *KeyspaceCounts) Most(o KeyspaceCounts) {
	c.Keys, c.Bytes, c.Conflicts = max(c.Keys, o.Keys), max(c.Bytes, o.Bytes), max(c.Conflicts, o.Conflicts)
}
