package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
)

// Kind implements Message.
func (*Runs) Kind() Kind      { return KindRuns }
func (*RunsReply) Kind() Kind { return KindRunsReply }

// Runs asks the node with the queues of some keys to store writes of a batch, those of each key in order. The sender
// has looked for their receipts, and any that it has found are on the receiver too. Like [Mint], it needs a [Claim].
//
//	runs := uvarint claim  items of run
//	run  := dots seen  items of change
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

// AppendTo implements Message.
func (m *Runs) AppendTo(dst []byte) []byte {
	return appendItems(binary.AppendUvarint(dst, m.Claim), m.Runs)
}

// AppendTo appends the encoding of m.
func (m *Run) AppendTo(dst []byte) []byte {
	return appendItems(causal.AppendDots(dst, m.Seen), m.Changes)
}

func (d *Decoder) runs() *Runs { return &Runs{d.Uvarint(), decodeItems(d, (*Decoder).run)} }
func (d *Decoder) run() *Run   { return &Run{d.dots(), decodeItems(d, (*Decoder).change)} }

// RunsReply has one result for each change of a Runs.
//
//	runsReply := items of runResult
//	runResult := u8 flags (1 postponed, 2 replayed, 4 complete)  bytes quorum  dots deferred  receipts  minted
type RunsReply struct{ Results []*RunResult }

// RunResult is the result of one change. If it has an Object, the sender must replicate that with Receipts. If it has
// no Object or Failure and is not Complete, the node has stored nothing.
type RunResult struct {
	Minted
	// Complete means that the change has succeeded, and needs no further replication.
	Complete bool
	// Postponed means that the node had no time for the change. Replayed marks a retry.
	Postponed, Replayed bool
	// Quorum is the value of X-Dynamo-Quorum.
	Quorum string
	// Deferred is as in [ChangeReply].
	Deferred causal.Dots
	Receipts []causal.Receipt
}

// AppendTo implements Message.
func (m *RunsReply) AppendTo(dst []byte) []byte { return appendItems(dst, m.Results) }

// AppendTo appends the encoding of m.
func (m *RunResult) AppendTo(dst []byte) []byte {
	dst = AppendBytes(AppendFlags(dst, m.Postponed, m.Replayed, m.Complete), m.Quorum)
	dst = appendReceipts(causal.AppendDots(dst, m.Deferred), m.Receipts)
	return m.Minted.AppendTo(dst)
}

func (d *Decoder) runsReply() *RunsReply { return &RunsReply{decodeItems(d, (*Decoder).runResult)} }

func (d *Decoder) runResult() *RunResult {
	f := d.Flags(3)
	return &RunResult{
		Postponed: f&1 != 0, Replayed: f&2 != 0, Complete: f&4 != 0,
		Quorum: d.String(), Deferred: d.dots(), Receipts: d.receipts(), Minted: *d.minted(),
	}
}
