package client

import (
	"context"
	"iter"
	"net/http"
	"strconv"
	"time"

	"dynamo/node/schema"
)

// Page is one page of keys.
type Page struct {
	Keys []string
	// Next is the argument "after" for the next page, and empty on the last page.
	Next string
	// Inexact is the reason why the page may lack keys, such as "partial", or empty.
	Inexact string
}

// List returns a page of live keys in byte order. Scan iterates over all pages.
func (c *Client) List(ctx context.Context, keyspace, prefix, after string, limit int) (Page, error) {
	page, err := c.listPage(ctx, keyspace, after, ScanOptions{Prefix: prefix, PageSize: limit})
	if err != nil {
		return Page{}, err
	}
	p := Page{Next: page.Next, Inexact: page.Inexact}
	for _, k := range page.Keys {
		p.Keys = append(p.Keys, page.entry(k).Key)
	}
	return p, nil
}

// ScanOptions configure a Scan.
type ScanOptions struct {
	// Prefix restricts the scan to the keys that start with it.
	Prefix string
	// Values adds the value and its context to each entry.
	Values bool
	// PageSize is the number of keys per request, up to 1,000. The default is 100, and in Scan 1,000 after a full page.
	PageSize int
	// R, Strict and Timeout have the same meaning as in CallOptions. They apply to each page separately.
	R       string
	Strict  bool
	Timeout time.Duration
	// Inexact, if not nil, receives the reason why the scan may lack keys, such as "partial". It is not changed
	// by a page without a mark. Unlike Entry.Inexact, it also shows the mark of a page without keys.
	Inexact *string
}

// Entry is one key of a Scan.
type Entry struct {
	Key string
	// Value is set only with ScanOptions.Values.
	Value Value
	// Inexact is the reason why the entry's page may lack keys, such as "partial", or empty.
	Inexact string
}

// A scan that has used up a page of the nodes' default size is likely to go on, and larger pages cost less.
const defaultPageKeys, maxPageKeys = 100, 1000

// Scan iterates over the live keys in byte order. It is not a snapshot: keys that are written
// meanwhile may or may not appear. An error is the last element of the sequence.
func (c *Client) Scan(ctx context.Context, keyspace string, o ScanOptions) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for after, request := "", o; ; {
			page, err := c.listPage(ctx, keyspace, after, request)
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, k := range page.Keys {
				if !yield(page.entry(k), nil) {
					return
				}
			}
			after = page.Next
			if after == "" {
				return
			}
			request.PageSize = o.PageSize
			if o.PageSize <= 0 && len(page.Keys) >= defaultPageKeys {
				request.PageSize = maxPageKeys
			}
		}
	}
}

// ScanPage returns one page of a scan. after is empty for the first page, and otherwise the result next
// of the previous one. next is empty on the last page.
func (c *Client) ScanPage(ctx context.Context, keyspace, after string, o ScanOptions) (entries []Entry, next string, err error) {
	page, err := c.listPage(ctx, keyspace, after, o)
	if err != nil {
		return nil, "", err
	}
	for _, k := range page.Keys {
		entries = append(entries, page.entry(k))
	}
	return entries, page.Next, nil
}

type listResponse struct {
	Keys    []schema.ListedKey `json:"keys"`
	Next    string             `json:"next"`
	Inexact string             `json:"inexact"`
}

func (c *Client) listPage(ctx context.Context, keyspace, after string, o ScanOptions) (page listResponse, err error) {
	q := CallOptions{R: o.R, Strict: o.Strict, Timeout: o.Timeout}.query()
	if o.Prefix != "" {
		q.Set("prefix", o.Prefix)
	}
	if after != "" {
		q.Set("after", after)
	}
	if o.PageSize > 0 {
		q.Set("limit", strconv.Itoa(o.PageSize))
	}
	if o.Values {
		q.Set("values", "true")
	}
	ctx, cancel := withCallTimeout(ctx, o.Timeout)
	defer cancel()
	r := Request{Method: http.MethodGet, Path: Path("kv", keyspace), Query: q}
	resp, err := c.doWithRetries(ctx, r)
	if err != nil {
		return page, err
	}
	if err := decodeJSON(r, resp, &page); err != nil {
		return page, err
	}
	if page.Inexact != "" && o.Inexact != nil {
		*o.Inexact = page.Inexact
	}
	return page, nil
}

func (p listResponse) entry(k schema.ListedKey) Entry {
	e := Entry{Key: string(k.KeyBase64), Inexact: p.Inexact}
	if k.Key != nil {
		e.Key = *k.Key
	}
	if k.Answer != nil {
		e.Value = valueFromJSON(*k.Answer)
	}
	return e
}

// valueFromJSON converts a value in a listing, a batch or a watch.
func valueFromJSON(a schema.Answer) Value {
	v := Value{
		Found:       a.Value != nil || len(a.Siblings) > 0,
		ContentType: a.ContentType, Context: a.Context, ETag: a.ETag, Count: a.Count, Merged: a.Merged,
		ResolverError: a.ResolverError, ResolverMessage: a.ResolverMessage, Inexact: a.Inexact, Deferred: a.Deferred,
		Expires: a.Expires.Truncate(time.Second), Meta: a.Meta,
	}
	if !v.Found && v.ETag == "" {
		v.ETag = ETagNoValue
	}
	if a.Value != nil {
		v.Bytes = *a.Value
	}
	for _, s := range a.Siblings {
		v.Siblings = append(v.Siblings, Sibling{
			Value: s.Value, ContentType: s.ContentType, Time: s.Time, Deleted: s.Deleted, Expires: s.Expires, Meta: s.Meta,
			Inexact: s.Inexact,
		})
	}
	return v
}
