package schema

import "time"

// MembershipPlan says what a change of the membership moves (POST /v1/cluster/join, leave, remove, replace, cancel).
type MembershipPlan struct {
	// Change is join, leave, remove, replace, cancel, or update for a member that gets another zone or weight; Node is the member that it is about.
	Change string `json:"change"`
	Node   string `json:"node"`
	// Replaces is the member whose place Node takes, ReplacesStatus its status then: removed if it cannot be reached, leaving
	// if it is to hand over what it holds.
	Replaces       string `json:"replaces,omitempty"`
	ReplacesStatus string `json:"replaces_status,omitempty"`
	// Status is the member's after the change was taken on, or would be.
	Status string `json:"status"`
	// Partitions counts the replicas of partitions that go to a new holder, Keys and Bytes are about what is in them.
	Partitions int    `json:"partitions"`
	Keys       uint64 `json:"keys"`
	Bytes      uint64 `json:"bytes"`
	// Moves are the same by giver and taker.
	Moves []MembershipMove `json:"moves"`
	// Copies has an entry for each keyspace that loses replicas because a member is removed at once.
	Copies []CopiesLeft `json:"copies,omitempty"`
	// SetsAside means that Node was refused because of its database, which it now moves aside.
	SetsAside bool `json:"sets_aside,omitempty"`
	// Cancelled maps each member whose change is cancelled to its new status.
	Cancelled map[string]string `json:"cancelled,omitempty"`
	// Preview says that nothing was changed.
	Preview bool `json:"preview,omitempty"`
}

// CopiesLeft counts the complete, reachable copies of a keyspace that a removal leaves.
type CopiesLeft struct {
	Keyspace string `json:"keyspace"`
	N        int    `json:"n"`
	W        int    `json:"w"`
	// Left is the minimum over the partitions of the removed member.
	Left int `json:"left"`
	// LostPartitions is the number of partitions that have no copy left.
	LostPartitions int `json:"lost_partitions,omitempty"`
	// WritesAtRisk means that at least W copies are missing, so the rest may lack acknowledged writes.
	WritesAtRisk bool `json:"writes_at_risk,omitempty"`
}

// MembershipMove sums up the partitions that one member takes over from another.
type MembershipMove struct {
	From       string `json:"from"`
	To         string `json:"to"`
	Partitions int    `json:"partitions"`
	Keys       uint64 `json:"keys"`
	Bytes      uint64 `json:"bytes"`
}

// Transfers is the answer of GET /v1/cluster/transfers.
type Transfers struct {
	// Moving says that copies are on their way; Waiting are members that join or leave, and keyspaces whose N changes.
	Moving    bool         `json:"moving"`
	Transfers []Transfer   `json:"transfers"`
	Waiting   []WaitReason `json:"waiting"`
}

// Transfer is what one member takes over from another. Keys and bytes are estimates: writes go on.
type Transfer struct {
	From       string `json:"from"`
	To         string `json:"to"`
	State      string `json:"state"` // waiting, running or done
	Partitions int    `json:"partitions"`
	Keys       uint64 `json:"keys"`
	KeysTotal  uint64 `json:"keys_total"`
	Bytes      uint64 `json:"bytes"`
	BytesTotal uint64 `json:"bytes_total"`
	// Rate is in bytes per second since the move began; ETA is in seconds, absent if it cannot be told.
	Rate uint64   `json:"rate"`
	ETA  *float64 `json:"eta_seconds,omitempty"`
}

// WaitReason says what a member waits for, or a keyspace.
type WaitReason struct {
	Node string `json:"node"`
	// Keyspace is there, and Node empty, if this is about a change of N. Status is moving then.
	Keyspace string `json:"keyspace,omitempty"`
	Status   string `json:"status"`
	For      string `json:"for"`
	// Now is what all changes wait for at the moment, such as a member that is away.
	Now string `json:"now,omitempty"`
	// Since is when the change was decided, nil if that is not known.
	Since *time.Time `json:"since,omitempty"`
	// Blocked says that nothing goes on until somebody does what Now says.
	Blocked bool `json:"blocked"`
}

// MemberInfo is one member as the API shows it.
type MemberInfo struct {
	ID         string `json:"id"`
	Zone       string `json:"zone"`
	Weight     int    `json:"weight"`
	HTTP       string `json:"http"`
	Peer       string `json:"peer"`
	Gossip     string `json:"gossip"`
	Status     string `json:"status"`
	Reachable  bool   `json:"reachable"`
	Partitions int    `json:"partitions"`
	Replicas   int    `json:"replicas"`
	// Hints are what the answering node keeps for this member.
	Hints HintInfo `json:"hints"`
}

// HintInfo totals hints.
type HintInfo struct {
	Count         int64   `json:"count"`
	Bytes         int64   `json:"bytes"`
	OldestSeconds float64 `json:"oldest_seconds"`
}

// ClusterInfo is the answer of GET /v1/cluster.
type ClusterInfo struct {
	Name       string       `json:"name"`
	Partitions int          `json:"partitions"`
	Node       string       `json:"node"`
	Version    uint64       `json:"version"`
	Digest     string       `json:"digest"`
	Members    []MemberInfo `json:"members"`
	// ID is the value for the setting cluster_id. Releases before 0.3 have none.
	ID string `json:"id,omitempty"`
	// Moving says that partitions are on their way to new owners.
	Moving bool `json:"moving"`
	// Format is absent in the answers of releases before 0.3.
	Format FormatInfo `json:"format,omitzero"`
	// Warnings are what an administrator should change, for people.
	Warnings []string `json:"warnings,omitempty"`
}

// FormatInfo describes the storage format of a cluster.
type FormatInfo struct {
	// Active is the format in use.
	Active int `json:"active"`
	// Available is the highest format that all members accept. Its first use activates it.
	Available int `json:"available"`
	// Reason names the member that keeps the latest format from being available.
	Reason string `json:"reason,omitempty"`
}

// RingInfo lists the primaries of every partition for the greatest N of all keyspaces.
type RingInfo struct {
	Partitions int        `json:"partitions"`
	N          int        `json:"n"`
	Primaries  [][]string `json:"primaries"`
}

// Location says where one key lives.
type Location struct {
	Hash           string   `json:"hash"`
	Partition      uint32   `json:"partition"`
	PreferenceList []string `json:"preference_list"`
	N              int      `json:"n"`
}

// PartitionCopy is what one primary holds of a keyspace in a partition.
type PartitionCopy struct {
	Partition uint32 `json:"partition"`
	Keyspace  string `json:"keyspace"`
	Count     uint64 `json:"count"`
	// Sum is the digest of all keys and objects, in hex; sound is false while it is made anew.
	Sum   string `json:"sum"`
	Sound bool   `json:"sound"`
}
