package wire

import (
	"dynamo/node/model/causal"
	"dynamo/node/model/paxos"
)

// Prepare asks a primary to refuse lower ballots, and for its state of the key.
type Prepare struct {
	// Adds means that the write needs disk space.
	Adds bool
	Target
	Rings  string
	Ballot uint64
	// Released repeats a Release that may still be on its way, or is 0.
	Released uint64
	// Known is the hash of an object that the sender has.
	Known causal.Hash
	// IDs are the writes whose receipts the sender needs.
	IDs []causal.WriteID
}

func (m *Prepare) code(c *codec) {
	c.flags(&m.Adds)
	m.Target.code(c)
	c.string(&m.Rings)
	c.ballot(&m.Ballot)
	c.ballot(&m.Released)
	c.fixed(m.Known[:])
	c.writeIDs(&m.IDs)
}

func (c *codec) ballot(p *uint64) { bounded(c, p, paxos.MaxBallot) }

// Accept asks a primary to keep a proposal durably, without showing it to readers.
type Accept struct {
	Target
	Rings              string
	Ballot, Generation uint64
	// Proposal is an encoded Apply. An empty one only replaces proposals with lower ballots.
	Proposal []byte
}

func (m *Accept) code(c *codec) {
	m.Target.code(c)
	c.string(&m.Rings)
	c.ballot(&m.Ballot)
	c.uvarint(&m.Generation)
	c.blob(&m.Proposal)
}

// Propose is a Prepare with the Accept that would follow it if the promise showed nothing new.
type Propose struct {
	Prepare Prepare
	Accept  Accept
}

func (m *Propose) code(c *codec) {
	m.Prepare.code(c)
	m.Accept.code(c)
}

func (m *Propose) valueBytes() int { return m.Accept.valueBytes() }

// ProposeReply answers Propose.
type ProposeReply struct {
	Outcome paxos.Outcome
	// Promise is the answer to the Prepare. It is nil if the node has accepted, or if it needs a separate Prepare.
	Promise *Vote
}

func (m *ProposeReply) code(c *codec) {
	hasPromise := m.Promise != nil
	c.flags(&hasPromise)
	bounded(c, &m.Outcome, paxos.Accepted)
	if optional(c, &m.Promise, hasPromise) {
		m.Promise.code(c)
	}
}

// DecodeProposal decodes the proposal of an Accept, which must not be empty.
func DecodeProposal(b []byte) (*Apply, error) {
	m, c := new(Apply), decoding(b)
	m.code(c)
	return m, c.End()
}

// Vote answers Prepare and Accept.
type Vote struct {
	// Refused is the promise that stands against the request's ballot, or 0.
	Refused uint64
	// Accepted and Proposal are from the last Accept. Proposal is empty once it is released. A refusal has neither,
	// and uses Accepted for [Vote.MayHaveRival].
	Accepted uint64
	Proposal []byte
	Object   []byte
	Receipts []causal.Receipt
	// Behind lists the owners that must promise too, if this promise is to count; see catchup.go.
	Behind []string
}

func (m *Vote) code(c *codec) {
	c.ballot(&m.Refused)
	c.ballot(&m.Accepted)
	c.blob(&m.Proposal)
	c.blob(&m.Object)
	c.receipts(&m.Receipts)
	if c.more(len(m.Behind) > 0) {
		c.strings(&m.Behind)
		c.check(len(m.Behind) > 0, "empty optional list")
	}
}

// Promise returns what an answer to Prepare means for an early proposal.
func (m *Vote) Promise() paxos.Promise {
	return paxos.Promise{
		Record:   paxos.Record{Ballot: m.Accepted, Proposal: m.Proposal},
		HasNews:  len(m.Object) > 0 || len(m.Receipts) > 0,
		IsBehind: len(m.Behind) > 0,
	}
}

// RefuseWithoutRival returns the refusal of an Accept by a node that knows of no later round of the same key.
func RefuseWithoutRival(promised uint64) *Vote { return &Vote{Refused: promised, Accepted: promised} }

// MayHaveRival reports whether the node may have refused the ballot because of a later round of the same key.
func (m *Vote) MayHaveRival() bool { return m.Refused != 0 && m.Accepted == 0 }

// Release reports that a majority has stored the proposal with a ballot.
type Release struct {
	// All means that every primary has accepted it, so that none has a proposal with a lower ballot.
	All bool
	Target
	Ballot uint64
}

func (m *Release) code(c *codec) {
	c.flags(&m.All)
	m.Target.code(c)
	c.ballot(&m.Ballot)
}

// ReleaseMany combines the releases of several rounds.
type ReleaseMany struct{ Releases []*Release }

func (m *ReleaseMany) code(c *codec) {
	for release := range items(c, &m.Releases) {
		release.code(c)
	}
}

// Complete asks the primary with a key's queue for a round without a write. That completes an abandoned
// proposal, or removes the key's records.
type Complete struct{ Target }

// Kind implements Message.
func (*Prepare) Kind() Kind      { return KindPrepare }
func (*Accept) Kind() Kind       { return KindAccept }
func (*Propose) Kind() Kind      { return KindPropose }
func (*ProposeReply) Kind() Kind { return KindProposeReply }
func (*Vote) Kind() Kind         { return KindVote }
func (*Release) Kind() Kind      { return KindRelease }
func (*ReleaseMany) Kind() Kind  { return KindReleaseMany }
func (*Complete) Kind() Kind     { return KindComplete }

// AppendTo implements Message.
func (m *Prepare) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *Accept) AppendTo(dst []byte) []byte       { return encode(dst, m) }
func (m *Propose) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ProposeReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
func (m *Vote) AppendTo(dst []byte) []byte         { return encode(dst, m) }
func (m *Release) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ReleaseMany) AppendTo(dst []byte) []byte  { return encode(dst, m) }
func (m *Complete) AppendTo(dst []byte) []byte     { return encode(dst, m) }
