package wire

// This file has the diagnostic messages. Reports are JSON so that releases can add fields. A
// release that does not know a message answers bad_request.

// Inspect requests a node's own object and each of its hints for a key.
type Inspect struct{ Target }

// InspectReply answers Inspect.
type InspectReply struct {
	// Own is the node's own copy, nil if there is none.
	Own   []byte
	Hints []InspectHint
}

func (m *InspectReply) code(c *codec) {
	c.blob(&m.Own)
	for hint := range each(c, &m.Hints, 2) {
		c.string(&hint.For)
		c.blob(&hint.Object)
	}
}

// InspectHint is a hint stored for the node For.
type InspectHint struct {
	For    string
	Object []byte
}

// Pasts asks which versions each sibling of a key replaced.
type Pasts struct{ Target }

// PastsReply answers Pasts. Report has the dots that each sibling replaced, as far as the member
// remembers them.
type PastsReply struct{ Report []byte }

func (m *PastsReply) code(c *codec) { c.blob(&m.Report) }

// Health asks a member for a report on itself.
type Health struct{}

// HealthReply answers Health.
type HealthReply struct{ Report []byte }

func (m *HealthReply) code(c *codec) { c.blob(&m.Report) }

// Census asks a member how many keys it holds of each keyspace and partition.
type Census struct{}

// CensusReply answers Census.
type CensusReply struct{ Report []byte }

func (m *CensusReply) code(c *codec) { c.blob(&m.Report) }

// Clock asks a member for the time of its own clock.
type Clock struct{}

// TrustedTime asks a member for the time up to which it drops expired values. The answer is 0 if the member
// has no such time yet.
type TrustedTime struct{}

// ClockReply answers Clock and TrustedTime.
type ClockReply struct{ UnixMs uint64 }

func (m *ClockReply) code(c *codec) { bounded(c, &m.UnixMs, maxUnixMs) }

// maxUnixMs is an upper bound on plausible clock readings.
const maxUnixMs = 1 << 46

// Kind implements Message.
func (*Inspect) Kind() Kind      { return KindInspect }
func (*InspectReply) Kind() Kind { return KindInspectReply }
func (*Pasts) Kind() Kind        { return KindPasts }
func (*PastsReply) Kind() Kind   { return KindPastsReply }
func (*Health) Kind() Kind       { return KindHealth }
func (*HealthReply) Kind() Kind  { return KindHealthReply }
func (*Census) Kind() Kind       { return KindCensus }
func (*CensusReply) Kind() Kind  { return KindCensusReply }
func (*Clock) Kind() Kind        { return KindClock }
func (*TrustedTime) Kind() Kind  { return KindTrustedTime }
func (*ClockReply) Kind() Kind   { return KindClockReply }

// AppendTo implements Message.
func (m *Inspect) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *InspectReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
func (m *Pasts) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *PastsReply) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (*Health) AppendTo(dst []byte) []byte         { return dst }
func (m *HealthReply) AppendTo(dst []byte) []byte  { return encode(dst, m) }
func (*Census) AppendTo(dst []byte) []byte         { return dst }
func (m *CensusReply) AppendTo(dst []byte) []byte  { return encode(dst, m) }
func (*Clock) AppendTo(dst []byte) []byte          { return dst }
func (*TrustedTime) AppendTo(dst []byte) []byte    { return dst }
func (m *ClockReply) AppendTo(dst []byte) []byte   { return encode(dst, m) }
