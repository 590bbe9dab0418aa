package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"dynamo/node/schema"
)

// BatchOp is the kind of a BatchItem.
type BatchOp string

// The kinds of batch items. They correspond to the Client's methods.
const (
	BatchGet    BatchOp = "get"
	BatchPut    BatchOp = "put"
	BatchDelete BatchOp = "delete"
	BatchApply  BatchOp = "update"
)

// BatchItem is one request of a batch.
type BatchItem struct {
	Op  BatchOp
	Key string
	// Value is the value of a BatchPut or the operation of a BatchApply.
	Value []byte
	// The remaining fields have the same meaning as in CallOptions. Unlike Client.Apply, a batch does
	// not generate an IdempotencyKey if it is empty.
	ContentType    string
	Context        string
	IdempotencyKey string
	TTL            time.Duration
	Meta           Metadata
	// Expires is an absolute deadline. It cannot be combined with TTL.
	Expires time.Time
}

// BatchOptions apply to all items of a batch. The fields have the same meaning as in CallOptions.
type BatchOptions struct {
	R, W    string
	Timeout time.Duration
	Raw     bool
	// Strict counts only primaries toward the quorums.
	Strict bool
	// SharedContext makes gets of the same versions return equivalent contexts, even with exact merges.
	// Equal writes with them count as one change, so use it to assign values, and not for increments.
	SharedContext bool
}

// BatchResult is the outcome of one BatchItem.
type BatchResult struct {
	// Value is the result of a BatchGet. A write sets only Context, ETag, Inexact and Expires.
	Value Value
	// Replayed is true if an earlier attempt of the write had been stored.
	Replayed bool
	// Err is the item's failure. A key without a value is not a failure.
	Err error
	// Time is when the value of a BatchGet was written. It is zero for siblings, which have their own.
	Time time.Time
}

// Batch sends items in one request, by default up to 1,000 and 32 MiB. It is not atomic, but items
// with the same key run in order. A batch that may have stored something is never sent again.
//
// There is always one result for each item. The error is not nil if any item failed; each result's
// Err then tells which ones did, and whether they may have been stored.
func (c *Client) Batch(ctx context.Context, keyspace string, items []BatchItem, o BatchOptions) ([]BatchResult, error) {
	results := make([]BatchResult, len(items))
	if err := c.sendBatch(ctx, keyspace, items, o, results); err != nil {
		for i, item := range items {
			results[i] = BatchResult{Err: errorFor(err, item)}
		}
		return results, errorFor(err, items...)
	}
	for i, r := range results {
		if r.Err != nil {
			// Do not wrap the item's error. MaybeStored would then describe only this item, and the caller
			// might repeat a batch whose other items were stored.
			return results, errorFor(fmt.Errorf("batch item %d (%s %q): %v", i, items[i].Op, items[i].Key, r.Err), items...)
		}
	}
	return results, nil
}

func onlyReads(items []BatchItem) bool {
	return !slices.ContainsFunc(items, func(item BatchItem) bool { return item.Op != BatchGet })
}

// errorFor returns err as the failure of items. MaybeStored is false for it if they are all reads.
func errorFor(err error, items ...BatchItem) error {
	if onlyReads(items) {
		return notWrittenError{err}
	}
	return err
}

func (c *Client) sendBatch(ctx context.Context, keyspace string, items []BatchItem, o BatchOptions, results []BatchResult) error {
	if len(items) == 0 {
		return nil
	}
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	for i, item := range items {
		for name, value := range item.Meta {
			if !utf8.ValidString(value) { // encoding/json would replace the invalid bytes
				return notWrittenError{fmt.Errorf("batch item %d: metadata %q is not UTF-8", i, name)}
			}
		}
		if err := encoder.Encode(item.line()); err != nil {
			return notWrittenError{err}
		}
	}
	ctx, cancel := withCallTimeout(ctx, o.Timeout)
	defer cancel()
	f := failover{client: c, idempotent: onlyReads(items), request: Request{
		Method: http.MethodPost, Path: Path("kv", keyspace), Body: body.Bytes(),
		Query:  o.query(),
		Header: http.Header{"Content-Type": {"application/x-ndjson"}},
	}}
	resp, err := f.run(ctx)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(resp.Body))
	for i := range results {
		var line struct {
			schema.Answer
			Error
			Replayed bool `json:"replayed"`
		}
		if err := decoder.Decode(&line); err != nil {
			return fmt.Errorf("decode the result of batch item %d: %w", i, err)
		}
		if line.Status < http.StatusOK {
			return fmt.Errorf("the result of batch item %d has no status", i)
		}
		if line.Status <= http.StatusMultipleChoices || (items[i].Op == BatchGet && isAbsent(&line.Error)) {
			results[i].Value, results[i].Replayed = valueFromJSON(line.Answer), line.Replayed
		} else {
			results[i].Err = &line.Error
		}
		if line.Time != nil {
			results[i].Time = *line.Time
		}
	}
	return nil
}

func (o BatchOptions) query() url.Values {
	q := CallOptions{R: o.R, W: o.W, Timeout: o.Timeout, Raw: o.Raw}.query()
	if o.Strict {
		q.Set("sloppy", "false")
	}
	if o.SharedContext {
		q.Set("shared_context", "true")
	}
	return q
}

func (item BatchItem) line() schema.BatchLine {
	l := schema.BatchLine{
		Op: string(item.Op), ContentType: item.ContentType,
		Context: item.Context, IdempotencyKey: item.IdempotencyKey, Meta: item.Meta,
	}
	if utf8.ValidString(item.Key) { // nodes decode this form faster
		l.Key = &item.Key
	} else {
		l.KeyBase64 = []byte(item.Key)
	}
	if !item.Expires.IsZero() {
		l.Expires = item.Expires.UTC().Format(time.RFC3339Nano)
	}
	if item.Value != nil {
		l.Value = &item.Value
	} else if item.Op == BatchPut {
		l.Value = &[]byte{}
	}
	if item.Op == BatchApply {
		l.ContentType = cmp.Or(l.ContentType, "application/json")
	}
	if item.TTL == NoExpiry {
		l.TTL = new(schema.TTL(0))
	} else if item.TTL != 0 {
		l.TTL = new(schema.TTL(item.TTL))
	}
	return l
}
