package schema

// Problem is an error response (RFC 9457).
type Problem struct {
	Type   string `json:"type"`
	Status int    `json:"status"`
	Title  string `json:"title"`
	Detail string `json:"detail"`
	// Code is an error code from package problem.
	Code        string `json:"code"`
	Retryable   *bool  `json:"retryable,omitempty"`
	MaybeStored *bool  `json:"maybe_stored,omitempty"`
	RequestID   string `json:"request_id"`
	// Hint is the next step, for errors whose Detail is fixed or comes from a resolver.
	Hint string `json:"hint,omitempty"`
	// Check is the law check that a resolver did not pass.
	Check *ResolverCheck `json:"check,omitempty"`
}
