package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"dynamo/node/schema"
)

// Result is the response to a write.
type Result struct {
	// Context is the causal context to pass to the next write. The context returned by an operation,
	// such as Apply, is valid only for another operation, unless CallOptions.ReturnValue was set.
	Context string
	// Inexact is the reason why the write may not have its exact effect, such as "no-context" or "partial",
	// or empty. The write is stored, so do not repeat it. Later releases may add reasons.
	Inexact string
	// Deferred is the number of siblings that reads leave out until unreachable nodes return. This write
	// may be one of them.
	Deferred int
	// Quorum is the kind of quorum that was used, "local" or "global". It is set only if the request
	// asked for a local quorum.
	Quorum string
	// Expires is when the value expires, rounded down to a second, or zero if it never does.
	Expires time.Time
	// Value is the key after the write if CallOptions.ReturnValue was set. It is nil otherwise, for
	// a replay whose first result is gone, and after an operation on a value that was unreachable.
	Value *Value
	// ETag identifies the state that the write has left, for the next CompareAndSet. It is ETagNoValue
	// if the response names no value, as after a delete.
	ETag string
	// Replayed is true if an earlier attempt with the same idempotency key had stored the write.
	Replayed bool
}

// Put writes a value and returns the new context. Without o.Replace, a context or a condition, it is
// concurrent with any existing value, and does not replace it unless the keyspace has the policy lww.
// With a context, it retries as Create does.
func (c *Client) Put(ctx context.Context, keyspace, key string, value []byte, o CallOptions) (string, error) {
	r, err := c.PutWithResult(ctx, keyspace, key, value, o)
	return r.Context, err
}

// PutWithResult is like Put, but returns the whole response.
func (c *Client) PutWithResult(ctx context.Context, keyspace, key string, value []byte, o CallOptions) (Result, error) {
	if o.Replace {
		return c.replace(ctx, keyspace, key, value, o)
	}
	r, err := c.write(ctx, http.MethodPut, Path("kv", keyspace, key), value, o)
	if err == nil && o.TTL > 0 && r.Expires.IsZero() && !o.ReturnValue {
		err = ErrTTLIgnored
	}
	return r, err
}

// Create writes a value only if the key has none. Otherwise IsPreconditionFailed is true for the error.
//
// Like all conditional writes, Create generates an idempotency key unless o has one, and repeats an
// attempt whose outcome is unknown for Options.RetryTimeout. If the outcome is still unknown, the
// error is an *UndecidedError.
func (c *Client) Create(ctx context.Context, keyspace, key string, value []byte, o CallOptions) (Result, error) {
	return c.CompareAndSet(ctx, keyspace, key, "", value, o)
}

// CompareAndSet replaces a value only if the key still has the ETag of an earlier read or write.
// Otherwise IsPreconditionFailed is true for the error. ETagNoValue, or an empty ETag, requires that
// the key has no value. It retries as Create does.
func (c *Client) CompareAndSet(ctx context.Context, keyspace, key, etag string, value []byte, o CallOptions) (Result, error) {
	o.IfMatch, o.IfNoneMatch = etag, etag == ""
	return c.PutWithResult(ctx, keyspace, key, value, o)
}

// Delete deletes the versions that o.Context has seen, or without a context those that a quorum
// holds now. It returns the new context. With a context, it retries as Create does.
func (c *Client) Delete(ctx context.Context, keyspace, key string, o CallOptions) (string, error) {
	r, err := c.DeleteWithResult(ctx, keyspace, key, o)
	return r.Context, err
}

// DeleteWithResult is like Delete, but returns the whole response. It ignores o.ReturnValue.
func (c *Client) DeleteWithResult(ctx context.Context, keyspace, key string, o CallOptions) (Result, error) {
	o.ReturnValue = false
	return c.write(ctx, http.MethodDelete, Path("kv", keyspace, key), nil, o)
}

// Apply runs an operation, such as {"add":{"items.tea":1}}, on a key. The keyspace's resolver
// defines its format. The default content type is application/json.
//
// Apply generates an idempotency key unless o has one, and retries through all endpoints for
// Options.RetryTimeout. If the outcome is then unknown, the error is an *UndecidedError.
func (c *Client) Apply(ctx context.Context, keyspace, key string, operation []byte, o CallOptions) (Result, error) {
	o.ContentType = cmp.Or(o.ContentType, "application/json")
	return c.operate(ctx, http.MethodPost, Path("kv", keyspace, key), operation, o)
}

// Patch applies a JSON merge patch (RFC 7396) to a key. It retries as Apply does.
func (c *Client) Patch(ctx context.Context, keyspace, key string, patch []byte, o CallOptions) (Result, error) {
	o.ContentType = "application/merge-patch+json"
	return c.operate(ctx, http.MethodPatch, Path("kv", keyspace, key), patch, o)
}

// ApplyChange merges the change from base to value into the key's current value. It needs no
// context, so it suits clients that were offline for a long time. A nil base means that there was
// no value, and o.ContentType is the type of both values. It retries as Apply does.
func (c *Client) ApplyChange(ctx context.Context, keyspace, key string, base, value []byte, o CallOptions) (Result, error) {
	if value == nil {
		value = []byte{} // nil would be encoded as null
	}
	change := schema.Change{Value: &value, ContentType: o.ContentType}
	if base != nil {
		change.Base = &base
	}
	body, err := json.Marshal(change)
	if err != nil {
		return Result{}, fmt.Errorf("%w: encode the change: %w", errNotSent, err)
	}
	o.ContentType = "application/vnd.dynamo.change+json"
	return c.Apply(ctx, keyspace, key, body, o)
}

// operate sends an operation, with a generated idempotency key if it has none.
func (c *Client) operate(ctx context.Context, method, path string, body []byte, o CallOptions) (Result, error) {
	if o.IdempotencyKey != "" {
		return c.write(ctx, method, path, body, o)
	}
	key := c.keys.take(poolOf(path))
	o.IdempotencyKey = key.String()
	r, err := c.write(ctx, method, path, body, o)
	if MaybeStored(err) {
		c.keys.retire(key)
	} else {
		c.keys.release(key)
	}
	return r, err
}

func (c *Client) write(ctx context.Context, method, path string, body []byte, o CallOptions) (Result, error) {
	isOperation := method == http.MethodPost || method == http.MethodPatch
	if o.IfExists && !isOperation {
		return Result{}, fmt.Errorf(`%w: IfExists applies only to Apply, Patch and ApplyChange; use IfMatch "*"`, errNotSent)
	}
	ctx, cancel := withCallTimeout(ctx, o.Timeout)
	defer cancel()
	if o.IfMatch == ETagNoValue {
		o.IfMatch = ""
		o.IfNoneMatch = true
	}
	if o.IfExists && o.IfMatch == "" { // IfMatch requires a value too
		o.ifGone = "refuse"
	}
	r := Request{
		Method: method, Path: path, Query: o.query(), Header: o.header(), Body: body,
		isTyped: true, inherited: o.inherited, hasAlternative: o.hasAlternative, firstAttempt: o.FirstAttempt,
	}
	o.setAttributes(r.Header)
	if o.ReturnValue {
		r.Query.Set("return", "value")
		r.acceptsJSON = true
	}
	// A client without retries generates no key for a context, which saves the nodes a receipt.
	retriesWithContext := o.Context != "" && (o.IdempotencyKey != "" || c.opts.RetryTimeout > 0)
	// A context of exact merges is unique and identifies the retries of its write, also if the caller repeats
	// the call. A random key would hide those.
	needsKey := o.conditional() || (retriesWithContext && !isExactContext(o.Context))
	if o.IdempotencyKey == "" && needsKey {
		o.IdempotencyKey = rand.Text()
	}
	if o.IdempotencyKey != "" {
		r.Header.Set(HeaderIdempotencyKey, o.IdempotencyKey)
	}
	// A PUT or DELETE needs a context or a condition. Otherwise a retry that no node recognizes could replace
	// later writes.
	if isOperation || retriesWithContext || o.conditional() {
		resp, err := c.retry(ctx, r, false)
		return decodeResult(r, resp, err)
	}
	resp, err := c.doWithRetries(ctx, r)
	return decodeResult(r, resp, err)
}

// decodeResult converts the outcome of the write r.
func decodeResult(r Request, resp *Response, err error) (Result, error) {
	var value *Value
	switch {
	case r.Query.Has("return") && (err != nil || resp.Status != http.StatusNoContent):
		v, err := decodeValue(resp, err)
		if err != nil {
			return Result{}, err
		}
		value = &v
	case err != nil:
		return Result{}, err
	case resp.Status >= http.StatusMultipleChoices:
		return Result{}, &Error{Status: resp.Status}
	}
	f := resp.fields
	result := Result{
		Context: f.get(HeaderContext), Inexact: f.get(HeaderInexact), Quorum: f.get(HeaderQuorum), Expires: expiresOf(f),
		Value: value, ETag: cmp.Or(f.get(headerETag), ETagNoValue), Replayed: f.get(HeaderReplayed) == "true",
		Deferred: f.getInt(HeaderDeferred),
	}
	result.inherit(r.inherited)
	return result, nil
}
