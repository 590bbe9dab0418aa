package schema

import "time"

// Explanation is the response to GET /v1/explain. It shows a key's stored state on every primary
// and on every fallback node with a hint.
type Explanation struct {
	Keyspace string `json:"keyspace"`
	// Key is set if the key is valid UTF-8, and KeyBase64 otherwise.
	Key            string           `json:"key,omitempty"`
	KeyBase64      []byte           `json:"key_base64,omitempty"`
	Hash           string           `json:"hash"`
	Partition      uint32           `json:"partition"`
	PreferenceList []string         `json:"preference_list"`
	Replicas       []ExplainReplica `json:"replicas"`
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
	Node      string            `json:"node"`
	Role      string            `json:"role"`
	Reachable bool              `json:"reachable"`
	HintFor   string            `json:"hint_for,omitempty"`
	Error     string            `json:"error,omitempty"`
	Context   map[string]uint64 `json:"context"`
	Versions  []ExplainVersion  `json:"versions"`
	// Past are superseded versions that are kept as ancestors, the latest first.
	Past []ExplainVersion `json:"past,omitempty"`
}

// ExplainVersion is one version on a replica.
type ExplainVersion struct {
	Dots []string `json:"dots"`
	Live []string `json:"live"`
	// Replaced are the dots that the writer had seen, as ACTOR:COUNTER or ACTOR:FIRST-LAST; nil if that is not known.
	Replaced    []string  `json:"replaced,omitzero"`
	Time        time.Time `json:"time"`
	Deleted     bool      `json:"deleted"`
	Size        int       `json:"size"`
	SHA256      string    `json:"sha256"`
	ContentType string    `json:"content_type"`
	Resolver    string    `json:"resolver,omitempty"`
	// Kind is write, checkpoint, no-context, resolution or bundle. It is empty for a version without
	// history.
	Kind string `json:"kind,omitempty"`
	// Deferred marks a write that was stored while its history was unreachable, or a bundle of them.
	Deferred bool `json:"deferred,omitempty"`
	// Expires is the deadline, or zero for none.
	Expires time.Time `json:"expires,omitzero"`
	// Expired is true if the deadline has passed. Deleted becomes true later, when the replica
	// discards the value.
	Expired bool `json:"expired,omitempty"`
}

// ExplainResult is the result that a read of all reachable replicas would have.
type ExplainResult struct {
	// Status is the HTTP status of a GET.
	Status   int           `json:"status"`
	Siblings int           `json:"siblings"`
	Merge    *ExplainMerge `json:"merge,omitempty"`
	// Deferred are the dots of the siblings that are left out, because their history is unreachable.
	// It is a pointer so that the struct stays comparable.
	Deferred *[]string `json:"deferred,omitempty"`
	// Replay is set while the siblings are being merged in the background. It is the number of
	// versions by which they still differ.
	Replay uint64 `json:"replay,omitempty"`
}

// ExplainMerge describes the merge of the siblings.
type ExplainMerge struct {
	Resolver string  `json:"resolver"`
	Outcome  string  `json:"outcome"`
	Fuel     uint64  `json:"fuel"`
	Micros   float64 `json:"micros"`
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
	Sides []ExplainValue `json:"sides"`
	// Result is nil if the merge failed.
	Result *ExplainValue `json:"result,omitempty"`
	// Output is the first 4 KiB that the resolver has printed.
	Output string `json:"output,omitempty"`
}

// ExplainWrite is one client's change.
type ExplainWrite struct {
	Kind string    `json:"kind"`
	Time time.Time `json:"time"`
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
	Size    int  `json:"size"`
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
