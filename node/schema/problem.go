package schema

// Problem is an error response (RFC 9457).
type Problem struct {
	Type   string `json:"type"`   // always about:blank
	Status int    `json:"status"` // the HTTP status
	Title  string `json:"title"`  // the name of that status
	Detail string `json:"detail"` // the cause, as text
	// Code is an error code, such as quorum_unmet.
	Code        string `json:"code"`
	Retryable   *bool  `json:"retryable,omitempty"`    // whether the same request may succeed later
	MaybeStored *bool  `json:"maybe_stored,omitempty"` // whether a failed write may still take effect
	RequestID   string `json:"request_id"`             // identifies the request in the node's log
	// Hint is the next step, for errors whose Detail is fixed or comes from a resolver.
	Hint string `json:"hint,omitempty"`
	// Check is the law check that a resolver did not pass.
	Check *ResolverCheck `json:"check,omitempty"`
	// Conflicts counts the keys that have prevented a switch to lww.
	Conflicts *ConflictCounts `json:"conflicts,omitempty"`
}
