package api

import (
	"time"

	"dynamo/node/api/httptext"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// Media types of operations.
const (
	mediaMergePatch = "application/merge-patch+json"
	mediaJSONPatch  = "application/json-patch+json"
	mediaChange     = "application/vnd.dynamo.change+json"
)

// checkOperationType rejects unsupported patch formats. The resolver interprets all other types.
func checkOperationType(method, media string) error {
	switch {
	case media == mediaJSONPatch:
		return unsupported("JSON Patch is not supported, because array positions lose their meaning in a merge; use %s", mediaMergePatch)
	case method == patch && media != mediaMergePatch:
		return unsupported("PATCH requires Content-Type: %s, not %q; send other operations with POST", mediaMergePatch, media)
	}
	return nil
}

// operationLimit returns the maximum size of an operation's body.
func operationLimit(media string, maxValueBytes int) int {
	if media == mediaChange {
		// Two values take 8/3 of their size in base64. The rest is room for JSON escapes.
		return 3*maxValueBytes + kv.MaxOperationBytes
	}
	return kv.OperationLimit(maxValueBytes)
}

// makeOperation turns r, whose Value is the body of a request or batch line, into an operation.
func (c *request) makeOperation(r *coordinator.WriteRequest) error {
	ks, err := c.server.opts.Keyspaces.Keyspace(r.Keyspace)
	if err != nil {
		return err
	}
	media := httptext.MediaType(r.Value.ContentType)
	if err := checkOperationType(c.endpoint.method, media); err != nil {
		return err
	}
	if limit := operationLimit(media, ks.MaxValueBytes); len(r.Value.Bytes) > limit {
		return tooLarge(limit)
	}
	r.Operation = true
	switch media {
	case mediaMergePatch:
		r.Value.ContentType = media // lets modules compare it byte by byte
	case mediaChange:
		err = decodeChange(r, ks.MaxValueBytes)
	}
	return err
}

// decodeChange replaces the Value of r, which is a change document, by its parts.
func decodeChange(r *coordinator.WriteRequest, maxValueBytes int) error {
	var doc schema.Change
	if err := decodeJSON(r.Value.Bytes, &doc); err != nil {
		return err
	}
	if doc.Value == nil && doc.Stored.IsZero() {
		return badRequest("a change document requires value_base64")
	}
	if err := checkContentType("content_type", doc.ContentType); err != nil {
		return err
	}
	valueOf := func(bytes *[]byte) causal.Value {
		if bytes == nil {
			return causal.Value{Deleted: true}
		}
		return causal.Value{Bytes: *bytes, ContentType: safeContentType(doc.ContentType)}
	}
	base, value := valueOf(doc.Base), valueOf(doc.Value)
	for _, t := range []time.Time{doc.Time, doc.Stored} {
		if !t.IsZero() && t.UnixMilli() <= 0 {
			return badRequest("the times of a change document must be after 1970")
		}
	}
	if max(len(base.Bytes), len(value.Bytes)) > maxValueBytes {
		detail := "the base or the value exceeds " + itoa(maxValueBytes) + " bytes (max_value_bytes)"
		return &problem.Error{Code: problem.TooLarge, Detail: detail}
	}
	base.TimeMs, r.StoredMs = uint64(max(doc.Time.UnixMilli(), 0)), uint64(max(doc.Stored.UnixMilli(), 0))
	r.Base, r.BuildsOnLost = &base, doc.BuildsOnLost
	r.Value.Bytes, r.Value.ContentType, r.Value.Deleted = value.Bytes, value.ContentType, value.Deleted
	return nil
}
