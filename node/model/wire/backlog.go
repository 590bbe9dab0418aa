package wire

// The smallest encodings of a History and a HistoryReply.
const (
	minHistoryBytes      = 12
	minHistoryReplyBytes = 3
)

// HistoryBatch asks for the versions of several keys, to fill gaps in the sender's version log.
type HistoryBatch struct{ Requests []History }

func (m *HistoryBatch) code(c *codec) {
	for request := range each(c, &m.Requests, minHistoryBytes) {
		request.code(c)
	}
}

// HistoryBatchReply answers the first requests of a HistoryBatch: as many as fit, but at least one.
type HistoryBatchReply struct{ Replies []HistoryReply }

func (m *HistoryBatchReply) code(c *codec) {
	for reply := range each(c, &m.Replies, minHistoryReplyBytes) {
		reply.code(c)
	}
}

// Backlog asks a member what it has yet to fetch from the others, apart from objects.
type Backlog struct{}

// BacklogReply answers Backlog. A busy member may never be without gaps, so a caller notes GapsOpened,
// and waits until GapsClosed of the same Process has reached it.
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

func (m *BacklogReply) code(c *codec) {
	c.fixed(m.Process[:])
	c.uvarint(&m.GapsOpened)
	c.uvarint(&m.GapsClosed)
	c.uvarint(&m.MissingModules)
}

// Kind implements Message.
func (*HistoryBatch) Kind() Kind      { return KindHistoryBatch }
func (*HistoryBatchReply) Kind() Kind { return KindHistoryBatchReply }
func (*Backlog) Kind() Kind           { return KindBacklog }
func (*BacklogReply) Kind() Kind      { return KindBacklogReply }

// AppendTo implements Message.
func (m *HistoryBatch) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *HistoryBatchReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
func (*Backlog) AppendTo(dst []byte) []byte             { return dst }
func (m *BacklogReply) AppendTo(dst []byte) []byte      { return encode(dst, m) }
