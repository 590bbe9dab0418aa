package schema

import "time"

// Sibling is one of several concurrent versions.
type Sibling struct {
	Value       []byte    `json:"value_base64"` // the value
	ContentType string    `json:"content_type"` // of the value
	Time        time.Time `json:"time"`         // when it was written
	Deleted     bool      `json:"deleted"`      // whether it is a delete
	// Dots identifies the writes that the sibling represents, in the format of explain.
	Dots []string `json:"dots"`
	// Inexact is "bundle" if the value is a merge of deferred writes without their ancestors.
	Inexact string `json:"inexact,omitempty"`
	// Expires is the deadline, if there is one.
	Expires time.Time         `json:"expires,omitzero"`
	Meta    map[string]string `json:"meta,omitempty"` // the metadata
}

// Siblings is the response to a read of a key with an unresolved conflict.
type Siblings struct {
	Context         string    `json:"context"`                    // covers all siblings; send it with the merged value
	Siblings        []Sibling `json:"siblings"`                   // the concurrent values
	ResolverError   string    `json:"resolver_error,omitempty"`   // as in X-Dynamo-Resolver-Error
	ResolverMessage string    `json:"resolver_message,omitempty"` // that reason as text
}

// Answer is the state of a key in a listing or batch: one value, or siblings.
type Answer struct {
	Context     string     `json:"context,omitempty"`      // send it with the next write
	ETag        string     `json:"etag,omitempty"`         // identifies the state of the key
	Value       *[]byte    `json:"value_base64,omitempty"` // the value
	ContentType string     `json:"content_type,omitempty"` // of the value
	Time        *time.Time `json:"time,omitempty"`         // when it was written
	// Count is the number of siblings before merging.
	Count           int       `json:"sibling_count,omitempty"`
	Merged          string    `json:"merged,omitempty"`           // the SHA-256 of the resolver that merged the siblings
	Siblings        []Sibling `json:"siblings,omitempty"`         // the values of an unresolved conflict
	ResolverError   string    `json:"resolver_error,omitempty"`   // as in X-Dynamo-Resolver-Error
	ResolverMessage string    `json:"resolver_message,omitempty"` // that reason as text
	// Inexact is the reason why the result may be wrong, as in X-Dynamo-Inexact.
	Inexact string `json:"inexact,omitempty"`
	// Deferred is the number of siblings that are left out, because their history is unreachable.
	Deferred int `json:"deferred,omitempty"`
	// Expires is the deadline, if there is one.
	Expires time.Time         `json:"expires,omitzero"`
	Meta    map[string]string `json:"meta,omitempty"` // the metadata
}

// ListedKey is one key of a listing; exactly one of Key and KeyBase64 is set.
type ListedKey struct {
	Key       *string `json:"key,omitempty"`        // set if the key is UTF-8
	KeyBase64 []byte  `json:"key_base64,omitempty"` // set if the key is not UTF-8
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
	// Expires is the deadline, if there is one.
	Expires time.Time         `json:"expires,omitzero"`
	Meta    map[string]string `json:"meta,omitempty"`
}

// KeyList is one page of a listing. Keys holds ListedKey values, which with meta=true also have their size.
type KeyList struct {
	Keys []any   `json:"keys"` // in byte order
	Next *string `json:"next"` // the parameter after for the next page, or nil after the last
	// Inexact is "partial" if the page may lack keys, or show outdated ones.
	Inexact string `json:"inexact,omitempty"`
}

// ListedConflict is one key of the conflict list.
type ListedConflict struct {
	ListedKey
	Count      int        `json:"count"`            // the number of siblings
	Since      *time.Time `json:"since,omitempty"`  // when the second oldest of them was written
	AgeSeconds float64    `json:"age_seconds"`      // the time since then
	Why        string     `json:"why,omitempty"`    // why they are not merged: no_resolver, pending, or an error code
	Detail     string     `json:"detail,omitempty"` // that reason as text
	Merged     string     `json:"merged,omitempty"` // the SHA-256 of the resolver, if it merges them
}

// ConflictList is one page of the keys that hold siblings.
type ConflictList struct {
	Conflicts []ListedConflict `json:"conflicts"` // the keys of this page
	Next      *string          `json:"next"`      // the parameter after for the next page, or nil after the last
	// Unheard lists the members that did not respond. Conflicts stored only on them are missing.
	Unheard []string `json:"unheard,omitempty"`
}

// BatchLine is one operation of a batch.
type BatchLine struct {
	Op          string  `json:"op"`                     // update is an operation
	Key         *string `json:"key,omitempty"`          // the key as text
	KeyBase64   []byte  `json:"key_base64,omitzero"`    // in place of Key, for any bytes
	Value       *[]byte `json:"value_base64,omitempty"` // the body of a put or an update
	ContentType string  `json:"content_type,omitempty"` // of that body

	// The options of a write, which WriteOptions in node/api describes. A condition is a pointer, so that an empty one
	// is refused, and not ignored.

	Context        string            `json:"context,omitempty"`
	IdempotencyKey string            `json:"idempotency_key,omitempty"`
	IfMatch        *string           `json:"if_match,omitempty"`
	IfNoneMatch    *string           `json:"if_none_match,omitempty"`
	IfGone         *string           `json:"if_gone,omitempty"`
	Replace        bool              `json:"replace,omitempty"`
	TTL            *TTL              `json:"ttl,omitempty"`
	Expires        string            `json:"expires,omitempty"`
	Meta           map[string]string `json:"meta,omitempty"`
}

// Change is an operation of type application/vnd.dynamo.change+json. It merges the change from
// Base to Value into the key's current value.
type Change struct {
	// Base is nil if the client started without a value.
	Base        *[]byte `json:"base_base64,omitempty"`
	Value       *[]byte `json:"value_base64"`           // the client's value now
	ContentType string  `json:"content_type,omitempty"` // of both values; by default application/octet-stream
	// Time is the cluster's time just before the first attempt.
	Time time.Time `json:"time,omitzero"`
	// Stored marks a change that a restore has lost, with the time at which it was first stored. It gets that place
	// among the other lost changes. Without a value, it is a delete.
	Stored time.Time `json:"stored,omitzero"`
	// BuildsOnLost marks a new change whose base may include lost ones. It follows them, even if they arrive later.
	BuildsOnLost bool `json:"builds_on_lost,omitempty"`
}

// DeviceKeyPrefix begins an idempotency key that belongs to a device, and not to the user of the token. The rest of its
// name must be a random secret.
const DeviceKeyPrefix = "dynamo-device:"

// BatchResult is the result of one operation of a batch.
type BatchResult struct {
	Status int `json:"status"` // the HTTP status of the same request alone
	Answer
	Code        string `json:"code,omitempty"`         // the error code
	Detail      string `json:"detail,omitempty"`       // the error as text
	Retryable   *bool  `json:"retryable,omitempty"`    // whether the line may succeed later
	MaybeStored *bool  `json:"maybe_stored,omitempty"` // whether a failed write may still take effect
	// Replayed marks the retry of a write that an earlier attempt has stored.
	Replayed bool `json:"replayed,omitempty"`
	// Stored is as in X-Dynamo-Stored.
	Stored time.Time `json:"stored,omitzero"`
}
