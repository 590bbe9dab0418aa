package oracle

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// requestTimeout is longer than any timeout of the server.
const requestTimeout = 35 * time.Second

// Request is an HTTP request to a node.
type Request struct {
	Method, Path            string
	Context, IdempotencyKey string
	// ContentType defaults to application/json.
	ContentType string
	Body        []byte
	// TTL, if set, is sent as X-Dynamo-TTL.
	TTL string
	// IfMatch and IfNoneMatch, if set, are sent as the headers of those names.
	IfMatch, IfNoneMatch string
	// Keep, if set, is sent as X-Dynamo-Keep.
	Keep string
	// Replace is sent as X-Dynamo-Replace.
	Replace bool
	// IfGone, if set, is sent as X-Dynamo-If-Gone.
	IfGone string
	// Meta is the value's metadata.
	Meta map[string]string
	// RetryAge, if positive, is sent as X-Dynamo-Retry-Age.
	RetryAge time.Duration
}

func (q Request) isConditional() bool { return q.IfMatch+q.IfNoneMatch != "" }

// Response is an HTTP response or a line of a batch response. It is declared here from the
// documented API, so that the checker shares no code with the server.
type Response struct {
	// Status is 0 if there was no response.
	Status          int    `json:"status"`
	Context         string `json:"context"`
	Body            []byte `json:"value_base64"`
	Inexact         string `json:"inexact"`
	Deferred        int    `json:"deferred"`
	ResolverError   string `json:"resolver_error"`
	ResolverMessage string `json:"resolver_message"`
	Siblings        []struct {
		Value   []byte `json:"value_base64"`
		Deleted bool   `json:"deleted"`
		Inexact string `json:"inexact"`
	} `json:"siblings"`
	Code        string `json:"code"`
	Detail      string `json:"detail"`
	MaybeStored bool   `json:"maybe_stored"`
	ETag        string `json:"etag"`
	Replayed    bool   `json:"replayed"`
	// Expires is zero if the value has no deadline. The names in Meta are in lower case.
	Expires time.Time         `json:"expires"`
	Meta    map[string]string `json:"meta"`
}

// String returns the status and the error, if any.
func (r Response) String() string {
	s := strings.TrimSpace(fmt.Sprintf("%d %s%s %s", r.Status, r.Code, r.ResolverError, r.Detail+r.ResolverMessage))
	if r.Deferred > 0 {
		s += fmt.Sprintf(" (%d deferred)", r.Deferred)
	}
	if r.Replayed {
		s += " (replayed)"
	}
	if r.MaybeStored {
		s += " (maybe stored)"
	}
	return s
}

func (r Response) outcome() outcome {
	switch {
	case r.Status/100 == 2:
		return acknowledged
	case r.MaybeStored:
		return unknown
	}
	return refused
}

// Send sends the request to a host. It waits for the response even if ctx is cancelled, so that
// stopping a workload does not leave outcomes unknown.
func (q Request) Send(ctx context.Context, transport http.RoundTripper, host string) Response {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, q.Method, "http://"+host+q.Path, bytes.NewReader(q.Body))
	if err != nil {
		return Response{Code: "malformed", Detail: err.Error()}
	}
	req.Header.Set("Accept", "application/json")
	if q.Body != nil {
		req.Header.Set("Content-Type", cmp.Or(q.ContentType, "application/json"))
	}
	for name, value := range map[string]string{
		"X-Dynamo-Context": q.Context, "X-Dynamo-TTL": q.TTL,
		"If-Match": q.IfMatch, "If-None-Match": q.IfNoneMatch, "X-Dynamo-Keep": q.Keep,
		"X-Dynamo-If-Gone": q.IfGone,
	} {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
	if q.IdempotencyKey != "" {
		// The name is in lower case, because net/http otherwise repeats the write after a connection error, and reports
		// only the last attempt.
		req.Header["idempotency-key"] = []string{q.IdempotencyKey}
	}
	if q.Keep != "" {
		req.Header.Set("X-Dynamo-Keep-Sent", "true")
	}
	if q.Replace {
		req.Header.Set("X-Dynamo-Replace", "true")
	}
	if q.RetryAge > 0 {
		req.Header.Set("X-Dynamo-Retry-Age", strconv.Itoa(int(q.RetryAge.Seconds())))
	}
	for name, value := range q.Meta {
		req.Header.Set(metaPrefix+name, value)
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		op, ok := errors.AsType[*net.OpError](err)
		return Response{Code: noResponse, Detail: err.Error(), MaybeStored: !ok || op.Op != "dial"}
	}
	defer resp.Body.Close()
	r := Response{
		Status: resp.StatusCode, Context: resp.Header.Get("X-Dynamo-Context"),
		Inexact: resp.Header.Get("X-Dynamo-Inexact"), ResolverError: resp.Header.Get("X-Dynamo-Resolver-Error"),
		ETag: resp.Header.Get("ETag"), Replayed: resp.Header.Get("Idempotent-Replayed") == "true",
	}
	if count := resp.Header.Get("X-Dynamo-Deferred"); count != "" {
		if r.Deferred, err = strconv.Atoi(count); err != nil || r.Deferred < 1 {
			return Response{Code: "malformed", Detail: "X-Dynamo-Deferred: " + count, MaybeStored: true}
		}
	}
	if err := r.readAttributes(resp.Header); err != nil {
		return Response{Code: "malformed", Detail: err.Error(), MaybeStored: true}
	}
	if r.Body, err = io.ReadAll(resp.Body); err != nil {
		return Response{Code: noResponse, Detail: err.Error(), MaybeStored: true}
	}
	if r.Status >= http.StatusMultipleChoices {
		return decodeResponse(r.Body, r)
	}
	return r
}

const metaPrefix = "X-Dynamo-Meta-"

// readAttributes sets the deadline and the metadata.
func (r *Response) readAttributes(h http.Header) (err error) {
	r.Meta = map[string]string{}
	for header := range h {
		if name, ok := strings.CutPrefix(header, metaPrefix); ok {
			r.Meta[strings.ToLower(name)] = h.Get(header)
		}
	}
	if date := h.Get("X-Dynamo-Expires"); date != "" {
		r.Expires, err = http.ParseTime(date)
	}
	return err
}

// noResponse is the Code of a request whose connection failed.
const noResponse = "no_response"

func decodeResponse(body []byte, r Response) Response {
	if err := json.Unmarshal(body, &r); err != nil {
		return Response{Code: "malformed", Detail: fmt.Sprintf("%v: %.200q", err, body), MaybeStored: true}
	}
	return r
}

// send sends a request for a key, on its own or as a line of a batch.
func (w *Workload) send(ctx context.Context, e *exchange) Response {
	q, b, query := e.request, e.basis, ""
	if b.needsAll {
		query = "?w=all"
	} else if b.needsMajority {
		query = "?sloppy=false"
	}
	switch {
	case e.batch:
		q.Path = "/v1/kv/" + Keyspace + query
		return q.SendInBatch(ctx, w.opts.Transport, e.host, b.key)
	case b.revertTo != "":
		q.Path = "/v1/history/" + Keyspace + "/" + b.key + "?r=quorum&revert_to=" + b.revertTo
	default:
		q.Path = "/v1/kv/" + Keyspace + "/" + b.key + query
	}
	return q.Send(ctx, w.opts.Transport, e.host)
}

// encodeLine returns the request for a key as a line of a batch.
func (q Request) encodeLine(key string) []byte {
	line := map[string]any{"op": strings.ToLower(q.Method), "key": key}
	if q.Method == http.MethodPost || q.Method == http.MethodPatch {
		line["op"] = "update"
	}
	if q.Body != nil {
		line["value_base64"], line["content_type"] = q.Body, cmp.Or(q.ContentType, "application/json")
	}
	if q.Context != "" {
		line["context"] = q.Context
	}
	if q.IdempotencyKey != "" {
		line["idempotency_key"] = q.IdempotencyKey
	}
	if q.TTL != "" {
		line["ttl"] = q.TTL
	}
	if q.Replace {
		line["replace"] = true
	}
	if q.IfMatch != "" {
		line["if_match"] = q.IfMatch
	}
	if len(q.Meta) > 0 {
		line["meta"] = q.Meta
	}
	return append(encode(line), '\n')
}

// SendInBatch is like Send, but sends the request for a key as a line of a batch. Path is that of the batch.
func (q Request) SendInBatch(ctx context.Context, transport http.RoundTripper, host, key string) Response {
	// A node runs a lone line as a single request. A second write makes it take the path of batches. That write
	// is refused for its context, before it has any effect.
	refused := map[string]any{"op": "delete", "key": key + "-refused", "context": "invalid"}
	body := slices.Concat(q.encodeLine(key), encode(refused))
	q = Request{Method: http.MethodPost, Path: q.Path, ContentType: "application/x-ndjson", Body: body, RetryAge: q.RetryAge}
	r := q.Send(ctx, transport, host)
	if r.Status != http.StatusOK {
		return r
	}
	first, _, _ := bytes.Cut(r.Body, []byte("\n"))
	return decodeResponse(first, Response{})
}
