package wire

import "encoding/binary"

// Survey asks a member whether its replicas are complete, and whether it reaches the node Probe
// ("" for none).
//
//	survey := bytes probe
type Survey struct{ Probe string }

// SurveyReply answers Survey.
//
//	surveyReply := u8 flags (1 reached, 2 recovering)  uvarint count  count * bytes unfetched
type SurveyReply struct {
	// Reached means that the probed node answered.
	Reached bool
	// Recovering means that the member's answers do not count toward read quorums yet.
	Recovering bool
	// Unfetched lists the nodes whose data the member must fetch before its replicas count.
	Unfetched []string
}

// AppendTo implements Message.
func (m *Survey) AppendTo(dst []byte) []byte { return AppendBytes(dst, m.Probe) }

// AppendTo implements Message.
func (m *SurveyReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendFlags(dst, m.Reached, m.Recovering), uint64(len(m.Unfetched)))
	for _, id := range m.Unfetched {
		dst = AppendBytes(dst, id)
	}
	return dst
}

func (d *Decoder) surveyReply() *SurveyReply {
	f := d.Flags(2)
	m := &SurveyReply{Reached: f&1 != 0, Recovering: f&2 != 0}
	for n := d.Count(1); n > 0 && d.err == nil; n-- {
		m.Unfetched = append(m.Unfetched, d.String())
	}
	return m
}

// Kind implements Message.
func (*Survey) Kind() Kind      { return KindSurvey }
func (*SurveyReply) Kind() Kind { return KindSurveyReply }
