package schema

import "time"

// Sibling is one of several concurrent versions.
type Sibling struct {
	Value       []byte    `json:"value_base64"`
	ContentType string    `json:"content_type"`
	Time        time.Time `json:"time"`
	Deleted     bool      `json:"deleted"`
	// Dots identifies the writes that the sibling represents, in the format of explain.
	Dots []string `json:"dots"`
	// Inexact is "bundle" if the value is a merge of deferred writes without their ancestors.
	Inexact string `json:"inexact,omitempty"`
	// Expires is the deadline, or zero for none.
	Expires time.Time         `json:"expires,omitzero"`
	Meta    map[string]string `json:"meta,omitempty"`
}

// Siblings is the response to a read of a key with an unresolved conflict.
type Siblings struct {
	Context         string    `json:"context"`
	Siblings        []Sibling `json:"siblings"`
	ResolverError   string    `json:"resolver_error,omitempty"`
	ResolverMessage string    `json:"resolver_message,omitempty"`
}

// Answer is the state of a key in a listing or batch: one value, or siblings.
type Answer struct {
	Context     string     `json:"context,omitempty"`
	ETag        string     `json:"etag,omitempty"`
	Value       *[]byte    `json:"value_base64,omitempty"`
	ContentType string     `json:"content_type,omitempty"`
	Time        *time.Time `json:"time,omitempty"`
	// Count is the number of siblings before merging.
	Count           int       `json:"sibling_count,omitempty"`
	Merged          string    `json:"merged,omitempty"`
	Siblings        []Sibling `json:"siblings,omitempty"`
	ResolverError   string    `json:"resolver_error,omitempty"`
	ResolverMessage string    `json:"resolver_message,omitempty"`
	// Inexact is the reason why the result may be wrong, as in X-Dynamo-Inexact.
	Inexact string `json:"inexact,omitempty"`
	// Deferred is the number of siblings that are left out, because their history is unreachable.
	Deferred int `json:"deferred,omitempty"`
	// Expires is the deadline, or zero for none.
	Expires time.Time         `json:"expires,omitzero"`
	Meta    map[string]string `json:"meta,omitempty"`
}

// ListedKey is one key of a listing; exactly one of Key and KeyBase64 is set.
type ListedKey struct {
	Key       *string `json:"key,omitempty"`
	KeyBase64 []byte  `json:"key_base64,omitempty"`
	*Answer
}

// ListedMeta is one key of a listing with meta=true. It describes the value, or the newest sibling,
// without its bytes.
type ListedMeta struct {
	ListedKey
	Size        int       `json:"size"`
	ContentType string    `json:"content_type"`
	Time        time.Time `json:"time"`
	Count       int       `json:"sibling_count"`
	Merged      string    `json:"merged,omitempty"`
	Inexact     string    `json:"inexact,omitempty"`
	Deferred    int       `json:"deferred,omitempty"`
	// Expires is the deadline, or zero for none.
	Expires time.Time         `json:"expires,omitzero"`
	Meta    map[string]string `json:"meta,omitempty"`
}

// KeyList is one page of a listing. Keys holds ListedKey values, or ListedMeta with meta=true.
type KeyList struct {
	Keys []any   `json:"keys"`
	Next *string `json:"next"`
	// Inexact is "partial" if the page may lack keys, or show outdated ones.
	Inexact string `json:"inexact,omitempty"`
}

// ListedConflict is one key of the conflict list.
type ListedConflict struct {
	ListedKey
	Count      int        `json:"count"`
	Since      *time.Time `json:"since,omitempty"`
	AgeSeconds float64    `json:"age_seconds"`
	Why        string     `json:"why,omitempty"`
	Detail     string     `json:"detail,omitempty"`
	Merged     string     `json:"merged,omitempty"`
}

// ConflictList is one page of the keys that hold siblings.
type ConflictList struct {
	Conflicts []ListedConflict `json:"conflicts"`
	Next      *string          `json:"next"`
	// Unheard lists the members that did not respond. Conflicts stored only on them are missing.
	Unheard []string `json:"unheard,omitempty"`
}

// BatchLine is one operation of a batch.
type BatchLine struct {
	Op             string  `json:"op"`
	Key            *string `json:"key,omitempty"`
	KeyBase64      []byte  `json:"key_base64,omitzero"`
	Value          *[]byte `json:"value_base64,omitempty"`
	ContentType    string  `json:"content_type,omitempty"`
	Context        string  `json:"context,omitempty"`
	IdempotencyKey string  `json:"idempotency_key,omitempty"`
	// IfMatch, IfNoneMatch and IfGone have the values of If-Match, If-None-Match and X-Dynamo-If-Gone. They are pointers, so
	// that an empty condition is refused and not ignored. Only an update takes IfGone.
	IfMatch     *string `json:"if_match,omitempty"`
	IfNoneMatch *string `json:"if_none_match,omitempty"`
	IfGone      *string `json:"if_gone,omitempty"`
	// Replace makes a put with a context or a condition a replacement, as X-Dynamo-Replace does.
	Replace bool `json:"replace,omitempty"`
	// Either TTL or Expires, an RFC 3339 time, overrides the keyspace's ttl.
	TTL     *TTL              `json:"ttl,omitempty"`
	Expires string            `json:"expires,omitempty"`
	Meta    map[string]string `json:"meta,omitempty"`
}

// Change is an operation of type application/vnd.dynamo.change+json. It merges the change from
// Base to Value into the key's current value.
type Change struct {
	// Base is nil if the client started without a value.
	Base        *[]byte `json:"base_base64,omitempty"`
	Value       *[]byte `json:"value_base64"`
	ContentType string  `json:"content_type,omitempty"`
}

// BatchResult is the result of one operation of a batch.
type BatchResult struct {
	Status int `json:"status"`
	Answer
	Code        string `json:"code,omitempty"`
	Detail      string `json:"detail,omitempty"`
	Retryable   *bool  `json:"retryable,omitempty"`
	MaybeStored *bool  `json:"maybe_stored,omitempty"`
	// Replayed marks the retry of a write that an earlier attempt has stored.
	Replayed bool `json:"replayed,omitempty"`
}
