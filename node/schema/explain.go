package schema

import "time"

// Explanation is the response to GET /v1/explain. It shows a key's stored state on every primary
// and on every fallback node with a hint.
type Explanation struct {
	Keyspace string `json:"keyspace"` // its name
	// Key is set if the key is valid UTF-8, and KeyBase64 otherwise.
	Key            string           `json:"key,omitempty"`
	KeyBase64      []byte           `json:"key_base64,omitempty"`
	Hash           string           `json:"hash"`            // the hash of the key
	Partition      uint32           `json:"partition"`       // the number of its partition
	PreferenceList []string         `json:"preference_list"` // node IDs, beginning with the primaries
	Replicas       []ExplainReplica `json:"replicas"`        // the copies on the primaries, and the hints
	// Actors maps the actors in the contexts to their nodes, where known.
	Actors map[string]string `json:"actors"`
	Result ExplainResult     `json:"result"`
	// Changes is nil in keyspaces without ancestors, and if ChangesHidden is set.
	Changes *ExplainChanges `json:"changes,omitempty"`
	// ChangesHidden is true if the caller's role may not see superseded values.
	ChangesHidden bool `json:"changes_hidden,omitempty"`
}

// ExplainReplica is the state of a key on one node.
type ExplainReplica struct {
	Node      string            `json:"node"`               // its ID
	Role      string            `json:"role"`               // primary or fallback
	Reachable bool              `json:"reachable"`          // whether it has answered within half of the timeout
	HintFor   string            `json:"hint_for,omitempty"` // the node for which this copy is a hint
	Error     string            `json:"error,omitempty"`    // why it has supplied no copy
	Context   map[string]uint64 `json:"context"`            // the counter that it has seen of each actor
	Versions  []ExplainVersion  `json:"versions"`           // its siblings
	// Past are superseded versions that are kept as ancestors, the latest first.
	Past []ExplainVersion `json:"past,omitempty"`
}

// ExplainVersion is one version on a replica.
type ExplainVersion struct {
	Dots []string `json:"dots"` // the writes that the version stands for
	Live []string `json:"live"` // those of them that no write has superseded
	// Replaced are the dots that the writer had seen, as ACTOR:COUNTER or ACTOR:FIRST-LAST; nil if that is not known.
	Replaced    []string  `json:"replaced,omitzero"`
	Time        time.Time `json:"time"`               // when it was written
	Deleted     bool      `json:"deleted"`            // whether it is a tombstone
	Size        int       `json:"size"`               // of the value, in bytes
	SHA256      string    `json:"sha256"`             // of the value, in hex
	ContentType string    `json:"content_type"`       // of the value
	Resolver    string    `json:"resolver,omitempty"` // the SHA-256 of the resolver that has merged it
	// Kind is write, checkpoint, no-context, resolution or bundle. It is empty for a version without
	// history.
	Kind string `json:"kind,omitempty"`
	// Deferred marks a write that was stored while its history was unreachable, or a bundle of them.
	Deferred bool `json:"deferred,omitempty"`
	// Expires is the deadline, if there is one.
	Expires time.Time `json:"expires,omitzero"`
	// Expired is true if the deadline has passed. Deleted becomes true later, when the replica
	// discards the value.
	Expired bool `json:"expired,omitempty"`
}

// ExplainResult is the result that a read of all reachable replicas would have.
type ExplainResult struct {
	// Status is the HTTP status of a GET.
	Status   int           `json:"status"`
	Siblings int           `json:"siblings"` // their number before merging
	Merge    *ExplainMerge `json:"merge,omitempty"`
	// Deferred are the dots of the siblings that are left out, because their history is unreachable.
	Deferred *[]string `json:"deferred,omitempty"` // a pointer, so that the struct stays comparable
	// Replay is set while the siblings are being merged in the background. It is the number of
	// versions by which they still differ.
	Replay uint64 `json:"replay,omitempty"`
}

// ExplainMerge describes the merge of the siblings.
type ExplainMerge struct {
	Resolver string  `json:"resolver"` // its SHA-256
	Outcome  string  `json:"outcome"`  // merged, or the code of the failure
	Fuel     uint64  `json:"fuel"`     // about the number of instructions
	Micros   float64 `json:"micros"`   // the duration in microseconds
	// WithoutAncestor is the reason for a missing ancestor, if any: untraced, forgotten, away or
	// costly.
	WithoutAncestor string `json:"without_ancestor,omitempty"`
	// Inexact is the reason why the merge is not exact, as in X-Dynamo-Inexact.
	Inexact string `json:"inexact,omitempty"`
	// Detail explains why the merge failed or is inexact.
	Detail string `json:"detail,omitempty"`
	// Output is what the resolver has printed in a merge without history. Otherwise, each ExplainStep has its own.
	Output string `json:"output,omitempty"`
}

// ExplainChanges describes the changes that led to a key's value.
type ExplainChanges struct {
	// Steps are the last resolver calls of the merge, in order. StepsOmitted counts the earlier ones.
	Steps        []ExplainStep `json:"steps,omitempty"`
	StepsOmitted int           `json:"steps_omitted,omitempty"`
	// Writes are the latest writes that are stored with the key, newest first.
	Writes []ExplainWrite `json:"writes,omitempty"`
}

// ExplainStep is one merge of two values.
type ExplainStep struct {
	// Base is nil for a merge without an ancestor.
	Base  *ExplainValue  `json:"base,omitempty"`
	Sides []ExplainValue `json:"sides"` // the merged values
	// Result is nil if the merge failed.
	Result *ExplainValue `json:"result,omitempty"`
	// Output is the first 4 KiB that the resolver has printed.
	Output string `json:"output,omitempty"`
}

// ExplainWrite is one client's change.
type ExplainWrite struct {
	Kind string    `json:"kind"` // as in [ExplainVersion]
	Time time.Time `json:"time"` // when it was written
	// Base is the value that the client changed, or nil if it is unknown.
	Base  *ExplainValue `json:"base,omitempty"`
	Value ExplainValue  `json:"value"`
}

// ExplainValue describes a value for display.
type ExplainValue struct {
	// Dots name the versions that the value was made of, if they are known.
	Dots []string `json:"dots,omitempty"`
	// Deleted marks a tombstone or, for a base, that there was no value.
	Deleted bool `json:"deleted,omitempty"`
	Size    int  `json:"size"` // in bytes
	// Preview is the start of the value as JSON, quoted text or hex.
	Preview string `json:"preview,omitempty"`
	// Diff has the first differences from the base. DiffOmitted counts the others.
	Diff        []ExplainDifference `json:"diff,omitempty"`
	DiffOmitted int                 `json:"diff_omitted,omitempty"`
}

// ExplainDifference is one changed part of a value, as text for display.
type ExplainDifference struct {
	// Path is a JSON field, a line or an offset. It is empty for the whole value.
	Path string `json:"path,omitempty"`
	// Before is empty for an addition, and After for a removal.
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`
}
