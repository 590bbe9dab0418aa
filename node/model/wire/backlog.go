package wire

import "encoding/binary"

// Kind implements Message.
func (*HistoryBatch) Kind() Kind      { return KindHistoryBatch }
func (*HistoryBatchReply) Kind() Kind { return KindHistoryBatchReply }
func (*Backlog) Kind() Kind           { return KindBacklog }
func (*BacklogReply) Kind() Kind      { return KindBacklogReply }

// The smallest encodings of a History and a HistoryReply.
const (
	minHistoryBytes      = 12
	minHistoryReplyBytes = 3
)

// HistoryBatch asks for the versions of several keys, to fill gaps in the sender's version log.
//
//	historyBatch := uvarint count  count * history
type HistoryBatch struct{ Requests []History }

// AppendTo implements Message.
func (m *HistoryBatch) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Requests)))
	for i := range m.Requests {
		dst = m.Requests[i].AppendTo(dst)
	}
	return dst
}

func (d *Decoder) historyBatch() *HistoryBatch {
	m := &HistoryBatch{}
	for n := d.Count(minHistoryBytes); n > 0 && d.err == nil; n-- {
		m.Requests = append(m.Requests, *d.history())
	}
	return m
}

// HistoryBatchReply answers the first requests of a HistoryBatch: as many as fit, but at least one.
//
//	historyBatchReply := uvarint count  count * historyReply
type HistoryBatchReply struct{ Replies []HistoryReply }

// AppendTo implements Message.
func (m *HistoryBatchReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Replies)))
	for i := range m.Replies {
		dst = m.Replies[i].AppendTo(dst)
	}
	return dst
}

func (d *Decoder) historyBatchReply() *HistoryBatchReply {
	m := &HistoryBatchReply{}
	for n := d.Count(minHistoryReplyBytes); n > 0 && d.err == nil; n-- {
		m.Replies = append(m.Replies, *d.historyReply())
	}
	return m
}

// Backlog asks a member what it has yet to fetch from the others, apart from objects.
type Backlog struct{}

// AppendTo implements Message.
func (*Backlog) AppendTo(dst []byte) []byte { return dst }

// BacklogReply answers Backlog. A busy member may never be without gaps, so a caller notes GapsOpened,
// and waits until GapsClosed of the same Process has reached it.
//
//	backlogReply := 16 bytes process  uvarint gapsOpened  uvarint gapsClosed  uvarint missingModules
type BacklogReply struct {
	// Process changes when the member restarts, which resets the sequence numbers.
	Process [16]byte
	// GapsOpened is the sequence number of the latest gap in the member's version log. All gaps up to
	// GapsClosed are closed.
	GapsOpened, GapsClosed uint64
	// MissingModules counts the resolver versions that the member must keep, and has yet to fetch. It is at least 1
	// while a starting member compiles the active ones.
	MissingModules uint64
}

// AppendTo implements Message.
func (m *BacklogReply) AppendTo(dst []byte) []byte {
	dst = append(dst, m.Process[:]...)
	for _, n := range []uint64{m.GapsOpened, m.GapsClosed, m.MissingModules} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

func (d *Decoder) backlogReply() *BacklogReply {
	m := &BacklogReply{}
	copy(m.Process[:], d.Take(uint64(len(m.Process))))
	m.GapsOpened, m.GapsClosed, m.MissingModules = d.Uvarint(), d.Uvarint(), d.Uvarint()
	return m
}
