package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"dynamo/internal/slicesx"
)

// Changing the N of a keyspace works like a membership change. Both values are active for a while,
// and a request needs a quorum among the owners for each. The old value is retired together with
// the old rings, under the same conditions. All state is in the keyspace record, so changes made on
// both sides of a network partition are joined as usual.
//
// One record suffices even though a join discards the lesser one. Values are retired only after
// every member has activated that exact record. Any record that can still compete with the result
// is therefore derived from it, and changing N never removes a value. So any two nodes always share
// an active N, and their quorums intersect among its owners.
//
// For example, n1 retires 1 from {1, 3} while n2 concurrently adds 5. Some nodes then use {3} and
// others {1, 3, 5}, and all quorums intersect among the owners for N=3.

// keyspaceBody is the body of a keyspace record. While N is changing, its N, R and W hold the old
// settings (Numbers[0]).
type keyspaceBody struct {
	Keyspace
	// Wanted is the target N.
	Wanted int `json:"wanted,omitempty"`
	// Stamps is Keyspace.stamps.
	Stamps stamps `json:"stamps,omitempty"`
}

func (k Keyspace) body() keyspaceBody {
	b := keyspaceBody{Keyspace: k, Stamps: k.stamps}
	if len(k.Numbers) > 0 {
		b.Wanted = k.N
		b.setCopies(k.Numbers[0])
	}
	return b
}

// check returns an error that wraps ErrInvalid.
func (b keyspaceBody) check() error {
	if err := b.Keyspace.check(); err != nil {
		return err
	}
	known := make(map[int]bool)
	for _, n := range b.Numbers {
		if !n.valid() || known[n.N] {
			return fmt.Errorf("keyspace %s: numbers %v: %w", b.Name, b.Numbers, ErrInvalid)
		}
		known[n.N] = true
	}
	if len(b.Numbers) > 0 && (b.Numbers[0] != b.copies() || !known[b.Wanted]) {
		return fmt.Errorf("keyspace %s: N %d and %d, of %v: %w", b.Name, b.N, b.Wanted, b.Numbers, ErrInvalid)
	}
	return nil
}

func (b keyspaceBody) keyspace() Keyspace {
	k := b.Keyspace
	k.stamps = b.Stamps
	for _, n := range k.Numbers {
		if n.N == b.Wanted {
			k.setCopies(n)
		}
	}
	return k
}

func (c Copies) valid() bool {
	isQuorum := func(n int) bool { return 1 <= n && n <= c.N }
	return isQuorum(c.R) && isQuorum(c.W)
}

func (k *Keyspace) setCopies(c Copies) { k.N, k.R, k.W = c.N, c.R, c.W }
func (k Keyspace) copies() Copies      { return Copies{N: k.N, R: k.R, W: k.W} }

// Resizing reports whether N is changing.
func (k Keyspace) Resizing() bool { return len(k.Numbers) > 0 }

// activeCopies returns the active replication settings. There is at least one.
func (k Keyspace) activeCopies() []Copies {
	if k.Resizing() {
		return k.Numbers
	}
	return []Copies{k.copies()}
}

// maxN returns the largest active N.
func (k Keyspace) maxN() int {
	maxN := k.N
	for _, n := range k.Numbers {
		maxN = max(maxN, n.N)
	}
	return maxN
}

// putResized replaces was with k and updates the list of active N.
func (c *change) putResized(was, k Keyspace) error {
	k.Resized = was.Resized
	if was.Resizing() || was.N != k.N {
		first := was.activeCopies()[0]
		k.Numbers = slicesx.Filter(was.activeCopies(), func(n Copies) bool { return n.N != k.N })
		if first.N == k.N {
			k.Numbers = slices.Insert(k.Numbers, 0, k.copies())
		} else {
			k.Numbers = append(k.Numbers, k.copies())
		}
	}
	if was.N != k.N {
		k.Resized = fmt.Sprintf("%d-%s", c.old.doc.records[keyspaceKey(k.Name)].version+1, c.self)
	}
	return c.updateKeyspace(was, k)
}

// finishResizes retires all but the target N of each keyspace.
func (c *change) finishResizes() error {
	for _, k := range c.old.present {
		if !k.Resizing() {
			continue
		}
		resized := k
		resized.Numbers = nil
		if err := c.putKeyspace(k, resized, c.put); err != nil {
			return err
		}
	}
	return nil
}

// resizeDigest identifies the active values of N, or returns "" if none has ever changed. Every
// change produces a new digest, so a node that missed changes never appears up to date.
func (v *View) resizeDigest() string {
	h, resized := sha256.New(), false
	for _, k := range v.present {
		if k.Resized != "" {
			resized = true
			fmt.Fprint(h, k.Name, " ", k.Generation, " ", k.Resized, " ", k.N)
			for _, n := range k.Numbers {
				fmt.Fprint(h, " ", n.N)
			}
			fmt.Fprintln(h)
		}
	}
	if !resized {
		return ""
	}
	return "n-" + hex.EncodeToString(h.Sum(nil)[:8])
}
