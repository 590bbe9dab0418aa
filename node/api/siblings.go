package api

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"mime/multipart"
	"strconv"

	"github.com/valyala/fasthttp"

	"dynamo/node/api/httptext"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

const (
	mediaJSON      = "application/json"
	mediaMultipart = "multipart/mixed"
	mediaWASM      = "application/wasm"
	mediaNDJSON    = "application/x-ndjson"
)

// paramSiblingFormat overrides Accept for a 300. Generated clients cannot set that header, because
// OpenAPI does not allow it as a parameter.
const (
	paramSiblingFormat = "sibling_format"
	siblingsJSON       = "json"
	siblingsMultipart  = "multipart"
)

func (c *request) wantsSiblingsAsJSON() bool {
	if format, ok := c.query.get(paramSiblingFormat); ok {
		return format == siblingsJSON
	}
	return httptext.Prefers(c.list("Accept"), mediaJSON, mediaMultipart)
}

// respondSiblings responds with 300 and the siblings, as multipart or JSON.
func (c *request) respondSiblings(a coordinator.Response) error {
	c.http.Response.SetStatusCode(fasthttp.StatusMultipleChoices)
	for i := range a.Siblings {
		c.server.metrics.countMark(a.SiblingInexact(i))
	}
	size := siblingsSize(a.Siblings)
	if c.wantsSiblingsAsJSON() {
		if err := c.growResponse(encodingCopies * base64.StdEncoding.EncodedLen(size)); err != nil {
			return err
		}
		return c.respondJSON(fasthttp.StatusMultipleChoices, schema.Siblings{
			Context: a.Token, Siblings: siblingsOf(a), ResolverError: a.ResolverError, ResolverMessage: a.ResolverMessage,
		})
	}
	if err := c.growResponse(size); err != nil {
		return err
	}
	var b bytes.Buffer
	b.Grow(size)
	w := multipart.NewWriter(&b)
	var boundary [16]byte
	c.server.randomBytes(boundary[:])
	if err := w.SetBoundary(hex.EncodeToString(boundary[:])); err != nil {
		return fmt.Errorf("multipart: %w", err)
	}
	for i, v := range a.Siblings {
		header := c.partHeader(v)
		if reason := a.SiblingInexact(i); reason != "" {
			header.Set(headerInexact, reason)
		}
		part, err := w.CreatePart(header)
		if err == nil {
			_, err = part.Write(v.Bytes)
		}
		if err != nil {
			return fmt.Errorf("multipart: %w", err)
		}
	}
	if err := w.Close(); err != nil {
		return fmt.Errorf("multipart: %w", err)
	}
	return c.setBody(mediaMultipart+"; boundary="+w.Boundary(), b.Bytes())
}

// siblingsSize estimates the size of a multipart body with the given siblings.
func siblingsSize(siblings []causal.Value) (size int) {
	const partHeaderBytes = 256
	for _, v := range siblings {
		size += partHeaderBytes + len(v.ContentType) + metadataSize(metadataOf(v)) + len(v.Bytes)
	}
	return size
}

func (c *request) respondJSON(status int, v any) error {
	b, err := encodeJSON(v)
	if err != nil {
		return fmt.Errorf("answer: %w", err)
	}
	c.http.Response.SetStatusCode(status)
	return c.setBody(mediaJSON, b)
}

func itoa(n int) string { return strconv.Itoa(n) }
