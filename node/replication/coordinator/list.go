package coordinator

// A page of a listing is built from one or more scans (scan.go). A scan tells for most keys whether they have
// a value. The listing reads a key only if its replicas differ, or if the client wants the values.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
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

// List returns one page of a keyspace's live keys in byte order. It needs R replicas of every
// partition. A slow listing returns a partial page.
func (c *Coordinator) List(ctx context.Context, req ListRequest) (ListPage, error) {
	p, err := c.open(req.Keyspace, anyKey(), req.Options)
	if err != nil {
		return ListPage{}, err
	}
	defer c.end(p.Generation)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the calls to members that were not needed
	l := listing{c: c, p: p, req: req}
	// Another scan starts only in the first half of the time, so that a slow page ends early and does not fail.
	half := time.Duration(0)
	if deadline, ok := ctx.Deadline(); ok {
		half = time.Until(deadline) / 2
	}
	for after := req.After; ; {
		s, err := c.scanner.scan(ctx, p, scanRequest{prefix: req.Prefix, after: after, limit: req.Limit - len(l.page.Entries)})
		if err == nil {
			err = l.add(ctx, s)
		}
		if l.page.Next == nil && err == nil {
			l.page.Next = s.end
		}
		deadline, hasDeadline := ctx.Deadline()
		outOfTime := hasDeadline && time.Until(deadline) < half
		switch {
		case err != nil && l.lastKey == nil:
			return ListPage{}, AsError(err)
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
	c    *Coordinator
	p    requestPlan
	req  ListRequest
	page ListPage
	// full means that the page has reached its limit of keys or bytes.
	full bool
	// lastKey is the last key that has been processed, or nil at the start.
	lastKey []byte
	bytes   int
}

func (l *listing) maxBytes() int { return min(cmp.Or(l.req.MaxBytes, maxListBytes), maxListBytes) }

// add appends the keys of one scan until the page is full.
func (l *listing) add(ctx context.Context, s scanResult) error {
	l.page.Inexact = markPartial(l.page.Inexact, s.partial)
	needsObjects := l.req.Values || l.req.Meta
	atOnce := initialListBatch
	if !needsObjects {
		atOnce = l.req.Limit
	}
	keys := slices.DeleteFunc(s.keys, func(k scannedKey) bool { return k.status == keyAbsent })
	for len(keys) > 0 {
		n := min(len(keys), atOnce, l.req.Limit-len(l.page.Entries))
		read := newListRead(l, keys[:n])
		found, err := read.run(ctx, needsObjects)
		if err != nil {
			return err
		}
		l.page.Inexact = markPartial(l.page.Inexact, read.partial.Load())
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
			l.lastKey = k.key
			size += found[i].ValueBytes()
		}
		if !l.req.Values {
			l.req.Memory.Release(int(read.reservedBytes.Load())) // the page does not keep the objects
		}
		keys = keys[n:]
		l.bytes += size
		if len(l.page.Entries) == l.req.Limit || l.bytes > l.maxBytes() {
			l.full = true
			if len(keys) > 0 || s.end != nil {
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
func (l *listing) entry(ctx context.Context, k scannedKey, o causal.Object) (ListEntry, bool, error) {
	e := ListEntry{Key: k.key}
	withAnswer := l.req.Values || l.req.Meta
	if k.certain && !withAnswer {
		return e, true, nil
	}
	p, err := l.planFor(k.key, o)
	if err != nil {
		return e, false, err
	}
	if !withAnswer {
		// If the siblings cannot be merged now, list the key: at least one of them is a value.
		resp, _, err := l.c.show(ctx, conflict.PathExplain, p, o, false)
		return e, resp.Found() || err != nil, nil
	}
	path := conflict.PathRead
	if l.req.Meta {
		path = conflict.PathExplain // browsing does not count as client reads
	}
	resp, err := l.c.respond(ctx, path, p, o, false)
	if err != nil || !resp.Found() {
		return e, false, err
	}
	if l.req.Meta {
		e.Size = len(resp.Newest().Bytes)
		resp = resp.withoutBytes()
	}
	resp.Inexact = cmp.Or(resp.Inexact, l.page.Inexact)
	e.Answer = &resp
	return e, true, nil
}

// planFor returns the plan with which to show o. Only a merge needs the replicas of the key itself.
func (l *listing) planFor(key []byte, o causal.Object) (requestPlan, error) {
	p := l.p
	p.Target.Key = key
	if !o.NeedsMerge() {
		return p, nil
	}
	p, err := l.c.plan(l.p.Generation, l.req.Keyspace, key, l.req.Options)
	p.NowMs = l.p.NowMs
	return p, err
}
