package metrics

func (c collector) votes(m sink) {
	s := c.VoteStats()
	for result, v := range map[string]uint64{"stored": s.Stored, "refused": s.Refused} {
		m.counter("conditional_writes_total", "Conditional writes that this node has put to a vote, by result: stored or refused.", v, "result", result)
	}
	m.counter("vote_retries_total", "Rounds that this node has repeated, because another node was deciding the same key or a primary did not vote.", s.Lost)
	m.counter("votes_undecided_total", "Proposals of this node whose writes got 503 with maybe_stored.", s.Undecided)
	m.counter("votes_completed_total", "Proposals of earlier rounds that this node has completed or cancelled.", s.Completed)
	m.gauge("open_proposals", "Proposals that this node has accepted, and that are not known to be stored. One that stays lacks a majority, and holds up garbage collection of its partition.", float64(s.Open))
}
