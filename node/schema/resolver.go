package schema

import (
	"encoding/json"
	"fmt"
	"time"
)

// Check modes of an upload.
const (
	CheckStrict = "strict"
	// CheckSamples is strict, and says that the values which the check invents do not occur.
	CheckSamples = "samples"
	CheckWarn    = "warn"
	CheckOff     = "off"
)

// Upload is a version to be: a module, or the name of one that comes with the binary.
type Upload struct {
	Module []byte
	// Media is the type of Module if that is no WebAssembly: application/yaml or application/json for merge rules, text/javascript for a script.
	Media string
	// Config goes to the module's dynamo_configure_v1 and is part of the version's identity; empty: none.
	Config  []byte
	Builtin string
	// Samples are values for the law check, beside those of the module and of the keyspace. They are not kept.
	Samples [][]byte
	// Operations are sample operations for the law check, in addition to those of the module.
	Operations []SampleOperation
	// Check is CheckStrict, CheckSamples, CheckWarn or CheckOff.
	Check string
	// Retry has a module tried again that failed to compile within limits.
	Retry bool
	// Inactive stores a candidate and leaves the active version as it is.
	Inactive bool
	// Measure finds out up to which size values merge; it takes a few seconds of a processor at the most.
	Measure bool
	// Alone does not ask the other members: they find out by themselves, and answer siblings until then.
	Alone bool
}

// ResolverUpload answers an upload; Version is 0 if the module was not activated.
type ResolverUpload struct {
	SHA256  string `json:"sha256"`
	Version int    `json:"version"`
	ABI     string `json:"abi"`
	Size    int    `json:"size"`
	// ConfigSize is the size of the configuration that belongs to the version.
	ConfigSize int           `json:"config_size,omitempty"`
	Check      ResolverCheck `json:"check"`
	// Ancestors reports whether the activated resolver merges with ancestors, and AncestorsReason why.
	// The reason is empty for a candidate.
	Ancestors       bool   `json:"ancestors"`
	AncestorsReason string `json:"ancestors_reason,omitempty"`
	// Fits says how large values may be; nil if that is not known.
	Fits *ResolverFits `json:"fits,omitempty"`
	// Warnings say what is probably not meant about a module that is taken all the same.
	Warnings []string `json:"warnings,omitempty"`
}

// ResolverFits is up to which size two values were merged within the limits, on samples or stored values that were made
// longer: at most max_value_bytes.
type ResolverFits struct {
	// Bytes of each value; 0 if even 8 KiB were too large.
	Bytes int `json:"bytes"`
	// Limit is the code of the merge that failed, of values twice as large; empty if none did.
	Limit string `json:"limit,omitempty"`
}

// The outcomes of a law check; "off" stands for a version that is not to be tested.
const (
	OutcomeLawful       = "lawful"
	OutcomeInconclusive = "inconclusive"
	OutcomeUntested     = "untested"
)

// ResolverCheck says how the laws were tested; Outcome is lawful, unlawful, inconclusive or untested.
type ResolverCheck struct {
	Outcome string `json:"outcome"`
	Detail  string `json:"detail,omitempty"`
	// Tested and Failed count equations that were tested, and that the module refused or failed.
	Tested int `json:"tested,omitempty"`
	Failed int `json:"failed,omitempty"`
	// Evidence is how many of the tested ones were kept with their inputs and outputs.
	Evidence int `json:"evidence,omitempty"`
	// ThreeWay means that the laws for merges with an ancestor were tested and hold.
	ThreeWay bool `json:"three_way,omitempty"`
	// Of an unlawful module, the law, the equation and what its two sides came to: nil is a delete.
	Law      string   `json:"law,omitempty"`
	Equation string   `json:"equation,omitempty"`
	Inputs   [][]byte `json:"inputs_base64,omitempty"`
	Outputs  [][]byte `json:"outputs_base64,omitempty"`
	// OutputTypes are the content types of the outputs, if they differ.
	OutputTypes []string `json:"output_types,omitempty"`
	// Loss says how data would be lost.
	Loss string `json:"loss,omitempty"`
	// Question is what only the author of the module knows: no law is broken on values that somebody wrote, but the one
	// above is on invented ones.
	Question string `json:"question,omitempty"`
	// OperationsUntested is set if all merge laws were tested, but the update function was not.
	OperationsUntested bool `json:"operations_untested,omitempty"`
	// AlwaysFails describes a kind of call, such as a merge with an ancestor, that failed on every input.
	AlwaysFails string `json:"always_fails,omitempty"`
}

// Answered is the check of an author who says that the invented values cannot occur.
func (c ResolverCheck) Answered() ResolverCheck {
	if c.Question == "" {
		return c
	}
	out := ResolverCheck{
		Outcome: OutcomeLawful, Tested: c.Tested, Failed: c.Failed, Evidence: c.Evidence, ThreeWay: c.ThreeWay, AlwaysFails: c.AlwaysFails,
		Detail: fmt.Sprintf("%d tests passed on samples and stored values; invented values do not count (check=samples)", c.Tested),
	}
	if c.OperationsUntested {
		out.Outcome, out.OperationsUntested = OutcomeInconclusive, true
		out.Detail += "; the update function was not tested"
	}
	return out
}

// Sound says that all merge laws were tested, and that no value that somebody wrote breaks one. Such a version may collapse siblings.
func (c ResolverCheck) Sound() bool {
	return c.Outcome == OutcomeLawful || c.Question != "" || c.OperationsUntested
}

// SampleOperation is an operation on which the law check tests a resolver's update function.
type SampleOperation struct {
	Body        []byte
	ContentType string
}

// ResolverCandidate is a module that was uploaded and is not active.
type ResolverCandidate struct {
	SHA256 string    `json:"sha256"`
	Time   time.Time `json:"time"`
	Size   int       `json:"size"`
	// Check is the [ResolverCheck] of the upload, without large inputs and outputs.
	Check json.RawMessage `json:"check"`
}

// ResolverVersion is one uploaded module of a keyspace.
type ResolverVersion struct {
	Version int       `json:"version"`
	Epoch   uint64    `json:"epoch"`
	SHA256  string    `json:"sha256"`
	Size    int       `json:"size"`
	ABI     string    `json:"abi"`
	Builtin string    `json:"builtin,omitempty"`
	Time    time.Time `json:"time"`
	Active  bool      `json:"active"`
	// Check has the outcome of the last law check, on whatever node: "off" if there is to be none, nil if it is not known.
	// Only a lawful version collapses siblings.
	Check *ResolverCheck `json:"check,omitempty"`
	// Calls, Failures and Errors are this module's on this node since it started.
	Calls    uint64            `json:"calls"`
	Failures uint64            `json:"failures"`
	Errors   map[string]uint64 `json:"errors,omitempty"`
}

// ResolverQuarantine says why a node does not call the active version any more.
type ResolverQuarantine struct {
	Since  time.Time `json:"since"`
	Code   string    `json:"code"`
	Reason string    `json:"reason"`
}

// ResolverRelease says which nodes let a version out of quarantine, and which could not be told.
type ResolverRelease struct {
	Released []string `json:"released"`
	Unheard  []string `json:"unheard,omitempty"`
}

// ResolverStatus is the active resolver of a keyspace as seen by this node.
type ResolverStatus struct {
	Active  *ResolverVersion  `json:"active"`
	History []ResolverVersion `json:"history"`
	// Candidates are the modules that are stored and not active, the latest upload first.
	Candidates []ResolverCandidate `json:"candidates"`
	// Shadow is the candidate that runs beside the active version.
	Shadow   string            `json:"shadow,omitempty"`
	Calls    uint64            `json:"calls"`
	Failures uint64            `json:"failures"`
	Errors   map[string]uint64 `json:"errors,omitempty"`
	// Micros are the latencies of merges on this node.
	Micros ResolverLatency `json:"latency_micros"`
	// Fuel is what they used.
	Fuel ResolverFuel `json:"fuel"`
	// Paths counts merges by the path that asked (read, collapse, try).
	Paths map[string]uint64 `json:"paths,omitempty"`
	// Loaded says whether this node has the active module compiled.
	Loaded bool `json:"loaded"`
	// Quarantine is set while this node does not call the active version.
	Quarantine *ResolverQuarantine `json:"quarantine,omitempty"`
	// Certificate is what the last law check of the active version on this node found, with evidence.
	Certificate json.RawMessage `json:"certificate,omitempty"`
}

// ResolverLatency are microseconds.
type ResolverLatency struct {
	Mean float64 `json:"mean"`
	Max  float64 `json:"max"`
}

// ResolverFuel are units of about one instruction, of one merge.
type ResolverFuel struct {
	Mean float64 `json:"mean"`
	Max  uint64  `json:"max"`
}

// TrySibling is one input of a trial merge.
type TrySibling struct {
	Value       []byte `json:"value_base64"`
	ContentType string `json:"content_type"`
	TimeMs      uint64 `json:"time_ms"`
	Deleted     bool   `json:"deleted"`
}

// TryRequest is a trial merge; it stores nothing.
type TryRequest struct {
	Key      string       `json:"key"`
	Siblings []TrySibling `json:"siblings"`
	// Ancestor is what the writers of the siblings had seen; nil: it is not known.
	Ancestor *TrySibling `json:"ancestor"`
}

// TryResult is what the merge gave.
type TryResult struct {
	Status      string  `json:"status"`
	Value       []byte  `json:"value_base64,omitempty"`
	ContentType string  `json:"content_type,omitempty"`
	Error       string  `json:"error,omitempty"`
	Detail      string  `json:"detail,omitempty"`
	Fuel        uint64  `json:"fuel"`
	Micros      float64 `json:"micros"`
}
