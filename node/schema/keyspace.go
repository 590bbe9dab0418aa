package schema

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"
)

// KeyspaceInfo is a keyspace as the API shows it.
type KeyspaceInfo struct {
	Name          string `json:"name"` // its name
	N             int    `json:"n"`
	R             int    `json:"r"`
	W             int    `json:"w"`
	Conflict      string `json:"conflict"`
	Durability    string `json:"durability"`
	MaxValueBytes int    `json:"max_value_bytes"`
	Ancestors     bool   `json:"ancestors"`
	StaleWrites   string `json:"stale_writes"`
	Strict        bool   `json:"strict"`
	MaxBytes      int64  `json:"max_bytes,omitempty"`
	TTL           TTL    `json:"ttl,omitempty"`
	Generation    uint64 `json:"generation"`                // tells keyspaces apart that have had the same name
	Resolver      string `json:"resolver_sha256,omitempty"` // the SHA-256 of the active resolver
	// ResolverKind and ResolverName describe the active resolver; see [ResolverVersion].
	ResolverKind ResolverKind `json:"resolver_kind,omitempty"`
	ResolverName string       `json:"resolver_name,omitempty"`
	// LocalR and LocalW make a quorum in the client's zone the default. R or W is then a majority of
	// N, which applies when no local quorum is possible.
	LocalR bool `json:"local_r,omitempty"`
	LocalW bool `json:"local_w,omitempty"`
	// WriteCopies is the fewest nodes that acknowledge a write with the default W. It can be less than W with a local quorum.
	WriteCopies int `json:"write_copies,omitempty"`
	// Warning describes a risk of the options. Only the response to a change has it.
	Warning string `json:"warning,omitempty"`
	// Moving is true if data is being transferred after a change of N.
	Moving bool `json:"moving,omitempty"`
	// InRestore reports an unfinished restore from a backup. The keyspace answers 503 meanwhile.
	InRestore bool `json:"in_restore,omitempty"`
	// LastBackup is the start of the keyspace's last complete backup.
	LastBackup time.Time `json:"last_backup,omitzero"`
}

// KeyspaceChange creates or updates a keyspace. A nil field keeps its current value or its default.
type KeyspaceChange struct {
	N             *int    `json:"n"`
	R             *int    `json:"r"`
	W             *int    `json:"w"`
	Conflict      *string `json:"conflict"`
	Durability    *string `json:"durability"`
	MaxValueBytes *int    `json:"max_value_bytes"`
	Ancestors     *bool   `json:"ancestors"`
	// LocalR and LocalW make a local quorum the default, and override R and W. A change that sets R
	// without LocalR, or W without LocalW, turns that default off.
	LocalR bool `json:"local_r,omitempty"`
	LocalW bool `json:"local_w,omitempty"`
	// StaleWrites is "refuse" or "keep".
	StaleWrites *string `json:"stale_writes,omitempty"`
	// TTL is the default lifetime of values that are written from now on. Zero removes it.
	TTL    *TTL  `json:"ttl,omitempty"`
	Strict *bool `json:"strict,omitempty"`
	// MaxBytes limits the keyspace's data on each node. Zero removes the limit.
	MaxBytes *int64 `json:"max_bytes,omitempty"`
	// Siblings is the query parameter of that name.
	Siblings SiblingRemedy `json:"-"`
}

// SiblingRemedy says what a switch to lww does with siblings. The zero value is like KeepSiblings.
type SiblingRemedy string

// Values of [SiblingRemedy].
const (
	// KeepSiblings refuses the switch.
	KeepSiblings SiblingRemedy = "keep"
	// MergeSiblings stores the merged values. Unmerged siblings still refuse the switch.
	MergeSiblings SiblingRemedy = "merge"
	// DropSiblings also replaces unmerged siblings by the newest.
	DropSiblings SiblingRemedy = "drop"
)

// ConflictCounts has the numbers of keys that keep a keyspace from switching to lww.
type ConflictCounts struct {
	// Keys counts the keys that still have siblings.
	Keys int `json:"keys"`
	// Unmerged counts those of them whose readers get status 300.
	Unmerged int `json:"unmerged"`
	// Stored counts the keys whose siblings the request has replaced by one value.
	Stored int `json:"stored"`
	// Incomplete means that the search has ended early, so there may be more.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Describe returns one of the counts as text, such as "at least 2 keys".
func (c ConflictCounts) Describe(keys int) string {
	text := strconv.Itoa(keys) + " keys"
	if keys == 1 {
		text = "1 key"
	}
	if c.Incomplete {
		return "at least " + text
	}
	return text
}

// Options returns the fields of k as text, by their names in JSON.
func (k KeyspaceInfo) Options() map[string]string { return optionTexts(k, k.LocalR, k.LocalW) }

// Options returns the options that c sets as text, by their names in JSON.
func (c KeyspaceChange) Options() map[string]string { return optionTexts(c, c.LocalR, c.LocalW) }

func optionTexts(document any, localR, localW bool) map[string]string {
	var fields map[string]json.RawMessage
	b, _ := json.Marshal(document) // both types consist of numbers, strings and a valid time
	_ = json.Unmarshal(b, &fields)
	texts := make(map[string]string, len(fields))
	for name, raw := range fields {
		text := string(raw)
		if strings.HasPrefix(text, `"`) {
			_ = json.Unmarshal(raw, &text)
		} else if text == "null" {
			continue
		}
		texts[name] = text
	}
	for name, local := range map[string]bool{"r": localR, "w": localW} {
		delete(texts, "local_"+name)
		if local {
			texts[name] = "local"
		}
	}
	return texts
}

// KeyspaceCounts holds the statistics of a keyspace or a part of it. They can lag after a restart or a repair, and
// leave out members that take more than a second to respond.
type KeyspaceCounts struct {
	// Keys counts the keys that have a value.
	Keys uint64 `json:"keys"`
	// Bytes estimates the size of their values in one replica, including siblings.
	Bytes uint64 `json:"bytes"`
	// Conflicts counts the keys with siblings.
	Conflicts uint64 `json:"conflicts"`
}

// Add adds o to c.
func (c *KeyspaceCounts) Add(o KeyspaceCounts) {
	c.Keys += o.Keys
	c.Bytes += o.Bytes
	c.Conflicts += o.Conflicts
}

// TakeMax sets each field of c to the maximum of c and o.
func (c *KeyspaceCounts) TakeMax(o KeyspaceCounts) {
	c.Keys, c.Bytes, c.Conflicts = max(c.Keys, o.Keys), max(c.Bytes, o.Bytes), max(c.Conflicts, o.Conflicts)
}
