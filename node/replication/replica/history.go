package replica

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// A reply to wire.History ends when it reaches one of these limits.
const (
	maxHistoryBytes   = 4 << 20
	maxHistoryEntries = 8192
)

// maxHistoryBatchBytes is the size at which a reply to wire.HistoryBatch takes no further key.
const maxHistoryBatchBytes = 1 << 20

// History returns versions of a key from the version log, this node's replica and its hints.
func (r *Replica) History(m *wire.History) (*wire.HistoryReply, error) {
	found, err := r.findVersions(m, r.Inspect)
	if err != nil {
		return nil, err
	}
	return found.reply(), nil
}

// HistoryBatch answers several History requests, as many as fit, but at least one.
func (r *Replica) HistoryBatch(m *wire.HistoryBatch) (*wire.HistoryBatchReply, error) {
	// Inspect reads the disk once for each member, which is wasted on a node without hints.
	inspect := r.inspectReplica
	err := r.opts.Store.ScanHints("", func(store.Hint) bool {
		inspect = r.Inspect
		return false
	})
	if err != nil {
		inspect = r.Inspect
	}
	// A corrupt record must not fail the batch: if it is lost, the gaps of all these keys would never close.
	readableCopies := func(t wire.Target) ([]Copy, error) {
		copies, err := inspect(t)
		if errors.Is(err, store.ErrCorrupt) {
			return nil, nil
		}
		return copies, err
	}
	reply, size := &wire.HistoryBatchReply{}, 0
	for i := 0; i < len(m.Requests) && size < maxHistoryBatchBytes; i++ {
		found, err := r.findVersions(&m.Requests[i], readableCopies)
		if err != nil {
			return nil, err
		}
		reply.Replies = append(reply.Replies, *found.reply())
		size += found.bytes
	}
	return reply, nil
}

// inspectReplica is like Inspect, but leaves out the hints.
func (r *Replica) inspectReplica(t wire.Target) ([]Copy, error) {
	rec, err := r.opts.Store.Get(Ref(r.opts.View(), t, ""))
	return []Copy{{Object: rec.Object}}, err
}

// findVersions returns one page of versions. Unless the request accepts packed entries, it unpacks them,
// and treats those whose chain is broken as missing.
func (r *Replica) findVersions(m *wire.History, inspect func(wire.Target) ([]Copy, error)) (*historyPage, error) {
	request := *m
	for {
		found, err := r.findStored(&request, inspect)
		if err != nil || len(found.packed) == 0 {
			return found, err
		}
		searched := found.dots()
		if err := r.unpackPage(found, inspect); err != nil {
			return nil, err
		}
		if len(found.entries) > 0 || !found.full() {
			return found, nil
		}
		// All entries of a full page were unreadable, but later ones may be intact.
		request.Dots = request.Dots.Minus(searched)
	}
}

// unpackPage replaces the packed entries of a page by whole ones, or removes them.
func (r *Replica) unpackPage(p *historyPage, inspect func(wire.Target) ([]Copy, error)) error {
	copies, err := inspect(p.request.Target)
	if err != nil && !errors.Is(err, store.ErrCorrupt) { // older chains end in the log
		return err
	}
	chains := r.newChainReader(p.request.KeyspaceID, copies, maxLogChain)
	// With the newest entry first, each later walk ends at a value that is already known.
	slices.SortFunc(p.packed, func(a, b causal.PackedEntry) int { return cmp.Compare(b.HistorySize(), a.HistorySize()) })
	for i := range p.packed {
		d := p.packed[i].Outline.Dot()
		if !causal.IsPackedEntry(p.entries[d]) {
			continue // an object had the version too
		}
		v, err := p.packed[i].Unpack(chains.find)
		if err != nil {
			delete(p.entries, d)
			continue
		}
		chains.remember(d, v.Bytes)
		p.entries[d] = causal.AppendLogEntry(nil, v)
	}
	return chains.err
}

// findStored searches the version log, and then the copies that inspect returns.
func (r *Replica) findStored(m *wire.History, inspect func(wire.Target) ([]Copy, error)) (*historyPage, error) {
	found := &historyPage{request: m, entries: make(map[causal.Dot][]byte)}
	if err := r.opts.Store.History(m.KeyspaceID, m.Dots, found.add); err != nil {
		return nil, fmt.Errorf("read version log: %w", err)
	}
	if found.full() || !m.Dots.Exceeds(uint64(len(found.entries))) {
		return found, nil
	}
	copies, err := inspect(m.Target)
	if err != nil {
		return nil, err
	}
	for _, c := range copies {
		for v := range c.Object.Traced().All() {
			if v.History != nil && m.Dots.Contains(v.Dot()) && !found.full() {
				found.add(v.Dot(), causal.AppendLogEntry(nil, *v))
			}
		}
	}
	// Read the log again: a version may have moved there from its object after the first read.
	if err := r.opts.Store.History(m.KeyspaceID, m.Dots.Minus(found.dots()), found.add); err != nil {
		return nil, fmt.Errorf("read version log: %w", err)
	}
	return found, nil
}

// historyPage collects the entries of one reply.
type historyPage struct {
	request *wire.History
	entries map[causal.Dot][]byte
	// bytes and count measure the reply. They include the entries that unpackPage removes.
	bytes, count int
	// packed are the entries that have to be unpacked for the request.
	packed []causal.PackedEntry
}

// add copies an entry and reports whether there is room for more.
func (p *historyPage) add(d causal.Dot, entry []byte) bool {
	if !p.request.Values {
		entry = entry[:min(len(entry), causal.SummaryBytes)]
	}
	entry = bytes.Clone(entry)
	size := len(entry)
	if causal.IsPackedEntry(entry) && !p.request.Packed {
		packed, err := causal.DecodePackedEntry(entry)
		if err != nil || packed.Outline.Dot() != d {
			return true // a damaged entry counts as missing
		}
		p.packed = append(p.packed, packed)
		size = packed.UnpackedBytes()
	}
	p.entries[d] = entry
	p.bytes += size
	p.count++
	return !p.full()
}

func (p *historyPage) full() bool {
	return p.bytes >= maxHistoryBytes || p.count >= maxHistoryEntries
}

func (p *historyPage) dots() causal.Dots {
	return causal.DotsOf(slices.Collect(maps.Keys(p.entries))...)
}

func (p *historyPage) reply() *wire.HistoryReply {
	reply := &wire.HistoryReply{Dots: p.dots(), More: p.full()}
	for d := range reply.Dots.All() {
		reply.Entries = append(reply.Entries, p.entries[d])
	}
	return reply
}

// evicted returns the versions to append to the version log when an object changes from before to
// after. These are the versions that the object dropped, and the previously unseen versions of
// incoming that did not fit into the past of after.
func evicted(before, incoming, after causal.Object) []causal.Version {
	if !after.HasHistory() {
		return nil
	}
	return dropped(before, incoming, after)
}

// replaced is like evicted, but for lww. Its objects have one version and no history, so the log gets
// the context as the history.
func replaced(before, incoming, after causal.Object) []causal.Version {
	return dropped(before.Traced(), incoming.Traced(), after)
}

func dropped(before, incoming, after causal.Object) []causal.Version {
	out := before.NotIn(after)
	if before.Context.Covers(incoming.Context) {
		return out
	}
	seen := func(v causal.Version) bool { return v.Label.SeenBy(before.Context) }
	return append(out, slices.DeleteFunc(incoming.NotIn(after), seen)...)
}
