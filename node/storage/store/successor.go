package store

import (
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
)

// Each replica of a batch would join, encode and hash every object, and get what the coordinator already has. So the
// coordinator sends its hashes, and a replica that has the same previous object stores the new one as it is.
//
// Example: n1 replaces a:1 by a:2. n2 has a:1, and stores the bytes and the hashes of n1. n3 has a:1 and its sibling
// b:1, which is another object. It joins, and keeps a:2 and b:1.
//
// Invariant: a wrong Succession cannot change what a record holds, or where it is stored. The store compares the
// contexts itself, and takes only the hashes for the index and the tree on trust. CheckTree repairs both.

// Successor is an object that another node has stored in place of an earlier one.
type Successor struct {
	record.Succession
	Object causal.Object
	// Encoded is the encoding of Object.
	Encoded  []byte
	Receipts []causal.Receipt
}

// isSucceededBy reports whether m.Successor is the result of m.Update for the current object, and its hashes describe c.
func (c *change) isSucceededBy(m *Mutation, current causal.Object) bool {
	if m.Successor == nil || c.damaged {
		return false
	}
	isSameObject := c.from.hash == m.Successor.Previous
	// The hashes imply this, unless one of them is wrong.
	isSuperseded := current.IsZero() || current.Context.Equal(m.Replaces)
	// A join would keep a version with a history as an ancestor.
	return isSameObject && isSuperseded && !current.HasHistory()
}

// treeChange returns what a change adds to the digest of its branch. It completes c.succession.
func (c *change) treeChange() merkle.Digest {
	if c.succession.IsZero() {
		d := merkle.Item(c.ref.Key, c.to.hash).Sub(merkle.Item(c.ref.Key, c.from.hash))
		c.succession = record.Succession{Previous: c.from.hash, Hash: c.to.hash, TreeChange: d.Sum}
		return d
	}
	d := merkle.Digest{Sum: c.succession.TreeChange}
	if c.from.hash == (causal.Hash{}) {
		d.Count = 1
	}
	return d
}
