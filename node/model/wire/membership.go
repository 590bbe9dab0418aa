package wire

import "dynamo/node/model/ring"

// MoveState requests a member's progress in a membership change. The member answers not_ready
// unless its active rings equal Rings. With Barrier, it first waits for all earlier requests.
type MoveState struct {
	Rings   string
	Barrier bool
	// Copies requests the number of objects in each partition.
	Copies bool
	// Resizes means that the N of a keyspace is changing. Releases without support answer bad_request.
	Resizes bool
}

func (m *MoveState) code(c *codec) {
	c.flags(&m.Barrier, &m.Copies, &m.Resizes)
	c.string(&m.Rings)
}

// MoveStateReply answers MoveState.
type MoveStateReply struct {
	// Process changes when the member restarts, which resets Begun and Whole.
	Process [16]byte
	// Begun is the number of the latest anti-entropy pass. Whole is the number of the latest pass
	// that synchronized all trees with all replicas.
	Begun, Whole uint64
	// Foreign counts objects that the member stores but does not own. Hints counts its hints.
	Foreign, Hints uint64
	// ElapsedMs is how long these rings have been active on the member.
	ElapsedMs uint64
	// CopyBytes is the estimated size of one object.
	CopyBytes uint64
	Copies    []PartitionCopies
}

func (m *MoveStateReply) code(c *codec) {
	c.fixed(m.Process[:])
	c.uvarint(&m.Begun)
	c.uvarint(&m.Whole)
	c.uvarint(&m.Foreign)
	c.uvarint(&m.Hints)
	c.uvarint(&m.ElapsedMs)
	c.uvarint(&m.CopyBytes)
	for p := range each(c, &m.Copies, 5) {
		c.u32((*uint32)(&p.Partition))
		c.uvarint(&p.Copies)
	}
}

// PartitionCopies is the number of objects that a member stores in a partition.
type PartitionCopies struct {
	Partition ring.Partition
	Copies    uint64
}

// MoveProgress asks a member for the figures by which a move is estimated and throttled.
type MoveProgress struct{}

// MoveProgressReply answers MoveProgress.
type MoveProgressReply struct {
	// Fetching means that the member may still lack logged versions or receipts of the current move.
	Fetching bool
	// LogBytes and ReceiptBytes are the sizes of its version log and its receipts. FetchedBytes is how much of both
	// it has received under the active rings.
	LogBytes, ReceiptBytes, FetchedBytes uint64
	// Rate is its limit for background transfers, in bytes per second.
	Rate uint64
	// Requests counts the requests of its clients since its start. LatencyMicros is the sum of their latencies.
	Requests, LatencyMicros uint64
}

func (m *MoveProgressReply) code(c *codec) {
	c.flags(&m.Fetching)
	c.uvarint(&m.LogBytes)
	c.uvarint(&m.ReceiptBytes)
	c.uvarint(&m.FetchedBytes)
	c.uvarint(&m.Rate)
	c.uvarint(&m.Requests)
	c.uvarint(&m.LatencyMicros)
}

// Kind implements Message.
func (*MoveState) Kind() Kind         { return KindMoveState }
func (*MoveStateReply) Kind() Kind    { return KindMoveStateReply }
func (*MoveProgress) Kind() Kind      { return KindMoveProgress }
func (*MoveProgressReply) Kind() Kind { return KindMoveProgressReply }

// AppendTo implements Message.
func (m *MoveState) AppendTo(dst []byte) []byte         { return encode(dst, m) }
func (m *MoveStateReply) AppendTo(dst []byte) []byte    { return encode(dst, m) }
func (*MoveProgress) AppendTo(dst []byte) []byte        { return dst }
func (m *MoveProgressReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
