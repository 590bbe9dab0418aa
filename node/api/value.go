package api

import (
	"net/textproto"
	"time"

	"dynamo/node/api/httptext"
	"dynamo/node/causal"
	"dynamo/node/coordinator"
	"dynamo/node/schema"
)

// What a value has beside its bytes, in both directions: another attribute is a line in each of these functions that shows it, and in
// package schema.

// defaultContentType stands for the one that a client did not send.
const defaultContentType = "application/octet-stream"

// shownType is a stored content type as it may stand in a header.
func shownType(s string) string {
	if s == "" || !httptext.IsContentType(s) {
		return defaultContentType
	}
	return s
}

// bytesOf is never nil, so that an empty value is an empty string in JSON and not null.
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
			ContentType: shownType(v.ContentType),
			Time:        timeOf(v.TimeMs),
			Deleted:     v.Deleted,
			Dots:        a.DotsOf(i),
			Expires:     deadlineOf(v.ExpiresMs),
			Meta:        metadataOf(v),
		}
	}
	return out
}

// maxTimeMs is the last millisecond that HTTP dates and RFC 3339 can write, in the year 9999.
const maxTimeMs = 253402300799999

func timeOf(ms uint64) time.Time { return time.UnixMilli(int64(min(ms, maxTimeMs))).UTC() }

func show(a coordinator.Response) schema.Answer {
	s := schema.Answer{Context: a.Token, Inexact: a.Inexact, Expires: deadlineOf(a.ExpiresMs)}
	if !a.Found() {
		return s
	}
	s.ETag, s.Count, s.Merged = a.ETag, count(a), a.Merged
	s.ResolverError, s.ResolverMessage = a.ResolverError, a.ResolverMessage
	if len(a.Siblings) > 0 {
		s.Siblings = siblingsOf(a)
		return s
	}
	b, t := bytesOf(*a.Value), timeOf(a.Value.TimeMs)
	s.Value, s.Time, s.ContentType = &b, &t, shownType(a.Value.ContentType)
	s.Meta = metadataOf(*a.Value)
	return s
}

// sizeOf is about what s takes in JSON, in bytes.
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

// value returns the body of a write with its content type.
func (c *call) value() (causal.Value, error) {
	v := causal.Value{Bytes: c.body, ContentType: string(c.header.ContentType())}
	if v.ContentType == "" {
		v.ContentType = defaultContentType
	}
	return v, checkContentType("Content-Type", v.ContentType)
}

func checkContentType(field, contentType string) error {
	if !httptext.IsContentType(contentType) {
		return badRequest("%s is longer than %d bytes or not printable ASCII", field, httptext.MaxContentTypeBytes)
	}
	return nil
}

// answerValue shows a lone value.
func (c *call) answerValue(v *causal.Value) {
	r := &c.ctx.Response
	r.Header.SetContentType(shownType(v.ContentType))
	r.SetBodyRaw(v.Bytes)
	// For HEAD of an empty value, which would go without.
	r.Header.SetContentLength(len(v.Bytes))
}

// partHeader is that of a sibling in a multipart answer.
func (c *call) partHeader(v causal.Value) textproto.MIMEHeader {
	h := textproto.MIMEHeader{}
	h.Set("Content-Type", shownType(v.ContentType))
	h.Set("Last-Modified", c.httpDate(v.TimeMs))
	if v.Deleted {
		h.Set(headerDeleted, "true")
	}
	attributeHeaders(h.Set, v.ExpiresMs, v.Metadata)
	return h
}

// lineValue is that of a line of a batch.
func lineValue(l schema.BatchLine) causal.Value {
	return causal.Value{Bytes: *l.Value, ContentType: shownType(l.ContentType)}
}
