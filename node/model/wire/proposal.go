package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
	"dynamo/node/model/paxos"
)

// Kind implements Message.
func (*Prepare) Kind() Kind  { return KindPrepare }
func (*Accept) Kind() Kind   { return KindAccept }
func (*Vote) Kind() Kind     { return KindVote }
func (*Release) Kind() Kind  { return KindRelease }
func (*Complete) Kind() Kind { return KindComplete }

// Prepare asks a primary to refuse lower ballots, and for its state of the key.
//
//	prepare := u8 flags (1 adds)  target  bytes rings  uvarint ballot  uvarint released  16 bytes known  uvarint count  count * id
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

// AppendTo implements Message.
func (m *Prepare) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendBytes(m.Target.appendTo(AppendFlags(dst, m.Adds)), m.Rings), m.Ballot)
	dst = append(binary.AppendUvarint(dst, m.Released), m.Known[:]...)
	return appendWriteIDs(dst, m.IDs)
}

func (d *Decoder) prepare() *Prepare {
	m := &Prepare{Adds: d.Flags(1) != 0, Target: d.target(), Rings: d.String(), Ballot: d.ballot(), Released: d.ballot()}
	copy(m.Known[:], d.Take(uint64(len(m.Known))))
	m.IDs = d.writeIDs()
	return m
}

// Accept asks a primary to keep a proposal durably, without showing it to readers.
//
//	accept := target  bytes rings  uvarint ballot  uvarint generation  bytes proposal
type Accept struct {
	Target
	Rings              string
	Ballot, Generation uint64
	// Proposal is an encoded Apply. An empty one only replaces proposals with lower ballots.
	Proposal []byte
}

// AppendTo implements Message.
func (m *Accept) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendBytes(m.Target.appendTo(dst), m.Rings), m.Ballot)
	return AppendBytes(binary.AppendUvarint(dst, m.Generation), m.Proposal)
}

func (d *Decoder) accept() *Accept {
	return &Accept{d.target(), d.String(), d.ballot(), d.Uvarint(), d.Blob()}
}

// Propose is a Prepare with the Accept that would follow it if the promise showed nothing new.
//
//	propose := prepare  accept
type Propose struct {
	Prepare Prepare
	Accept  Accept
}

// Kind implements Message.
func (*Propose) Kind() Kind { return KindPropose }

// AppendTo implements Message.
func (m *Propose) AppendTo(dst []byte) []byte { return m.Accept.AppendTo(m.Prepare.AppendTo(dst)) }

func (m *Propose) valueBytes() int { return m.Accept.valueBytes() }

func (d *Decoder) propose() *Propose { return &Propose{*d.prepare(), *d.accept()} }

// ProposeReply answers Propose.
//
//	proposeReply := u8 flags (1 promise)  uvarint outcome  [vote promise]
type ProposeReply struct {
	Outcome paxos.Outcome
	// Promise is the answer to the Prepare. It is nil if the node has accepted, or if it needs a separate Prepare.
	Promise *Vote
}

// Kind implements Message.
func (*ProposeReply) Kind() Kind { return KindProposeReply }

// AppendTo implements Message.
func (m *ProposeReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendFlags(dst, m.Promise != nil), uint64(m.Outcome))
	if m.Promise == nil {
		return dst
	}
	return m.Promise.AppendTo(dst)
}

func (d *Decoder) proposeReply() *ProposeReply {
	hasPromise, outcome := d.Flags(1) != 0, d.Uvarint()
	if outcome > uint64(paxos.Accepted) {
		d.Fail("unknown outcome")
	}
	m := &ProposeReply{Outcome: paxos.Outcome(outcome)}
	if hasPromise {
		m.Promise = d.vote()
	}
	return m
}

// DecodeProposal decodes the proposal of an Accept, which must not be empty.
func DecodeProposal(b []byte) (*Apply, error) {
	d := NewDecoder(b)
	m := d.apply()
	return m, d.End()
}

func (d *Decoder) ballot() uint64 {
	ballot := d.Uvarint()
	if ballot > paxos.MaxBallot {
		d.Fail("ballot too large")
	}
	return ballot
}

// Vote answers Prepare and Accept.
//
//	vote := uvarint refused  uvarint accepted  bytes proposal  bytes object  receipts  [uvarint count  count * bytes behind]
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

// AppendTo implements Message.
func (m *Vote) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, m.Refused), m.Accepted)
	dst = appendReceipts(AppendBytes(AppendBytes(dst, m.Proposal), m.Object), m.Receipts)
	if len(m.Behind) > 0 {
		dst = binary.AppendUvarint(dst, uint64(len(m.Behind)))
	}
	for _, id := range m.Behind {
		dst = AppendBytes(dst, id)
	}
	return dst
}

func (d *Decoder) vote() *Vote {
	m := &Vote{Refused: d.ballot(), Accepted: d.ballot(), Proposal: d.Blob(), Object: d.Blob(), Receipts: d.receipts()}
	if d.Len() == 0 {
		return m
	}
	for n := d.Count(1); n > 0 && d.err == nil; n-- {
		m.Behind = append(m.Behind, d.String())
	}
	if len(m.Behind) == 0 {
		d.Fail("empty optional list")
	}
	return m
}

// Release reports that a majority has stored the proposal with a ballot.
//
//	release := u8 flags (1 all)  target  uvarint ballot
type Release struct {
	// All means that every primary has accepted it, so that none has a proposal with a lower ballot.
	All bool
	Target
	Ballot uint64
}

// AppendTo implements Message.
func (m *Release) AppendTo(dst []byte) []byte {
	return binary.AppendUvarint(m.Target.appendTo(AppendFlags(dst, m.All)), m.Ballot)
}

func (d *Decoder) release() *Release { return &Release{d.Flags(1) != 0, d.target(), d.ballot()} }

// ReleaseMany combines the releases of several rounds.
//
//	releaseMany := items of release
type ReleaseMany struct{ Releases []*Release }

// Kind implements Message.
func (*ReleaseMany) Kind() Kind { return KindReleaseMany }

// AppendTo implements Message.
func (m *ReleaseMany) AppendTo(dst []byte) []byte { return appendItems(dst, m.Releases) }

func (d *Decoder) releaseMany() *ReleaseMany { return &ReleaseMany{decodeItems(d, (*Decoder).release)} }

// Complete asks the primary with a key's queue for a round without a write. That completes an abandoned
// proposal, or removes the key's records.
//
//	complete := target
type Complete struct{ Target }

// AppendTo implements Message.
func (m *Complete) AppendTo(dst []byte) []byte { return m.Target.appendTo(dst) }

func appendReceipts(dst []byte, receipts []causal.Receipt) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(receipts)))
	for _, r := range receipts {
		dst = causal.AppendReceipt(dst, r)
	}
	return dst
}

func (d *Decoder) receipts() (out []causal.Receipt) {
	for n := d.Count(len(causal.WriteID{})); n > 0 && d.err == nil; n-- {
		out = append(out, d.receipt())
	}
	return out
}

func (d *Decoder) receipt() causal.Receipt {
	r, rest, err := causal.DecodeReceipt(d.b)
	d.b = rest
	if err != nil {
		d.Fail("bad receipt")
	}
	return r
}
