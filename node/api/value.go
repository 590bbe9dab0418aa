package api

import (
	"net/textproto"
	"time"

	"dynamo/node/api/httptext"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// This file converts values and their attributes to and from HTTP and JSON. A new attribute must be
// added both here and in package schema.

// defaultContentType is used if the client sent no Content-Type.
const defaultContentType = "application/octet-stream"

// safeContentType returns s, or the default type if s is empty or invalid in a header.
func safeContentType(s string) string {
	if s == "" || !httptext.IsContentType(s) {
		return defaultContentType
	}
	return s
}

// bytesOf never returns nil, so that an empty value is "" in JSON instead of null.
func bytesOf(v causal.Value) []byte {
	if v.Bytes == nil {
		return []byte{}
	}
	return v.Bytes
}

func siblingsOf(a coordinator.Response) []schema.Sibling {
	out := make([]schema.Sibling, len(a.Siblings))
	for i, v := range a.Siblings {
		out[i] = schema.Sibling{
			Value:       bytesOf(v),
			ContentType: safeContentType(v.ContentType),
			Time:        timeOf(v.TimeMs),
			Deleted:     v.Deleted,
			Dots:        a.DotsOf(i),
			Inexact:     a.SiblingInexact(i),
			Expires:     deadlineOf(v.ExpiresMs),
			Meta:        metadataOf(v),
		}
	}
	return out
}

// maxTimeMs is the end of the year 9999, the limit of HTTP dates and RFC 3339.
const maxTimeMs = 253402300799999

func timeOf(ms uint64) time.Time { return time.UnixMilli(int64(min(ms, maxTimeMs))).UTC() }

func answerOf(a coordinator.Response) schema.Answer {
	s := schema.Answer{Context: a.Token, Inexact: a.Inexact, Deferred: deferredCount(a), Expires: deadlineOf(a.ExpiresMs)}
	if !a.Found() {
		return s
	}
	s.ETag, s.Count, s.Merged = a.ETag, siblingCount(a), a.Merged
	s.ResolverError, s.ResolverMessage = a.ResolverError, a.ResolverMessage
	if len(a.Siblings) > 0 {
		s.Siblings = siblingsOf(a)
		return s
	}
	b, t := bytesOf(*a.Value), timeOf(a.Value.TimeMs)
	s.Value, s.Time, s.ContentType = &b, &t, safeContentType(a.Value.ContentType)
	s.Meta = metadataOf(*a.Value)
	return s
}

func deferredCount(a coordinator.Response) int { return int(a.Deferred.Count()) }

// sizeOf estimates the size of s in JSON, in bytes.
func sizeOf(s schema.Answer) int {
	n := 512 + metadataSize(s.Meta)
	if s.Value != nil {
		n += len(*s.Value) * 4 / 3
	}
	for _, b := range s.Siblings {
		n += 128 + len(b.Value)*4/3 + metadataSize(b.Meta)
	}
	return n
}

func checkContentType(field, contentType string) error {
	if !httptext.IsContentType(contentType) {
		return badRequest("%s is longer than %d bytes or not printable ASCII", field, httptext.MaxContentTypeBytes)
	}
	return nil
}

// respondValue responds with a single value.
func (c *request) respondValue(v *causal.Value) {
	r := &c.http.Response
	r.Header.SetContentType(safeContentType(v.ContentType))
	r.SetBodyRaw(v.Bytes)
	// Otherwise HEAD of an empty value would have no Content-Length.
	r.Header.SetContentLength(len(v.Bytes))
}

// partHeader returns the header for a sibling in a multipart response.
func (c *request) partHeader(v causal.Value) textproto.MIMEHeader {
	h := textproto.MIMEHeader{}
	h.Set("Content-Type", safeContentType(v.ContentType))
	h.Set("Last-Modified", string(c.appendDate(nil, v.TimeMs)))
	if v.Deleted {
		h.Set(headerDeleted, "true")
	}
	attributeHeaders(h.Set, v.ExpiresMs, v.Metadata)
	return h
}
