package wire

// Usage asks a member what each keyspace uses of it.
type Usage struct{}

// UsageReply answers Usage.
type UsageReply struct{ Report []byte }

func (m *UsageReply) code(c *codec) { c.blob(&m.Report) }

// Kind implements Message.
func (*Usage) Kind() Kind      { return KindUsage }
func (*UsageReply) Kind() Kind { return KindUsageReply }

// AppendTo implements Message.
func (*Usage) AppendTo(dst []byte) []byte        { return dst }
func (m *UsageReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
