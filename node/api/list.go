package api

import (
	"unicode/utf8"

	"github.com/valyala/fasthttp"

	"dynamo/node/api/httptext"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
)

const (
	defaultListKeys = 100
	maxListKeys     = 1000
	// maxPageBytes ends a page with values early.
	maxPageBytes = 4 << 20
)

func listedKey(key []byte) schema.ListedKey {
	if utf8.Valid(key) {
		s := string(key)
		return schema.ListedKey{Key: &s}
	}
	return schema.ListedKey{KeyBase64: key}
}

func describeKey(e listing.Entry) schema.ListedMeta {
	v := e.Answer.Newest()
	return schema.ListedMeta{
		ListedKey: listedKey(e.Key), Size: e.Size, ContentType: safeContentType(v.ContentType), Time: timeOf(v.TimeMs),
		Count: siblingCount(*e.Answer), Merged: e.Answer.Merged, Inexact: e.Answer.Inexact, Deferred: deferredCount(*e.Answer),
		Expires: deadlineOf(e.Answer.ExpiresMs), Meta: metadataOf(v),
	}
}

// listKeys handles GET /v1/kv/{keyspace}.
func (s *Server) listKeys(c *request) error {
	r, err := c.parseListRequest()
	if err != nil {
		return err
	}
	page, err := s.opts.KV.List(c.context, r)
	if err != nil {
		return err
	}
	out := schema.KeyList{Keys: []any{}, Inexact: page.Inexact}
	size, next := 0, page.Next
	for i, e := range page.Entries {
		if r.Meta {
			out.Keys = append(out.Keys, describeKey(e))
			s.metrics.countMark(e.Answer.Inexact)
			continue
		}
		k := listedKey(e.Key)
		if e.Answer != nil {
			v := answerOf(*e.Answer)
			k.Answer = &v
			s.metrics.countMarks(&v)
			c.private = c.private || e.Answer.Private
			size += sizeOf(v)
		}
		out.Keys = append(out.Keys, k)
		if size > maxPageBytes && i+1 < len(page.Entries) {
			next = e.Key
			break
		}
	}
	if next != nil {
		cursor := httptext.EncodeCursor(next)
		out.Next = &cursor
	}
	if err := c.growResponse(encodingCopies * size); err != nil {
		return err
	}
	return c.respondMarked(page.Inexact, out)
}

// respondMarked responds with a JSON document that has the given mark, and repeats that in the header.
func (c *request) respondMarked(inexact string, document any) error {
	if inexact != "" {
		c.setHeader(headerInexact, inexact)
	}
	return c.respondJSON(fasthttp.StatusOK, document)
}

func (c *request) parseListRequest() (listing.Request, error) {
	o, err := c.options()
	if err != nil {
		return listing.Request{}, err
	}
	r := listing.Request{Keyspace: c.keyspace, Options: o, Memory: &c.memory.response}
	if r.Limit, err = c.query.number("limit", defaultListKeys, 1, maxListKeys); err != nil {
		return r, err
	}
	if r.Values, err = c.query.boolean("values", false); err != nil {
		return r, err
	}
	if r.Meta, err = c.query.boolean("meta", false); err != nil {
		return r, err
	}
	if r.Meta && r.Values {
		return r, badRequest("values=true and meta=true cannot be combined")
	}
	if r.Values {
		r.MaxBytes = maxPageBytes
	}
	prefix, _ := c.query.get("prefix")
	after, _ := c.query.get("after")
	r.Prefix, r.After = []byte(prefix), httptext.DecodeCursor(after)
	for name, key := range map[string][]byte{"prefix": r.Prefix, "after": r.After} {
		if len(key) > c.server.opts.Limits.MaxKeyBytes {
			return r, badKey("%s has %d bytes; the limit is %d (max_key_bytes)", name, len(key), c.server.opts.Limits.MaxKeyBytes)
		}
	}
	return r, nil
}
