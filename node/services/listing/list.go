// Package listing pages through the keys of a keyspace (list.go), and through those that have siblings (conflicts.go).
//
// A page is built from one or more scans; see coordinator.Reading.Scan. A scan tells for most keys whether they have
// a value. The listing reads a key only if its replicas differ, or if the client wants the values (listread.go).
package listing

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/memory"
)

const (
	// maxListBytes is the size of the values at which a page ends early.
	maxListBytes = 16 << 20
	// A listing first reads initialListBatch objects at a time. The number grows by the factor
	// listBatchGrowth while they total less than smallListBatchBytes bytes, so few large objects are
	// in memory at once.
	initialListBatch    = 16
	listBatchGrowth     = 4
	smallListBatchBytes = 1 << 20
)

// Lister serves listings. It is safe for concurrent use.
type Lister struct {
	coordinator *coordinator.Coordinator
	transport   coordinator.Transport
}

// New returns a Lister that reads through c. transport carries the questions that are not part of a read.
func New(c *coordinator.Coordinator, transport coordinator.Transport) *Lister {
	return &Lister{coordinator: c, transport: transport}
}

// Request pages through the keys of a keyspace in byte order.
type Request struct {
	Keyspace string
	Prefix   []byte
	After    []byte
	Limit    int
	Values   bool
	// Meta requests the same information as Values, but omits the values' bytes.
	Meta bool
	// MaxBytes, if not 0, lowers the size of the values at which a page ends early.
	MaxBytes int
	coordinator.Options
	// Memory, if not nil, is charged for the objects that are read. The caller releases it.
	Memory *memory.Reservation
}

// Entry is one live key.
type Entry struct {
	Key []byte
	// Answer is the response to a GET. It is set only with Request.Values or Meta.
	Answer *coordinator.Response
	// Size is that of the value, or of the newest sibling; only with Request.Meta.
	Size int
}

// Page is one page of a listing. Next is the After of the next page, or nil on the last one.
type Page struct {
	Entries []Entry
	Next    []byte
	// Inexact is "partial" if the page may lack keys or changes that only fallbacks have.
	Inexact string
}

// List returns one page of a keyspace's live keys in byte order. It needs R replicas of every
// partition. A slow listing returns a partial page.
func (ls *Lister) List(ctx context.Context, req Request) (Page, error) {
	reading, err := ls.coordinator.OpenKeyspace(req.Keyspace, req.Options)
	if err != nil {
		return Page{}, err
	}
	l := listing{reading: reading, req: req}
	defer l.reading.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the calls to members that were not needed
	// Another scan starts only in the first half of the time, so that a slow page ends early and does not fail.
	half := time.Duration(0)
	if deadline, ok := ctx.Deadline(); ok {
		half = time.Until(deadline) / 2
	}
	for after := req.After; ; {
		s, err := l.reading.Scan(ctx, coordinator.ScanRequest{Prefix: req.Prefix, After: after, Limit: req.Limit - len(l.page.Entries)})
		if err == nil {
			err = l.add(ctx, s)
		}
		if l.page.Next == nil && err == nil {
			l.page.Next = s.End
		}
		deadline, hasDeadline := ctx.Deadline()
		outOfTime := hasDeadline && time.Until(deadline) < half
		switch {
		case err != nil && l.lastKey == nil:
			return Page{}, coordinator.AsError(err)
		case err != nil:
			// Keep the progress. The client meets the error again on the next page, if it lasts.
			l.page.Next = l.lastKey
			return l.page, nil
		case l.full || l.page.Next == nil || outOfTime:
			return l.page, nil
		}
		after = l.page.Next
		l.page.Next = nil
		l.lastKey = after
	}
}

// listing builds one page.
type listing struct {
	reading coordinator.Reading
	req     Request
	page    Page
	// full means that the page has reached its limit of keys or bytes.
	full bool
	// lastKey is the last key that has been processed, or nil at the start.
	lastKey []byte
	bytes   int
}

func (r *Request) maxBytes() int { return min(cmp.Or(r.MaxBytes, maxListBytes), maxListBytes) }

// add appends the keys of one scan until the page is full.
func (l *listing) add(ctx context.Context, s coordinator.ScanResult) error {
	l.page.Inexact = coordinator.MarkPartial(l.page.Inexact, s.Partial)
	needsObjects := l.req.Values || l.req.Meta
	atOnce := initialListBatch
	if !needsObjects {
		atOnce = l.req.Limit
	}
	keys := slices.DeleteFunc(s.Keys, func(k coordinator.ScannedKey) bool { return k.IsAbsent() })
	for len(keys) > 0 {
		n := min(len(keys), atOnce, l.req.Limit-len(l.page.Entries))
		read := newListRead(&l.reading, &l.req, keys[:n])
		found, err := read.run(ctx, needsObjects)
		if err != nil {
			return err
		}
		l.page.Inexact = coordinator.MarkPartial(l.page.Inexact, read.partial.Load())
		if len(found) < n {
			n = len(found)
			atOnce = initialListBatch
		}
		size := 0
		for i, k := range keys[:n] {
			e, ok, err := l.entry(ctx, k, found[i])
			if err != nil {
				return err
			}
			if ok {
				l.page.Entries = append(l.page.Entries, e)
			}
			l.lastKey = k.Key
			size += found[i].ValueBytes()
		}
		if !l.req.Values {
			l.req.Memory.Release(int(read.reservedBytes.Load())) // the page does not keep the objects
		}
		keys = keys[n:]
		l.bytes += size
		if len(l.page.Entries) == l.req.Limit || l.bytes > l.req.maxBytes() {
			l.full = true
			if len(keys) > 0 || s.End != nil {
				l.page.Next = l.lastKey
			}
			return nil
		}
		if size < smallListBatchBytes {
			atOnce *= listBatchGrowth
		}
	}
	return nil
}

// entry returns the list entry of a key, or false if the key has no value.
func (l *listing) entry(ctx context.Context, k coordinator.ScannedKey, o causal.Object) (Entry, bool, error) {
	e := Entry{Key: k.Key}
	withAnswer := l.req.Values || l.req.Meta
	if k.Certain && !withAnswer {
		return e, true, nil
	}
	at, err := l.reading.At(k.Key, o)
	if err != nil {
		return e, false, err
	}
	if !withAnswer {
		// If the siblings cannot be merged now, list the key: at least one of them is a value.
		resp, err := at.Show(ctx, conflict.PathExplain, o)
		return e, resp.Found() || err != nil, nil
	}
	path := conflict.PathRead
	if l.req.Meta {
		path = conflict.PathExplain // browsing does not count as client reads
	}
	resp, err := at.Respond(ctx, path, o)
	if err != nil || !resp.Found() {
		return e, false, err
	}
	if l.req.Meta {
		e.Size = len(resp.Newest().Bytes)
		resp = withoutBytes(resp)
	}
	resp.Inexact = cmp.Or(resp.Inexact, l.page.Inexact)
	e.Answer = &resp
	return e, true, nil
}

// withoutBytes returns a copy of resp with only the metadata of the values.
func withoutBytes(resp coordinator.Response) coordinator.Response {
	if resp.Value != nil {
		v := *resp.Value
		v.Bytes = nil
		resp.Value = &v
	}
	resp.Siblings = slices.Clone(resp.Siblings)
	for i := range resp.Siblings {
		resp.Siblings[i].Bytes = nil
	}
	return resp
}
