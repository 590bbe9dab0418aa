package wire

import "dynamo/node/model/causal"

// Kind implements Message.
func (*Runs) Kind() Kind      { return KindRuns }
func (*RunsReply) Kind() Kind { return KindRunsReply }

// AppendTo implements Message.
func (m *Runs) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *RunsReply) AppendTo(dst []byte) []byte { return encode(dst, m) }

// Runs asks the node with the queues of some keys to store writes of a batch, those of each key in order. The sender
// has looked for their receipts, and any that it has found are on the receiver too. Like [Mint], it needs a [Claim].
type Runs struct {
	Claim uint64
	Runs  []*Run
}

// Run has consecutive writes of one key.
type Run struct {
	// Seen are the versions that the sender has found on a majority of the primaries.
	Seen    causal.Dots
	Changes []*Change
}

func (m *Runs) code(c *codec) {
	c.uvarint(&m.Claim)
	for run := range items(c, &m.Runs) {
		run.code(c)
	}
}

func (m *Run) code(c *codec) {
	c.dots(&m.Seen)
	for change := range items(c, &m.Changes) {
		change.code(c)
	}
}

// RunsReply has one result for each change of a Runs.
type RunsReply struct{ Results []*RunResult }

// RunResult is the result of one change. If it has an Object, the sender must replicate that with Receipts. If it has
// no Object or Failure and is not Complete, the node has stored nothing.
type RunResult struct {
	Minted
	// Complete means that the change has succeeded, and needs no further replication.
	Complete bool
	// Postponed means that the node had no time for the change.
	Postponed bool
	Receipts  []causal.Receipt
}

func (m *RunsReply) code(c *codec) {
	for result := range items(c, &m.Results) {
		c.flags(&result.Postponed, &result.Replayed, &result.Complete)
		c.string(&result.Quorum)
		c.dots(&result.Deferred)
		c.receipts(&result.Receipts)
		result.Minted.code(c)
	}
}
