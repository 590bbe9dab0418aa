package coordinator

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/node/causal"
	"dynamo/node/conflict"
	"dynamo/node/peer"
	"dynamo/node/wire"
)

const (
	// maxListBytes ends a page early whose values take more.
	maxListBytes = 16 << 20
	// firstObjects is how many objects are read at first, and growObjects how many times more after that, as long as they take less
	// than smallObjects: so many large ones are never in memory at once.
	firstObjects = 16
	growObjects  = 4
	smallObjects = 1 << 20
)

// List returns one page of a keyspace's live keys in byte order over the whole cluster. It needs R replicas of every partition. A page
// that takes long ends before it is full, and the next one goes on from there.
func (c *Coordinator) List(ctx context.Context, req ListRequest) (ListPage, error) {
	generation, err := c.begin()
	if err != nil {
		return ListPage{}, err
	}
	defer c.end(generation)
	p, err := c.plan(req.Keyspace, []byte{0}, req.Options)
	if err != nil {
		return ListPage{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // members that are not waited for
	l := listing{c: c, p: p, req: req}
	half := time.Duration(0)
	if deadline, ok := ctx.Deadline(); ok {
		half = time.Until(deadline) / 2
	}
	for after := req.After; ; {
		s, err := c.scanKeys(ctx, p, scanRequest{prefix: req.Prefix, after: after, limit: req.Limit - len(l.page.Entries)})
		if err == nil {
			err = l.add(ctx, s)
		}
		if l.page.Next == nil && err == nil {
			l.page.Next = s.end
		}
		deadline, timed := ctx.Deadline()
		switch {
		case err != nil && l.read == nil:
			return ListPage{}, AsError(err)
		case err != nil:
			l.page.Next = l.read
			return l.page, nil
		case l.full || l.page.Next == nil || timed && time.Until(deadline) < half:
			return l.page, nil
		}
		after, l.page.Next = l.page.Next, nil
		l.read = after
	}
}

// listing is one page in the making.
type listing struct {
	c    *Coordinator
	p    plan
	req  ListRequest
	page ListPage
	// full says that nothing more fits.
	full bool
	// read is up to where the page is complete; nil at its beginning.
	read  []byte
	bytes int
}

// add puts the keys of one sweep on the page, as many as fit.
func (l *listing) add(ctx context.Context, s scanResult) error {
	objects := l.req.Values || l.req.Meta
	atOnce := firstObjects
	if !objects {
		atOnce = l.req.Limit
	}
	keys := slices.DeleteFunc(s.keys, func(k scannedKey) bool { return k.stands == gone })
	for len(keys) > 0 {
		n := min(len(keys), atOnce, l.req.Limit-len(l.page.Entries))
		found, err := l.c.objects(ctx, l.p, keys[:n], objects)
		if err != nil {
			return err
		}
		size := 0
		for i, k := range keys[:n] {
			if e, ok := l.entry(ctx, k, found[i]); ok {
				l.page.Entries = append(l.page.Entries, e)
			}
			size += found[i].ValueBytes()
		}
		l.read, keys = keys[n-1].key, keys[n:]
		if l.bytes += size; len(l.page.Entries) == l.req.Limit || l.bytes > maxListBytes {
			if l.full = true; len(keys) > 0 || s.end != nil {
				l.page.Next = l.read
			}
			return nil
		}
		if size < smallObjects {
			atOnce *= growObjects
		}
	}
	return nil
}

// entry is what the page says of a key; false if there is no value.
func (l *listing) entry(ctx context.Context, k scannedKey, o causal.Object) (ListEntry, bool) {
	e := ListEntry{Key: k.key}
	p := l.p
	p.target.Key = k.key
	if !l.req.Values && !l.req.Meta {
		return e, k.certain || l.c.show(ctx, conflict.PathExplain, p, o, false).Found()
	}
	path := conflict.PathRead
	if l.req.Meta {
		path = conflict.PathExplain // clients ask for values, people for what there is
	}
	a := l.c.respond(ctx, path, p, o, false)
	if !a.Found() {
		return e, false
	}
	if l.req.Meta {
		e.Size = len(a.Newest().Bytes)
		a = a.withoutBytes()
	}
	e.Answer = &a
	return e, true
}

// objects returns those of some keys: of all, or only of those that have to be read to know whether there is a value. Where R replicas
// have the same one, one copy serves, this node's if it has one.
func (c *Coordinator) objects(ctx context.Context, p plan, keys []scannedKey, all bool) ([]causal.Object, error) {
	out, errs := make([]causal.Object, len(keys)), make([]error, len(keys))
	remote := make(map[string][]int)
	var odd []int
	for i, k := range keys {
		switch {
		case k.certain && !all:
		case k.hash == causal.Hash{}:
			odd = append(odd, i)
		default:
			t := p.target
			t.Key = k.key
			if slices.ContainsFunc(k.place.sets, func(set ownerSet) bool { return slices.Contains(set.nodes, c.s.Self) }) {
				if o, h, err := c.s.Local.ReadHashed(t, false); err == nil && h == k.hash {
					out[i] = o
					continue
				}
			}
			from := k.holders[i%len(k.holders)]
			remote[from] = append(remote[from], i)
		}
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	for node, at := range remote {
		wg.Go(func() {
			left := c.copies(ctx, node, p, keys, at, out)
			mu.Lock()
			defer mu.Unlock()
			odd = append(odd, left...)
		})
	}
	wg.Wait()
	forEachLimit(len(odd), maxParallelReads, func(j int) {
		i := odd[j]
		q, err := c.plan(p.keyspace.Name, keys[i].key, Options{R: p.askedR, PrimariesOnly: !p.sloppy})
		if err == nil {
			out[i], err = c.read(ctx, q)
		}
		errs[i] = err
	})
	return out, cmp.Or(errs...)
}

// copies takes the objects of some keys from one member, and returns the keys for which it has not the one that is wanted.
func (c *Coordinator) copies(ctx context.Context, node string, p plan, keys []scannedKey, at []int, out []causal.Object) (left []int) {
	m := &wire.ObjectsGet{KeyspaceID: p.keyspace.ID()}
	for _, i := range at {
		m.Keys = append(m.Keys, keys[i].key)
	}
	for len(at) > 0 {
		r, err := peer.As[*wire.ObjectsReply](c.call(ctx, node, m))
		if err != nil || len(r.Entries) == 0 || len(r.Entries) > len(at) {
			return append(left, at...)
		}
		for j, e := range r.Entries {
			i := at[j]
			o, err := causal.DecodeObject(e.Object)
			if err != nil || causal.HashOf(e.Object) != keys[i].hash {
				left = append(left, i)
				continue
			}
			out[i] = o
		}
		at = at[len(r.Entries):]
		m = &wire.ObjectsGet{KeyspaceID: m.KeyspaceID, Keys: m.Keys[len(r.Entries):]}
	}
	return left
}
