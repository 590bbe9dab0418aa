package paxos

import (
	"math/bits"
	"testing"
)

// This file visits every state that two rounds of one key can reach on three nodes. A message that was sent can be
// delivered at any later time, never or repeatedly. A proposer acts on any of the promises so far, at any later time or
// never, which covers lost and late replies and its own crash. In some searches, one acceptor restarts. In each state, the check also runs
// a third round against each majority.
//
// A round either proposes a write without a condition, or cancels, as one does whose condition has failed. There is one
// winner if each write that takes effect was made from all earlier ones. No majority of the replicas may hide an
// acknowledged write from a reader. model_test.go has longer histories, moves and lost disks, in random schedules.

const (
	acceptUnconfirmed flaw = "the proposer accepts an early proposal that is not confirmed"
	ignoreNews        flaw = "an acceptor with a newer replica accepts an early proposal"
	ignoreProposal    flaw = "an acceptor with an open proposal accepts an early one"
	ignoreRepetition  flaw = "a repeated early proposal is answered like the first"
	forgetDecline     flaw = "a restart forgets a decline"
	withdrawEarly     flaw = "one decline withdraws an early proposal"
)

// These flaws would save the round trip of Apply; see docs/internals/decisions/0027-a-write-waits-for-its-replicas.md.
// A commit makes an acceptor store the proposal from its record, and release it.
const (
	commitWhenChosen flaw = "acceptors commit a proposal as soon as it is chosen"
	// With this flaw, readers respect open records, and a round that cancels proposes its snapshot if its promises differ.
	answerWhenChosen flaw = "a write is acknowledged and committed as soon as it is chosen"
)

const (
	missedByRound  = "a round misses a write that has taken effect"
	missedByReader = "a reader misses an acknowledged write"
)

const trio = "abc"

// set is a set of nodes, rounds or writes, by number.
type set uint8

func (s set) has(i int) bool { return s>>i&1 != 0 }

func (s set) names() (names []string) {
	for i := range trio {
		if s.has(i) {
			names = append(names, trio[i:i+1])
		}
	}
	return names
}

// Round i has two writes: 2i+1 is its early proposal, and 2i+2 the one that it makes from the promises of a majority.
type smallRecord struct{ ballot, write uint8 }

func (r smallRecord) full() Record {
	if r.write == 0 {
		return Record{Ballot: uint64(r.ballot)}
	}
	return Record{uint64(r.ballot), []byte{r.write}}
}

type acceptorState struct {
	promised, ceiling uint8
	// bootCeiling is the ceiling at the last start.
	bootCeiling uint8
	record      smallRecord
	replica     set
	// seen has the rounds whose early proposal has arrived, and accepting those for which it is between its two steps.
	seen, accepting set
}

type phase uint8

const (
	unborn phase = iota
	proposedEarly
	preparing
	accepting
	storing
	releasing
)

type proposerState struct {
	phase                                           phase
	sentEarly, withdrawn                            bool
	promised, confirmed, declined, accepted, stored set
	records                                         [3]smallRecord
	replicas                                        [3]set
	write                                           uint8
}

type state struct {
	nodes  [3]acceptorState
	rounds [2]proposerState
	// bases has the replica from which each write was made, and effective the writes that any node has stored.
	bases     [5]set
	effective set
	restarted bool
	// hidden has, for each acknowledged write, the nodes on which a reader could have missed it at any time since.
	acknowledged set
	hidden       [5]set
}

// contender describes a round. It is a long one if it has no receivers.
type contender struct {
	node      int
	ballot    uint8
	receivers set
	cancels   bool
}

type search struct {
	contenders [2]contender
	flaw       flaw
	visited    map[state]struct{}
	pending    []state
	violation  string
}

var trioVoters = sets(trio)

const everyone set = 0b111

// round returns what the proposer of round i knows, if only the promises of some nodes have arrived.
func (x *search) round(s *state, i int, arrived set) *Round {
	p, c := &s.rounds[i], x.contenders[i]
	r := NewRound(trioVoters, uint64(c.ballot))
	r.OnProposeEarly(c.receivers.names())
	for n := range trio {
		name := trio[n : n+1]
		if (p.promised & arrived).has(n) {
			r.OnPromise(name, p.records[n].full())
		}
		for step, nodes := range [...]set{p.confirmed & arrived, p.declined, p.accepted, p.stored} {
			if nodes.has(n) {
				[...]func(string){r.OnConfirm, r.OnDecline, r.OnAccept, r.OnStore}[step](name)
			}
		}
	}
	return r
}

func (x *search) visit(s state) {
	for i := range s.rounds {
		// Forget what a round no longer needs, so that equivalent states are equal.
		p := &s.rounds[i]
		if p.phase != proposedEarly {
			p.confirmed, p.declined = 0, 0
		}
		if p.phase >= accepting {
			p.promised, p.records, p.replicas = 0, [3]smallRecord{}, [3]set{}
		}
		if p.phase == releasing {
			p.stored = 0
		}
	}
	if s.restarted {
		for n := range s.nodes {
			s.nodes[n].ceiling = 0
		}
	}
	x.checkReaders(&s)
	if _, ok := x.visited[s]; !ok {
		x.visited[s] = struct{}{}
		x.pending = append(x.pending, s)
	}
}

// vote runs Promises.Prepare or Promises.Accept on a node.
func (a *acceptorState) vote(step func(p *Promises, key, ballot uint64) (uint64, bool), ballot uint8) bool {
	_, ok := step(NewPromises(uint64(a.promised), 2), 0, uint64(ballot))
	if ok {
		a.promised, a.ceiling = ballot, max(a.ceiling, ballot)
	}
	return ok
}

// takePromise gives round i the promise of node n.
func (s *state) takePromise(i, n int) {
	p, a := &s.rounds[i], s.nodes[n]
	p.promised |= 1 << n
	p.records[n], p.replicas[n] = a.record, a.replica
	if (Promise{Record: a.record.full(), HasNews: a.replica&^s.bases[2*i+1] != 0}).Confirms() {
		p.confirmed |= 1 << n
	}
}

func (x *search) begin(s state, i int) {
	c, p := x.contenders[i], &s.rounds[i]
	p.phase = preparing
	if own := &s.nodes[c.node]; c.receivers != 0 && own.vote((*Promises).Prepare, c.ballot) {
		s.bases[2*i+1] = own.replica
		s.takePromise(i, c.node)
		if p.confirmed != 0 {
			p.phase, p.sentEarly = proposedEarly, true
		}
		if p.sentEarly && x.flaw == acceptUnconfirmed {
			own.record = smallRecord{c.ballot, uint8(2*i + 1)}
		}
	}
	x.visit(s)
}

// advance lets the proposer of round i take its next step, if it knows enough.
func (x *search) advance(s state, i int, arrived set) {
	p, r := &s.rounds[i], x.round(&s, i, arrived)
	switch {
	case p.phase == proposedEarly && r.Confirmed():
		p.phase, p.write = accepting, uint8(2*i+1)
	case p.phase == proposedEarly && (r.Withdrawn() || (x.flaw == withdrawEarly && p.declined != 0)):
		p.phase, p.withdrawn = preparing, true
	case p.phase == preparing && r.Prepared():
		p.phase = accepting
		snapshot, differ := p.snapshot(arrived)
		switch proposal, found := r.Unfinished(); {
		case len(proposal) > 0:
			p.write = proposal[0]
		case !found && !x.contenders[i].cancels, x.flaw == answerWhenChosen && (found || differ):
			p.write = uint8(2*i + 2)
			s.bases[p.write] = snapshot
		}
	case p.phase == accepting && r.Chosen() && p.write != 0:
		p.phase = storing
		if x.flaw == answerWhenChosen {
			s.acknowledged |= 1 << p.write
		}
	case p.phase == accepting && r.Chosen():
		p.phase = releasing
	case p.phase == storing && r.Durable():
		p.phase = releasing
		s.acknowledged |= 1 << p.write
	default:
		return
	}
	x.visit(s)
}

// snapshot returns the join of the replicas in some promises, and whether those differ.
func (p *proposerState) snapshot(arrived set) (joined set, differ bool) {
	common := ^set(0)
	for n, replica := range p.replicas {
		if arrived.has(n) {
			joined, common = joined|replica, common&replica
		}
	}
	return joined, joined != common
}

func (x *search) deliverPrepare(s state, i, n int) {
	if s.nodes[n].vote((*Promises).Prepare, x.contenders[i].ballot) {
		s.takePromise(i, n)
		x.visit(s)
	}
}

// deliverEarly runs the first step of an early proposal. If fails is set, the node cannot promise, as with a full disk.
func (x *search) deliverEarly(s state, i, n int, fails bool) {
	a, ballot := &s.nodes[n], x.contenders[i].ballot
	if x.flaw != forgetDecline {
		a.ceiling = max(a.ceiling, ballot)
	}
	deliveries := NewDeliveries(uint64(a.bootCeiling), 4)
	for j, c := range x.contenders {
		if a.seen.has(j) {
			deliveries.Add(uint64(c.node)<<32, uint64(c.ballot))
		}
	}
	isFirst := deliveries.Add(uint64(x.contenders[i].node)<<32, uint64(ballot)) || x.flaw == ignoreRepetition
	a.seen |= 1 << i

	var promise *Promise
	if !fails && a.vote((*Promises).Prepare, ballot) {
		promise = &Promise{Record: a.record.full(), HasNews: a.replica != 0 && a.replica != s.bases[2*i+1] && x.flaw != ignoreNews}
		if x.flaw == ignoreProposal {
			promise.Record = Record{}
		}
	}
	outcome := Answer(promise, isFirst, true)
	if outcome == Accepted {
		a.accepting |= 1 << i
	}
	if outcome == Declined {
		s.rounds[i].declined |= 1 << n
	}
	if outcome != Accepted && promise != nil {
		s.takePromise(i, n)
	}
	x.visit(s)
}

// acceptEarly runs the second step of an early proposal.
func (x *search) acceptEarly(s state, i, n int) {
	a, p, ballot := &s.nodes[n], &s.rounds[i], x.contenders[i].ballot
	a.accepting &^= 1 << i
	if a.vote((*Promises).Accept, ballot) {
		a.record = smallRecord{ballot, uint8(2*i + 1)}
		p.confirmed, p.accepted = p.confirmed|1<<n, p.accepted|1<<n
	} else {
		p.declined |= 1 << n
	}
	x.visit(s)
}

func (x *search) deliverAccept(s state, i, n int) {
	if ballot := x.contenders[i].ballot; s.nodes[n].vote((*Promises).Accept, ballot) {
		s.nodes[n].record = smallRecord{ballot, s.rounds[i].write}
		s.rounds[i].accepted |= 1 << n
		x.visit(s)
	}
}

// store joins the proposal of round i into the replica of node n.
func (x *search) store(s *state, i, n int) {
	write := s.rounds[i].write
	x.checkWrite(s, write)
	s.effective |= 1 << write
	s.nodes[n].replica |= 1<<write | s.bases[write]
	s.rounds[i].stored |= 1 << n
}

func (x *search) deliverApply(s state, i, n int) {
	x.store(&s, i, n)
	x.visit(s)
}

func (x *search) deliverCommit(s state, i, n int) {
	if own := s.nodes[n].record; own.ballot == x.contenders[i].ballot && own.write != 0 {
		x.store(&s, i, n)
		x.deliverRelease(s, i, n)
	}
}

func (x *search) deliverRelease(s state, i, n int) {
	before, ballot := s.nodes[n].record, x.contenders[i].ballot
	if before.ballot != ballot {
		return
	}
	for _, unanimous := range []bool{false, x.round(&s, i, everyone).Unanimous()} {
		s.nodes[n].record = smallRecord{ballot: uint8(before.full().Released(uint64(ballot), unanimous).Ballot)}
		x.visit(s)
	}
}

func (x *search) restart(s state, n int) {
	a := &s.nodes[n]
	a.promised, a.bootCeiling, a.seen, a.accepting, s.restarted = a.ceiling, a.ceiling, 0, 0, true
	x.visit(s)
}

// checkWrite checks a write that is about to take effect.
func (x *search) checkWrite(s *state, write uint8) {
	switch isEarly := write%2 == 1; {
	case isEarly && s.rounds[write/2].withdrawn:
		x.violation = "a withdrawn proposal takes effect"
	case !s.effective.has(int(write)) && s.effective&^s.bases[write] != 0:
		x.violation = "two writes take effect on one state"
	}
}

// checkReaders checks what a reader would find that begins after an acknowledgement, and asks its nodes at different times.
func (x *search) checkReaders(s *state) {
	for write := range s.hidden {
		if !s.acknowledged.has(write) {
			continue
		}
		for n, a := range s.nodes {
			showsRecord := x.flaw == answerWhenChosen && a.record.write != 0
			if !a.replica.has(write) && !showsRecord {
				s.hidden[write] |= 1 << n
			}
		}
		if bits.OnesCount8(uint8(s.hidden[write])) > len(trio)/2 {
			x.violation = missedByReader
		}
	}
}

// checkThirdRound checks what a round with a higher ballot would do, with each majority.
func (x *search) checkThirdRound(s *state) {
	for absent := range trio {
		r, read := NewRound(trioVoters, MaxBallot), set(0)
		for n, a := range s.nodes {
			if n != absent {
				r.OnPromise(trio[n:n+1], a.record.full())
				read |= a.replica
			}
		}
		if proposal, found := r.Unfinished(); len(proposal) > 0 {
			x.checkWrite(s, proposal[0])
		} else if !found && s.effective&^read != 0 {
			x.violation = missedByRound
		}
	}
}

func (x *search) expand(s state) {
	x.checkThirdRound(&s)
	for i, p := range s.rounds {
		if p.phase == unborn {
			x.begin(s, i)
			continue
		}
		for arrived := range everyone + 1 {
			if arrived&^(p.promised|p.confirmed) == 0 {
				x.advance(s, i, arrived)
			}
		}
		for n, a := range s.nodes {
			x.deliverPrepare(s, i, n)
			if p.sentEarly && x.contenders[i].receivers.has(n) {
				x.deliverEarly(s, i, n, false)
				x.deliverEarly(s, i, n, true)
			}
			if a.accepting.has(i) {
				x.acceptEarly(s, i, n)
			}
			if p.phase >= accepting {
				x.deliverAccept(s, i, n)
			}
			if p.phase >= storing && p.write != 0 {
				x.deliverApply(s, i, n)
			}
			switch commits := x.flaw == commitWhenChosen || x.flaw == answerWhenChosen; {
			case commits && p.phase >= storing && p.write != 0:
				x.deliverCommit(s, i, n)
			case p.phase == releasing:
				x.deliverRelease(s, i, n)
			}
		}
	}
	for n := range s.nodes {
		if !s.restarted {
			x.restart(s, n)
		}
	}
}

// explore returns the first violation, if any, and the number of states that it has visited.
func explore(contenders [2]contender, f flaw, withRestart bool) (violation string, states int) {
	x := &search{contenders: contenders, flaw: f, visited: map[state]struct{}{}}
	x.visit(state{restarted: !withRestart})
	for len(x.pending) > 0 && x.violation == "" {
		next := x.pending[0]
		x.pending = x.pending[1:]
		x.expand(next)
	}
	return x.violation, len(x.visited)
}

// The round on b has the higher ballot.
var (
	longOnA, shortOnA = contender{0, 1, 0, false}, contender{0, 1, 0b110, false}
	longOnB, shortOnB = contender{1, 2, 0, false}, contender{1, 2, 0b101, false}
	cancelOnB         = contender{1, 2, 0, true}
)

func TestEveryStateOfTwoRounds(t *testing.T) {
	for name, c := range map[string]struct {
		rounds      [2]contender
		withRestart bool
	}{
		"long, then short":   {[2]contender{longOnA, shortOnB}, true},
		"short, then long":   {[2]contender{shortOnA, longOnB}, true},
		"short, then cancel": {[2]contender{shortOnA, cancelOnB}, false},
		"both short":         {[2]contender{shortOnA, shortOnB}, false},
		"equal ballots":      {[2]contender{shortOnA, {1, 1, 0b101, false}}, false},
		"one proposer":       {[2]contender{shortOnA, {0, 2, 0b110, false}}, false},
		"one receiver":       {[2]contender{{0, 1, 0b100, false}, {1, 2, 0b100, false}}, true},
		"rival is receiver":  {[2]contender{{0, 1, 0b010, false}, {1, 2, 0b001, false}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && c.rounds[0] != longOnA {
				t.Skip("skipped in short mode: up to millions of states")
			}
			violation, states := explore(c.rounds, "", c.withRestart && !testing.Short())
			if violation != "" {
				t.Error(violation)
			}
			t.Logf("%d states", states)
		})
	}
}

func TestSearchFindsFlaws(t *testing.T) {
	for _, f := range []flaw{acceptUnconfirmed, ignoreNews, ignoreProposal, ignoreRepetition, forgetDecline, withdrawEarly} {
		t.Run(string(f), func(t *testing.T) {
			violation, states := explore([2]contender{shortOnA, shortOnB}, f, f == forgetDecline)
			if violation == "" {
				t.Error("no violation")
			}
			t.Logf("after %d states: %s", states, violation)
		})
	}
}

func TestSearchFindsFlawsOfCommits(t *testing.T) {
	for f, want := range map[flaw]string{commitWhenChosen: missedByRound, answerWhenChosen: missedByReader} {
		t.Run(string(f), func(t *testing.T) {
			violation, states := explore([2]contender{shortOnA, cancelOnB}, f, false)
			if violation != want {
				t.Errorf("got %q after %d states, want %q", violation, states, want)
			}
		})
	}
}
