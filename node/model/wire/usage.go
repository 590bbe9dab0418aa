package wire

// Usage asks a member what each keyspace uses of it.
type Usage struct{}

// Kind implements Message.
func (*Usage) Kind() Kind { return KindUsage }

// AppendTo implements Message.
func (*Usage) AppendTo(dst []byte) []byte { return dst }

// UsageReply answers Usage: bytes report.
type UsageReply struct{ Report []byte }

// Kind implements Message.
func (*UsageReply) Kind() Kind { return KindUsageReply }

// AppendTo implements Message.
func (m *UsageReply) AppendTo(dst []byte) []byte { return AppendBytes(dst, m.Report) }
