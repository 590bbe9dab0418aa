package schema

import "time"

// ShadowStart lists the members that now run a candidate, and the unreachable members.
type ShadowStart struct {
	SHA256  string   `json:"sha256"`            // of the candidate
	Nodes   []string `json:"nodes"`             // the members that run it
	Unheard []string `json:"unheard,omitempty"` // the members that did not respond
}

// ShadowStatus compares a candidate with the active version. It has totals and each member's
// report.
type ShadowStatus struct {
	Calls     uint64 `json:"calls"`     // the candidate's merges, including failed ones
	Equal     uint64 `json:"equal"`     // conflicts with the same result
	Different uint64 `json:"different"` // conflicts with different results
	// EqualShare is Equal / (Equal + Different), or 0 if both are 0.
	EqualShare     float64                 `json:"equal_share"`
	Failures       uint64                  `json:"failures"`          // those of the candidate
	ActiveFailures uint64                  `json:"active_failures"`   // conflicts that only the candidate merged
	Dropped        uint64                  `json:"dropped"`           // conflicts that were skipped
	Fuel           uint64                  `json:"fuel"`              // the total of all calls
	MeanMicros     float64                 `json:"mean_micros"`       // the average call, in microseconds
	Nodes          map[string]ShadowReport `json:"nodes"`             // the reports by node ID
	Unheard        []string                `json:"unheard,omitempty"` // the members that did not respond
}

// Add adds a member's report to the totals.
func (s *ShadowStatus) Add(r ShadowReport) {
	micros := s.MeanMicros*float64(s.Calls) + r.Micros
	s.Calls += r.Calls
	s.Equal += r.Equal
	s.Different += r.Different
	s.Failures += r.Failures
	s.ActiveFailures += r.ActiveFailures
	s.Dropped += r.Dropped
	s.Fuel += r.Fuel
	if s.Calls > 0 {
		s.MeanMicros = micros / float64(s.Calls)
	}
	if both := s.Equal + s.Different; both > 0 {
		s.EqualShare = float64(s.Equal) / float64(both)
	}
}

// ShadowReport compares a candidate with the active version on one node's conflicts.
type ShadowReport struct {
	SHA256 string    `json:"sha256"` // of the candidate
	Since  time.Time `json:"since"`  // when the test began on this node
	// Calls counts the candidate's merges, including failed ones.
	Calls uint64 `json:"calls"`
	// Equal and Different count the conflicts that both versions merged. ActiveFailures counts
	// those that only the candidate merged.
	Equal          uint64 `json:"equal"`
	Different      uint64 `json:"different"`
	ActiveFailures uint64 `json:"active_failures"`
	// Failures counts the candidate's failures. Errors breaks them down by code.
	Failures uint64            `json:"failures"`
	Errors   map[string]uint64 `json:"errors,omitempty"`
	// Dropped counts the conflicts that were skipped because the queue was full.
	Dropped uint64 `json:"dropped"`
	// Fuel and Micros are totals over all calls. MaxMicros is the longest call.
	Fuel      uint64  `json:"fuel"`
	Micros    float64 `json:"micros"`
	MaxMicros float64 `json:"max_micros"`
	// Examples are the latest differences and failures.
	Examples []ShadowExample `json:"examples,omitempty"`
}

// ShadowExample is a conflict for which the two versions had different results.
type ShadowExample struct {
	Key       []byte       `json:"key_base64"` // the key of the conflict
	Siblings  int          `json:"siblings"`   // their number
	Active    ShadowResult `json:"active"`
	Candidate ShadowResult `json:"candidate"`
}

// ShadowResult is one version's result for a conflict. Value is truncated to 1 KiB.
type ShadowResult struct {
	Status      string `json:"status"`                 // value, deleted or error
	Value       []byte `json:"value_base64,omitempty"` // the first KiB of the merged value
	ContentType string `json:"content_type,omitempty"` // of the value
	Error       string `json:"error,omitempty"`        // the code of a failure
	Detail      string `json:"detail,omitempty"`       // the failure as text
}
