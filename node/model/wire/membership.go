package wire

import (
	"encoding/binary"

	"dynamo/node/model/ring"
)

// MoveState requests a member's progress in a membership change. The member answers not_ready
// unless its active rings equal Rings. With Barrier, it first waits for all earlier requests.
//
//	moveState := u8 flags (1 barrier, 2 copies, 4 resizes)  bytes rings
type MoveState struct {
	Rings   string
	Barrier bool
	// Copies requests the number of objects in each partition.
	Copies bool
	// Resizes means that the N of a keyspace is changing. Releases without support answer bad_request.
	Resizes bool
}

// AppendTo implements Message.
func (m *MoveState) AppendTo(dst []byte) []byte {
	return AppendBytes(AppendFlags(dst, m.Barrier, m.Copies, m.Resizes), m.Rings)
}

func (d *Decoder) moveState() *MoveState {
	f := d.Flags(3)
	return &MoveState{Barrier: f&1 != 0, Copies: f&2 != 0, Resizes: f&4 != 0, Rings: d.String()}
}

// MoveStateReply answers MoveState.
//
//	moveStateReply := 16 bytes process  uvarint begun  uvarint whole  uvarint foreign  uvarint hints
//	                  uvarint elapsedMs  uvarint copyBytes  uvarint count  count * (u32 partition  uvarint copies)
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

// PartitionCopies is the number of objects that a member stores in a partition.
type PartitionCopies struct {
	Partition ring.Partition
	Copies    uint64
}

// AppendTo implements Message.
func (m *MoveStateReply) AppendTo(dst []byte) []byte {
	dst = append(dst, m.Process[:]...)
	for _, n := range []uint64{m.Begun, m.Whole, m.Foreign, m.Hints, m.ElapsedMs, m.CopyBytes, uint64(len(m.Copies))} {
		dst = binary.AppendUvarint(dst, n)
	}
	for _, c := range m.Copies {
		dst = binary.AppendUvarint(binary.BigEndian.AppendUint32(dst, uint32(c.Partition)), c.Copies)
	}
	return dst
}

func (d *Decoder) moveStateReply() *MoveStateReply {
	m := &MoveStateReply{}
	copy(m.Process[:], d.Take(16))
	for _, n := range []*uint64{&m.Begun, &m.Whole, &m.Foreign, &m.Hints, &m.ElapsedMs, &m.CopyBytes} {
		*n = d.Uvarint()
	}
	for n := d.Count(5); n > 0 && d.err == nil; n-- {
		b := d.Take(4)
		if d.err == nil {
			m.Copies = append(m.Copies, PartitionCopies{ring.Partition(binary.BigEndian.Uint32(b)), d.Uvarint()})
		}
	}
	return m
}

// MoveProgress asks a member for the figures by which a move is estimated and throttled.
type MoveProgress struct{}

// AppendTo implements Message.
func (*MoveProgress) AppendTo(dst []byte) []byte { return dst }

// MoveProgressReply answers MoveProgress.
//
//	moveProgressReply := u8 flags(fetching)  uvarint logBytes  uvarint receiptBytes  uvarint fetchedBytes
//	                     uvarint rate  uvarint requests  uvarint latencyMicros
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

// AppendTo implements Message.
func (m *MoveProgressReply) AppendTo(dst []byte) []byte {
	dst = AppendFlags(dst, m.Fetching)
	for _, n := range []uint64{m.LogBytes, m.ReceiptBytes, m.FetchedBytes, m.Rate, m.Requests, m.LatencyMicros} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

func (d *Decoder) moveProgressReply() *MoveProgressReply {
	m := &MoveProgressReply{Fetching: d.Flags(1) != 0}
	for _, n := range []*uint64{&m.LogBytes, &m.ReceiptBytes, &m.FetchedBytes, &m.Rate, &m.Requests, &m.LatencyMicros} {
		*n = d.Uvarint()
	}
	return m
}

// Kind implements Message.
func (*MoveState) Kind() Kind         { return KindMoveState }
func (*MoveStateReply) Kind() Kind    { return KindMoveStateReply }
func (*MoveProgress) Kind() Kind      { return KindMoveProgress }
func (*MoveProgressReply) Kind() Kind { return KindMoveProgressReply }
