package replica

import "dynamo/node/wire"

// A node of release 0.4 raises a number on its disk after it has voted, and sends this mark to the other
// members. If they know a higher mark than its disk has, it takes the disk for a snapshot. This release only
// keeps the marks of such nodes.

// metaMarkOf, followed by the ID of another node, is the name of that node's mark in the metadata.
const metaMarkOf = "vote-mark/"

// keepMark stores another node's mark, unless it knows a higher one.
func (v *Voter) keepMark(from string, m *wire.VoteMark) error {
	v.markLock <- struct{}{}
	defer func() { <-v.markLock }()
	known, err := v.loadNumber(metaMarkOf + from)
	if err == nil && known >= m.Mark {
		return nil
	}
	return v.storeNumber(metaMarkOf+from, m.Mark)
}
