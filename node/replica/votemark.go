package replica

import (
	"encoding/binary"
	"fmt"

	"dynamo/node/wire"
)

// A snapshot of a running node looks like its disk after a crash, but lacks the later votes. To tell
// them apart, a node raises a number on its disk soon after it has accepted proposals, and sends this
// mark to the other members. A disk whose mark is below one that they know has lost votes.

const (
	metaMark = "vote-mark"
	// metaMarkOf is followed by the id of another node.
	metaMarkOf = "vote-mark/"
)

// Accepted receives a value after this node has accepted a proposal.
func (v *Voter) Accepted() <-chan struct{} { return v.accepted }

// Mark returns this disk's mark, which is 0 if it has none.
func (v *Voter) Mark() (uint64, error) { return v.loadNumber(metaMark) }

// RaiseMark durably makes this disk's mark higher than before, and at least least.
func (v *Voter) RaiseMark(least uint64) (uint64, error) {
	v.marking <- struct{}{}
	defer func() { <-v.marking }()
	mark, err := v.Mark()
	if err != nil {
		return 0, err
	}
	mark = max(mark+1, least)
	return mark, v.storeNumber(metaMark, mark)
}

// keepMark stores another node's mark, unless it knows a higher one.
func (v *Voter) keepMark(from string, m *wire.VoteMark) error {
	v.marking <- struct{}{}
	defer func() { <-v.marking }()
	if known, err := v.loadNumber(metaMarkOf + from); err == nil && known >= m.Mark {
		return nil
	}
	return v.storeNumber(metaMarkOf+from, m.Mark)
}

// loadNumber returns the number in the metadata with this name, or 0.
func (v *Voter) loadNumber(name string) (uint64, error) {
	b, _, err := v.opts.Store.Meta(name)
	if err != nil {
		return 0, fmt.Errorf("load %s: %w", name, err)
	}
	n, _ := binary.Uvarint(b)
	return n, nil
}

func (v *Voter) storeNumber(name string, n uint64) error {
	if err := v.opts.Store.PutMeta(name, binary.AppendUvarint(nil, n)); err != nil {
		return fmt.Errorf("store %s: %w", name, err)
	}
	return nil
}
