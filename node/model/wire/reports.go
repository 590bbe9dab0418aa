package wire

import "encoding/binary"

// This file has the diagnostic messages. Reports are JSON so that releases can add fields. A
// release that does not know a message answers bad_request.

// Inspect requests a node's own object and each of its hints for a key. The payload is a target.
type Inspect struct{ Target }

// InspectReply answers Inspect.
//
//	inspectReply := bytes own  uvarint count  count * (bytes for  bytes object)
type InspectReply struct {
	// Own is the node's own copy, nil if there is none.
	Own   []byte
	Hints []InspectHint
}

// InspectHint is a hint stored for the node For.
type InspectHint struct {
	For    string
	Object []byte
}

// AppendTo implements Message.
func (m *InspectReply) AppendTo(dst []byte) []byte {
	dst = AppendBytes(dst, m.Own)
	dst = binary.AppendUvarint(dst, uint64(len(m.Hints)))
	for _, h := range m.Hints {
		dst = AppendBytes(AppendBytes(dst, h.For), h.Object)
	}
	return dst
}

func (d *Decoder) inspectReply() *InspectReply {
	m := &InspectReply{Own: d.Blob()}
	for n := d.Count(2); n > 0 && d.err == nil; n-- {
		m.Hints = append(m.Hints, InspectHint{d.String(), d.Blob()})
	}
	return m
}

// Pasts asks which versions each sibling of a key replaced. The payload is a target.
type Pasts struct{ Target }

// PastsReply answers Pasts. Report has the dots that each sibling replaced, as far as the member
// remembers them. It is encoded as one byte string.
type PastsReply struct{ Report []byte }

// Health asks a member for a report on itself.
type Health struct{}

// HealthReply answers Health: bytes report.
type HealthReply struct{ Report []byte }

// Census asks a member how many keys it holds of each keyspace and partition.
type Census struct{}

// CensusReply answers Census: bytes report.
type CensusReply struct{ Report []byte }

// Clock asks a member for the time of its own clock.
type Clock struct{}

// TrustedTime asks a member for the time up to which it drops expired values. The answer is 0 if the member
// has no such time yet.
type TrustedTime struct{}

// Kind implements Message.
func (*TrustedTime) Kind() Kind { return KindTrustedTime }

// AppendTo implements Message.
func (*TrustedTime) AppendTo(dst []byte) []byte { return dst }

// ClockReply answers Clock and TrustedTime: uvarint unixMs.
type ClockReply struct{ UnixMs uint64 }

// maxUnixMs is an upper bound on plausible clock readings.
const maxUnixMs = 1 << 46

func (d *Decoder) clockReply() *ClockReply {
	m := &ClockReply{d.Uvarint()}
	if m.UnixMs > maxUnixMs {
		d.Fail("time out of range")
	}
	return m
}

// AppendTo implements Message.
func (*Clock) AppendTo(dst []byte) []byte         { return dst }
func (m *ClockReply) AppendTo(dst []byte) []byte  { return binary.AppendUvarint(dst, m.UnixMs) }
func (*Census) AppendTo(dst []byte) []byte        { return dst }
func (m *CensusReply) AppendTo(dst []byte) []byte { return AppendBytes(dst, m.Report) }
func (m *Inspect) AppendTo(dst []byte) []byte     { return m.Target.appendTo(dst) }
func (m *Pasts) AppendTo(dst []byte) []byte       { return m.Target.appendTo(dst) }
func (m *PastsReply) AppendTo(dst []byte) []byte  { return AppendBytes(dst, m.Report) }
func (*Health) AppendTo(dst []byte) []byte        { return dst }
func (m *HealthReply) AppendTo(dst []byte) []byte { return AppendBytes(dst, m.Report) }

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
func (*ClockReply) Kind() Kind   { return KindClockReply }
