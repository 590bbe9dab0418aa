package replica

import (
	"bytes"
	"fmt"

	"dynamo/node/model/causal"
)

// This file finds the value of a dot when it is needed as the source of a delta. The value is in the
// key's replica or hints, or in the version log, where it may itself be a delta (causal/packed_log.go).
//
// A missing or damaged link makes the value unavailable on this node. It never gives another value,
// because each delta has the checksum of its target.
//
// For example, the object has v9, and the log has v7 → v8 → v9. To find v7, a chainReader reads the entries
// of v7 and v8, takes v9 from the object, and then builds v8 and v7.

// maxLogChain bounds the deltas that are applied for one logged version. It is above
// causal.MaxChainLength because garbage collection shrinks histories, which extends a chain.
const maxLogChain = 4 * causal.MaxChainLength

// chainReader finds the values of one key's versions. It is not safe for concurrent use.
type chainReader struct {
	store    Store
	keyspace uint64
	// copies were read before the log, because versions move from them to the log.
	copies   []Copy
	maxLinks int
	// known has the values that the caller has passed to remember, and broken the dots of failed walks.
	known  map[causal.Dot][]byte
	broken map[causal.Dot]bool
	// err is the first failure to read the log.
	err error
}

func (r *Replica) newChainReader(keyspace uint64, copies []Copy, maxLinks int) *chainReader {
	return &chainReader{store: r.opts.Store, keyspace: keyspace, copies: copies, maxLinks: maxLinks}
}

// remember lets later walks end at a dot.
func (c *chainReader) remember(d causal.Dot, value []byte) {
	if c.known == nil {
		c.known = make(map[causal.Dot][]byte)
	}
	c.known[d] = value
}

// find is a causal.SourceFinder.
func (c *chainReader) find(d causal.Dot) ([]byte, bool) {
	links, value, ok := c.walk(d)
	for ok && len(links) > 0 {
		v, err := links[len(links)-1].Unpack(func(causal.Dot) ([]byte, bool) { return value, true })
		ok = err == nil
		if ok {
			value, links = v.Bytes, links[:len(links)-1]
		}
	}
	if ok {
		return value, true
	}
	if c.broken == nil {
		c.broken = make(map[causal.Dot]bool)
	}
	for _, link := range links {
		c.broken[link.Outline.Dot()] = true
	}
	return nil, false
}

// walk follows the chain from a dot to the first whole value, and returns the packed entries on the way.
func (c *chainReader) walk(d causal.Dot) (links []causal.PackedEntry, whole []byte, ok bool) {
	for !c.broken[d] {
		if value, ok := c.known[d]; ok {
			return links, value, true
		}
		for i := range c.copies {
			if value, ok := c.copies[i].Object.FindSource(d); ok {
				return links, value, true
			}
		}
		entry := c.readEntry(d)
		if !causal.IsPackedEntry(entry) {
			v, err := causal.DecodeLogEntry(entry)
			source, isSource := v.AsSource()
			return links, source.Bytes, err == nil && isSource
		}
		link, err := causal.DecodePackedEntry(entry)
		if err != nil || len(links) == c.maxLinks {
			break
		}
		links = append(links, link)
		d = link.Source
	}
	return links, nil, false
}

// readEntry returns the log entry of a dot, or nil.
func (c *chainReader) readEntry(d causal.Dot) (entry []byte) {
	err := c.store.History(c.keyspace, causal.DotsOf(d), func(_ causal.Dot, stored []byte) bool {
		entry = bytes.Clone(stored)
		return false
	})
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("read version log: %w", err)
	}
	return entry
}
