package wire

// Survey asks a member whether its replicas are complete, and whether it reaches the node Probe
// ("" for none).
type Survey struct{ Probe string }

func (m *Survey) code(c *codec) { c.string(&m.Probe) }

// SurveyReply answers Survey.
type SurveyReply struct {
	// Reached means that the probed node answered.
	Reached bool
	// Recovering means that the member's answers do not count toward read quorums yet.
	Recovering bool
	// Unfetched lists the nodes whose data the member must fetch before its replicas count.
	Unfetched []string
}

func (m *SurveyReply) code(c *codec) {
	c.flags(&m.Reached, &m.Recovering)
	c.strings(&m.Unfetched)
}

// Kind implements Message.
func (*Survey) Kind() Kind      { return KindSurvey }
func (*SurveyReply) Kind() Kind { return KindSurveyReply }

// AppendTo implements Message.
func (m *Survey) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *SurveyReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
