package schema

// ClusterUsage is the answer of GET /v1/cluster/usage: all members, in the order of GET /v1/cluster.
type ClusterUsage struct {
	Nodes []NodeUsage `json:"nodes"` // one for each member
}

// NodeUsage is the usage of one member, or the error from requesting it.
type NodeUsage struct {
	ID    string `json:"id"`              // the member's ID
	Error string `json:"error,omitempty"` // why there is no report
	// Keyspaces is sorted by name. It is empty after an error.
	Keyspaces []KeyspaceUsage `json:"keyspaces"`
}

// KeyspaceUsage is what one keyspace uses of one node. Other releases read it, so fields may be added but
// must keep their meaning. Counters begin at 0 when the node starts, and in a new generation of the keyspace.
type KeyspaceUsage struct {
	Name       string `json:"name"`       // the keyspace's name
	Generation uint64 `json:"generation"` // tells keyspaces apart that have had the same name

	// Reads, Writes and Batches count the requests that the node has received from clients. BatchLines
	// counts the lines of those batches that have run.
	Reads      uint64 `json:"reads"`
	Writes     uint64 `json:"writes"`
	Batches    uint64 `json:"batches"`
	BatchLines uint64 `json:"batch_lines"`
	// Overloaded and OverQuota count the requests that failed with overloaded and quota_exceeded, and
	// OtherErrors those with any other 5xx status.
	Overloaded  uint64 `json:"overloaded"`
	OverQuota   uint64 `json:"over_quota"`
	OtherErrors uint64 `json:"other_errors"`
	// RequestSeconds is the total duration of the requests, except for long polls.
	RequestSeconds float64 `json:"request_seconds"`
	// ReceivedBytes and SentBytes are the sizes of their bodies.
	ReceivedBytes uint64 `json:"received_bytes"`
	SentBytes     uint64 `json:"sent_bytes"`

	// MergeSeconds is the time that the keyspace's resolvers have run, for merges and operations.
	MergeSeconds float64 `json:"merge_seconds"`
	// MergeFailures counts the merges that have failed in reads, writes and collapses.
	MergeFailures uint64 `json:"merge_failures,omitempty"`

	// StoredBytes is the size of the keys that have a value, which MaxBytes limits unless it is 0. If
	// Estimated is set, it is the compressed size of the keyspace's tables instead.
	StoredBytes int64 `json:"stored_bytes"`
	Estimated   bool  `json:"estimated,omitempty"`
	MaxBytes    int64 `json:"max_bytes,omitempty"`
	// HistoryBytes is the size of the keyspace's version log.
	HistoryBytes int64 `json:"history_bytes"`
}
