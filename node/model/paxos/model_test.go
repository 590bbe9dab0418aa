package paxos

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// This file runs the package in random schedules for one key, inside a model of the nodes around it.
// Messages are lost, repeated, delayed and reordered, and any primary may start a round at any time.
// Rounds are long or short. Nodes crash, lose their disks and return from snapshots, the ring changes, and tombstones are collected.

// flaw turns off a rule that the model's nodes follow, to show that the checks notice.
type flaw string

const (
	checkAgain     flaw = "an undecided write is checked again"
	noCeiling      flaw = "a restart forgets promises"
	collectRecords flaw = "garbage collection ignores proposals"
	copyNoBarrier  flaw = "a copy does not wait for rounds"
	keepUnshared   flaw = "the proposals of a snapshot are kept"
)

const (
	nodeNames = "abcde"
	maxActors = 64
	maxWrites = 60
)

// writes is a set of write numbers.
type writes uint64

type dot struct{ actor, counter uint8 }

type version struct {
	dot
	write            int
	deleted, expires bool
}

type object struct {
	context [maxActors]uint8
	live    []version
	// history has the conditional writes that the object has seen. Only the checks use it.
	history writes
}

func (o *object) covers(d dot) bool { return o.context[d.actor] >= d.counter }

func (o object) join(p object) object {
	out := object{history: o.history | p.history}
	for _, v := range o.live {
		if !p.covers(v.dot) || slices.Contains(p.live, v) {
			out.live = append(out.live, v)
		}
	}
	for _, v := range p.live {
		if !o.covers(v.dot) {
			out.live = append(out.live, v)
		}
	}
	for i := range out.context {
		out.context[i] = max(o.context[i], p.context[i])
	}
	return out
}

// etag names the values that a read shows. It is 0 if there are none.
func (o *object) etag(expired bool) (tag writes) {
	for _, v := range o.live {
		if !v.deleted && (!v.expires || !expired) {
			tag |= 1 << v.write
		}
	}
	return tag
}

func (o *object) equal(p *object) bool {
	return o.context == p.context && len(o.live) == len(p.live) &&
		!slices.ContainsFunc(o.live, func(v version) bool { return !slices.Contains(p.live, v) })
}

// proposal is a finished write. Its encoding is one byte, the write's number.
type proposal struct {
	object  object
	version version
	request *request
	// base is the replica from which an early proposal was made. withdrawn means that its round has gone on without it.
	base      object
	withdrawn bool
}

type request struct {
	id int
	// etag is 0 for If-None-Match.
	etag                    writes
	deleted, expires, keyed bool
	running, ended          bool
	stored, refused         bool
}

// disk is the durable state of a node.
type disk struct {
	object   object
	receipts uint64
	record   Record
	ceiling  uint64
}

// A node has the old ring, both rings or the new ring active.
const (
	oldRing = iota
	bothRings
	newRing
)

type node struct {
	disk
	name       string
	promises   *Promises
	deliveries Deliveries
	snapshot   *disk
	// own and proposer are the actors of plain and of conditional writes, or -1.
	own, proposer int
	down          bool
	ring          int
	// recovering and lost keep the node from voting. A lost disk needs all other owners.
	recovering, lost bool
	copy             *voteCopy
	// moved means that the node has copied the votes for the move.
	moved bool
	// collected is the object that garbage collection has told this node to remove.
	collected *object
}

// voteCopy fetches records from all sources, and then objects and receipts.
type voteCopy struct {
	started, ring             int
	move, complete, shared    bool
	records, objects, sources string
}

type kind int

const (
	prepare kind = iota
	accept
	store
	release
	repair
	copyRecord
	copyObject
	proposeEarly
)

type message struct {
	kind       kind
	reply      bool
	from, to   *node
	round      *round
	ballot     uint64
	proposal   []byte
	unanimous  bool
	ring       int
	generation int
	copy       *voteCopy
	// state and promised are the sender's, in a promise, a repair or a copy.
	state    disk
	promised uint64
	// outcome and hasPromise belong to the reply to an early proposal.
	outcome    Outcome
	hasPromise bool
}

// round is the work of one node for one attempt of a request, or for a leftover record.
type round struct {
	*Round
	node          *node
	request       *request
	started, ring int
	phase         kind
	read          object
	receipts      uint64
	proposal      []byte
	// own means that proposal is the request's, and refusing that it precedes a refusal.
	own, refusing bool
	// undecided is the request's proposal if its accept step has failed.
	undecided *proposal
	// early is the request's proposal while that is neither confirmed nor withdrawn.
	early *proposal
}

// weights is a mix of faults. Most are percentages of the steps that deliver no message.
type weights struct {
	loss, repeat, hold, recent                       int
	crash, timeout, wipe, move, plain, collect, busy int
	deletes, skew, moveAt, short                     int
}

type world struct {
	*rand.Rand
	weights
	flaw      flaw
	nodes     []*node
	rings     [2]string
	network   []message
	held      map[int][]message
	rounds    []*round
	requests  []*request
	proposals [maxWrites]*proposal

	now, generation, actors, writes int
	retired                         bool

	// The state of the checks.
	stored, collected, dead            writes
	names                              map[dot]int
	winners                            map[writes]int
	acknowledged, confirmed, withdrawn int
	violation                          string
}

func (w *world) fail(violation string) {
	if w.violation == "" {
		w.violation = violation
	}
}

func (w *world) voters(ring int) Voters {
	return sets([...]string{w.rings[0], w.rings[0] + " " + w.rings[1], w.rings[1]}[ring])
}

func (w *world) owners(ring int) (names string) {
	active := [...]string{w.rings[0], w.rings[0] + w.rings[1], w.rings[1]}[ring]
	for _, name := range nodeNames {
		if strings.ContainsRune(active, name) {
			names += string(name)
		}
	}
	return names
}

func (w *world) owns(n *node, ring int) bool { return strings.Contains(w.owners(ring), n.name) }

func (w *world) anyNode(match func(*node) bool) bool { return slices.ContainsFunc(w.nodes, match) }

func (w *world) enter(r *round, phase kind) {
	r.phase = phase
	if phase == prepare {
		// Clocks only help progress, so a ballot is any number above those that the node knows.
		isFirst := r.Ballot == 0
		r.ring, r.read, r.receipts, r.proposal, r.own, r.refusing, r.early = r.node.ring, object{}, 0, nil, false, false, nil
		r.Round = NewRound(w.voters(r.ring), max(r.node.promises.Highest(), r.Ballot)+1+w.Uint64N(uint64(w.skew)))
		if w.short > 0 && isFirst && r.request != nil && w.voters(r.ring).AllowShortRound() && w.IntN(100) < w.short {
			w.beginShort(r)
		}
	}
	for _, to := range w.nodes {
		switch {
		case r.early != nil && slices.Contains(r.receivers, to.name):
			w.send(r, proposeEarly, to)
		case w.owns(to, r.ring):
			w.send(r, phase, to)
		}
	}
}

func (w *world) send(r *round, k kind, to *node) {
	w.network = append(w.network, message{
		kind: k, from: r.node, to: to, round: r, ballot: r.Ballot, proposal: r.proposal,
		unanimous: r.Unanimous(), ring: r.ring, generation: w.generation,
	})
}

// beginShort takes the proposer's own promise, and makes an early proposal if its replica allows that.
func (w *world) beginShort(r *round) {
	n, q := r.node, r.request
	if !w.vote(n, message{ballot: r.Ballot, ring: r.ring}, n.promises.Prepare) {
		return
	}
	r.OnPromise(n.name, n.record)
	r.read, r.receipts = n.object, n.receipts
	own := Promise{Record: n.record, HasNews: q.keyed && n.receipts>>q.id&1 != 0}
	if !own.Confirms() || r.read.etag(w.IntN(2) == 0) != q.etag || w.writes == maxWrites || w.actors == maxActors {
		return
	}
	r.OnConfirm(n.name)
	r.proposal, r.own = w.propose(r), true
	r.early = w.proposals[r.proposal[0]]
	r.early.base = n.object
	others := strings.Split(strings.Replace(w.owners(r.ring), n.name, "", 1), "")
	r.OnProposeEarly([][]string{others, others, others[:1], others[1:]}[w.IntN(4)])
}

// promiseFor returns what a node's state means for an early proposal. Only the proposer can tell that a replica is older.
func (p *proposal) promiseFor(state disk, byProposer bool) *Promise {
	o := state.object
	if byProposer {
		o = o.join(p.base)
	}
	isOther := !o.equal(&p.base) && !o.equal(&object{})
	return &Promise{Record: state.record, HasNews: isOther || (p.request.keyed && state.receipts>>p.request.id&1 != 0)}
}

// answerEarly fills in a node's reply to an early proposal.
func (w *world) answerEarly(n *node, m message, reply *message) {
	n.ceiling = max(n.ceiling, m.ballot)
	isFirst := n.deliveries.Add(uint64(m.from.name[0])<<32, m.ballot)
	var promise *Promise
	if w.vote(n, m, n.promises.Prepare) {
		promise = w.proposals[m.proposal[0]].promiseFor(n.disk, false)
		reply.state, reply.hasPromise = n.disk, true
	}
	reply.outcome = Answer(promise, isFirst, !n.recovering && !n.lost)
	if reply.outcome == Accepted && m.generation == w.generation && w.vote(n, m, n.promises.Accept) {
		n.record = Record{m.ballot, m.proposal}
	} else if reply.outcome == Accepted {
		reply.outcome, reply.hasPromise = Unsure, false
	}
}

// onEarlyReply takes a reply while the round's early proposal is open.
func (w *world) onEarlyReply(r *round, m message) {
	if m.outcome == Declined {
		r.OnDecline(m.from.name)
	}
	switch {
	case m.outcome == Accepted:
		r.OnAccept(m.from.name)
		r.OnConfirm(m.from.name)
	case m.kind == prepare || m.hasPromise:
		r.OnPromise(m.from.name, m.state.record)
		r.read, r.receipts = r.read.join(m.state.object), r.receipts|m.state.receipts
		if r.early.promiseFor(m.state, true).Confirms() {
			r.OnConfirm(m.from.name)
		}
	default:
		w.send(r, prepare, m.from)
	}
	switch {
	case r.Confirmed():
		r.early = nil
		w.confirmed++
		w.enter(r, accept)
	case r.Withdrawn():
		r.early.withdrawn = true
		r.early, r.proposal, r.own = nil, nil, false
		w.withdrawn++
		if r.Prepared() {
			w.prepared(r)
		}
	}
}

func (w *world) begin(n *node, q *request) *round {
	if n.down || !w.owns(n, n.ring) || len(w.rounds) >= 3 || slices.ContainsFunc(w.rounds, func(r *round) bool { return r.node == n }) {
		return nil
	}
	r := &round{Round: &Round{}, node: n, started: w.now, request: q}
	if q != nil {
		q.running = true
	}
	w.rounds = append(w.rounds, r)
	w.enter(r, prepare)
	return r
}

// end stops a round. A request without an answer is undecided, and is repeated if it has a key.
func (w *world) end(r *round) {
	w.rounds = slices.DeleteFunc(w.rounds, func(other *round) bool { return other == r })
	if q := r.request; q != nil {
		q.running, q.ended = false, !q.keyed
	}
}

func (w *world) answer(r *round, acknowledged bool) {
	q := r.request
	q.running, q.ended, r.request = false, true, nil
	if !acknowledged {
		q.refused = true
		if q.stored {
			w.fail("a write that took effect was refused")
		}
		return
	}
	w.acknowledged++
	if other, ok := w.winners[q.etag]; ok && q.etag != 0 && other != q.id {
		w.fail("two acknowledged writes name one ETag")
	}
	w.winners[q.etag] = q.id
	if !q.stored {
		w.fail("an acknowledged write was not stored")
	}
}

// prepared continues a round that a majority has promised.
func (w *world) prepared(r *round) {
	unfinished, found := r.Unfinished()
	switch q := r.request; {
	case found:
		r.proposal = unfinished
	case q == nil: // an empty proposal replaces the leftover records
	case r.undecided != nil && r.read.covers(r.undecided.version.dot):
		if slices.Contains(r.read.live, r.undecided.version) {
			w.answer(r, true)
		}
		w.end(r)
		return
	case r.undecided != nil:
		r.own = true // the empty proposal cancels the undecided one
	case q.keyed && r.receipts>>q.id&1 != 0:
		w.answer(r, true)
		w.end(r)
		return
	case r.read.etag(w.IntN(2) == 0) != q.etag: // nodes disagree about deadlines
		r.refusing = !r.MayRefuse()
		if !r.refusing {
			w.answer(r, false)
			w.end(r)
			return
		}
	case w.writes == maxWrites || w.actors == maxActors:
		w.end(r)
		return
	default:
		r.proposal, r.own = w.propose(r), true
	}
	w.enter(r, accept)
}

// nextDot returns the next dot of an actor after o, and replaces an actor that o does not have.
func (w *world) nextDot(actor *int, o *object) dot {
	if *actor < 0 || o.context[*actor] == 0 {
		*actor = w.actors
		w.actors++
	}
	o.context[*actor]++
	return dot{uint8(*actor), o.context[*actor]}
}

func (w *world) propose(r *round) []byte {
	o, q := r.read, r.request
	v := version{w.nextDot(&r.node.proposer, &o), w.writes, q.deleted, q.expires}
	o.live, o.history = []version{v}, o.history|1<<v.write
	w.proposals[v.write] = &proposal{object: o, version: v, request: q}
	w.writes++
	return []byte{byte(v.write)}
}

// store joins a proposal into a replica, and checks that conditional writes form one chain.
func (w *world) store(n *node, p *proposal) {
	if write := writes(1) << p.version.write; w.stored&write == 0 {
		switch _, used := w.names[p.version.dot]; {
		case p.withdrawn:
			w.fail("a withdrawn proposal took effect")
		case used:
			w.fail("one dot names two values")
		case w.stored&^w.collected&^p.object.history != 0:
			w.fail("two conditional writes took effect on one state")
		case p.request.refused:
			w.fail("a request took effect after its refusal")
		case p.request.stored:
			w.fail("a request took effect twice")
		}
		w.stored |= write
		w.names[p.version.dot], p.request.stored = p.version.write, true
	}
	w.join(n, p.object)
	n.receipts |= 1 << p.request.id
}

func (w *world) join(n *node, o object) {
	if n.object = n.object.join(o); n.object.etag(false)&w.dead != 0 {
		w.fail("a deleted value came back")
	}
}

// vote reports whether a node confirms a Prepare or an Accept.
func (w *world) vote(n *node, m message, check func(key, ballot uint64) (uint64, bool)) bool {
	if n.recovering || n.lost || n.ring != m.ring {
		return false
	}
	if w.IntN(4) == 0 { // another key, which may push this one out of the exact promises
		n.promises.Prepare(1+w.Uint64N(4), 1+w.Uint64N(m.ballot))
	}
	_, ok := check(0, m.ballot)
	if ok {
		n.ceiling = min(Ceiling(n.ceiling, m.ballot), max(n.ceiling, m.ballot+2)) // a long lead would hide races
	}
	return ok
}

func (w *world) deliver(m message) {
	n := m.to
	reply := message{kind: m.kind, reply: true, from: n, to: m.from, round: m.round, ballot: m.ballot}
	switch {
	case m.reply:
		w.onReply(m)
		return
	case m.generation < w.generation && (m.kind == accept || m.kind == store || m.kind == repair || m.kind == copyObject):
		return
	case m.kind == prepare && w.vote(n, m, n.promises.Prepare):
		reply.state = n.disk
	case m.kind == accept && w.vote(n, m, n.promises.Accept):
		n.record = Record{m.ballot, m.proposal}
	case m.kind == proposeEarly:
		w.answerEarly(n, m, &reply)
	case m.kind == store:
		w.store(n, w.proposals[m.proposal[0]])
	default:
		w.deliverOneWay(n, m)
		return
	}
	w.network = append(w.network, reply)
}

func (w *world) deliverOneWay(n *node, m message) {
	switch c := n.copy; {
	case m.kind == release && !n.recovering && !n.lost:
		n.record = n.record.Released(m.ballot, m.unanimous)
	case m.kind == repair:
		w.join(n, m.state.object)
	case c == nil || c != m.copy || c.ring != n.ring:
	case m.kind == copyRecord && strings.Contains(c.records, m.from.name):
		n.promises.Raise(m.promised)
		n.ceiling = max(n.ceiling, m.promised)
		if m.state.record.Outranks(n.record) {
			n.record = m.state.record
		}
		c.shared = c.shared || m.state.record.Ballot != 0
		c.records = strings.Replace(c.records, m.from.name, "", 1)
		if c.records == "" && !c.move && c.complete && !c.shared && n.record.Open() && w.flaw != keepUnshared {
			n.record = Record{}
		}
	case m.kind == copyObject && strings.Contains(c.objects, m.from.name):
		w.join(n, m.state.object)
		n.receipts |= m.state.receipts
		c.objects = strings.Replace(c.objects, m.from.name, "", 1)
	}
}

func (w *world) onReply(m message) {
	r := m.round
	if !slices.Contains(w.rounds, r) || m.ballot != r.Ballot {
		return
	}
	switch {
	case r.early != nil:
		w.onEarlyReply(r, m)
		return
	case m.kind == proposeEarly && m.outcome != Accepted:
		return
	case m.kind == accept, m.kind == proposeEarly:
		r.OnAccept(m.from.name)
	case m.kind == store:
		r.OnStore(m.from.name)
	case r.phase == prepare:
		r.OnPromise(m.from.name, m.state.record)
		r.read, r.receipts = r.read.join(m.state.object), r.receipts|m.state.receipts
	}
	switch {
	case r.phase == prepare && r.Prepared() && (r.MayRefuse() || w.IntN(8) > 0): // it may wait for the others
		w.prepared(r)
	case r.phase == accept && r.Chosen() && r.proposal != nil:
		w.enter(r, store)
	case r.phase == accept && r.Chosen(), r.phase == store && r.Durable(), r.phase == release:
		w.release(r)
	}
}

func (w *world) release(r *round) {
	switch {
	case r.phase == release:
	case r.own && r.undecided != nil:
		r.undecided = nil
	case r.own, r.refusing:
		w.answer(r, r.own)
	}
	w.enter(r, release)
	switch {
	case r.request != nil:
		w.enter(r, prepare)
	case r.Unanimous():
		w.end(r)
	}
}

func (w *world) timeOut(r *round) {
	if r.request == nil || w.IntN(4) == 0 || !w.owns(r.node, r.node.ring) {
		w.end(r)
		return
	}
	if r.own && r.proposal != nil && w.flaw != checkAgain {
		r.undecided = w.proposals[r.proposal[0]]
	}
	w.enter(r, prepare)
}

func (w *world) crash(n *node) {
	n.down, n.recovering, n.copy, n.moved, n.collected = true, true, nil, false, nil
	if w.IntN(2) == 0 { // a clean shutdown
		n.recovering = n.lost
	} else {
		n.own, n.proposer = -1, -1
	}
	n.promises, n.deliveries = NewPromises(n.ceiling, 2), NewDeliveries(n.ceiling, 2)
	if w.flaw == noCeiling {
		n.promises, n.recovering = NewPromises(n.record.Ballot, 2), n.lost
	}
	for _, r := range slices.Clone(w.rounds) {
		if r.node == n {
			w.end(r)
		}
	}
}

// wipe takes a snapshot of a node, or replaces its disk by that or by an empty one.
func (w *world) wipe(n *node) {
	switch choice := w.IntN(3); {
	case w.anyNode(func(n *node) bool { return n.lost }) || !w.owns(n, n.ring):
		return
	case choice == 0 && n.snapshot == nil:
		n.snapshot = new(n.disk)
		return
	case n.snapshot != nil:
		n.disk, n.snapshot = *n.snapshot, nil
	default:
		n.disk = disk{}
	}
	n.lost, n.own, n.proposer = true, -1, -1
	w.crash(n)
}

// advanceCopy takes one step of the copy that a node needs for its recovery or for the move.
func (w *world) advanceCopy(n, from *node) {
	c := n.copy
	switch {
	case c == nil || c.ring != n.ring:
		w.beginCopy(n)
	case c.records == "" && c.objects == "":
		n.recovering, n.lost, n.moved, n.copy = false, false, c.move, nil
	case from.down || from.ring != c.ring || (c.move && (from.lost || from.recovering)):
	case slices.ContainsFunc(w.rounds, func(r *round) bool {
		return r.started <= c.started && (c.move || r.node == n || strings.Contains(c.sources, r.node.name))
	}) && w.flaw != copyNoBarrier:
	case strings.Contains(c.records, from.name) && from.lost:
		n.copy = nil
	case strings.Contains(c.records, from.name):
		w.network = append(w.network, message{kind: copyRecord, from: from, to: n, copy: c, state: from.disk, promised: from.promises.Highest()})
	case c.records == "" && strings.Contains(c.objects, from.name):
		w.network = append(w.network, message{kind: copyObject, from: from, to: n, copy: c, state: from.disk, generation: w.generation})
	}
}

func (w *world) beginCopy(n *node) {
	c := &voteCopy{started: w.now, ring: n.ring, move: !n.recovering, complete: true}
	n.copy = nil
	if c.move && (n.ring != bothRings || n.moved || w.anyNode(func(n *node) bool { return n.ring != bothRings })) {
		return
	}
	for _, other := range w.nodes {
		switch {
		case other == n || !w.owns(other, n.ring) || !w.owns(n, n.ring):
		case !c.move && !n.lost && (other.down || other.lost):
			c.complete = false
		default:
			c.sources += other.name
		}
	}
	n.copy, c.records, c.objects = c, c.sources, c.sources
}

// advanceMove takes one step of the change from the old ring to the new one.
func (w *world) advanceMove(n *node) {
	switch {
	case n.ring == oldRing:
		n.ring = bothRings
	case w.retired:
		n.ring = newRing
		if !w.owns(n, newRing) {
			n.record, n.snapshot = Record{}, nil
		}
	default:
		w.retired = !w.anyNode(func(n *node) bool { return !n.moved })
	}
}

// collect decides to remove a tombstone. Each owner does so later, or never.
func (w *world) collect() {
	ring := w.nodes[0].ring
	agreed := w.nodes[strings.Index(nodeNames, w.owners(ring)[:1])].object
	if ring == bothRings || len(w.rounds) > 0 || len(agreed.live) == 0 || agreed.etag(false) != 0 || w.anyNode(func(n *node) bool {
		return n.ring != ring || (w.owns(n, ring) && (n.down || !n.object.equal(&agreed) || (n.record.Open() && w.flaw != collectRecords)))
	}) {
		return
	}
	w.generation++
	w.collected |= agreed.history
	for d, write := range w.names {
		if agreed.covers(d) {
			w.dead |= 1 << write
		}
	}
	for _, n := range w.nodes {
		n.collected, n.snapshot = &agreed, nil // admission refuses older snapshots
	}
}

// plainWrite is a write without a condition, by a client that has read this replica.
func (w *world) plainWrite(n *node) {
	if w.owns(n, n.ring) && w.writes < maxWrites && w.actors < maxActors {
		v := version{w.nextDot(&n.own, &n.object), w.writes, w.IntN(100) < w.deletes, false}
		n.object.live, w.names[v.dot] = []version{v}, v.write
		w.writes++
	}
}

func (w *world) client(n, other *node) {
	if i := slices.IndexFunc(w.requests, func(q *request) bool { return !q.running && !q.ended }); i >= 0 && w.IntN(2) == 0 {
		w.begin(n, w.requests[i])
		return
	}
	q := &request{id: len(w.requests), etag: other.object.etag(w.IntN(2) == 0), expires: w.IntN(4) == 0, keyed: w.IntN(2) == 0}
	q.deleted = q.etag != 0 && w.IntN(100) < w.deletes
	if q.id < maxWrites && w.begin(n, q) != nil {
		w.requests = append(w.requests, q)
	}
}

func (w *world) deliverOne() {
	i := w.IntN(len(w.network))
	if w.IntN(100) < w.recent { // so that some messages stay in the network for long
		i = len(w.network) - 1 - w.IntN(min(len(w.network), 3))
	}
	m := w.network[i]
	if w.IntN(100) >= w.repeat {
		w.network = slices.Delete(w.network, i, i+1)
	}
	if w.IntN(100) < w.hold {
		at := w.now + 1 + w.IntN(500)
		w.held[at] = append(w.held[at], m)
	} else if !m.to.down && w.IntN(100) >= w.loss {
		w.deliver(m)
	}
}

func (w *world) step() {
	w.now++
	w.network = append(w.network, w.held[w.now]...)
	if len(w.network) > 0 && w.IntN(100) < 80 {
		w.deliverOne()
		return
	}
	n, other, choice := w.nodes[w.IntN(len(w.nodes))], w.nodes[w.IntN(len(w.nodes))], w.IntN(100)
	chosen := func(weight int) bool { choice -= weight; return choice < 0 }
	for _, from := range w.nodes {
		if !n.down && w.IntN(2) == 0 {
			w.advanceCopy(n, from)
		}
	}
	switch {
	case n.down:
		n.down = w.IntN(3) == 0
	case chosen(w.weights.crash):
		w.crash(n)
	case chosen(w.weights.wipe):
		w.wipe(n)
	case w.now >= w.moveAt && n.ring != newRing && chosen(w.move):
		w.advanceMove(n)
	case chosen(w.plain):
		w.plainWrite(n)
	case chosen(w.timeout):
		if len(w.rounds) > 0 {
			w.timeOut(w.rounds[w.IntN(len(w.rounds))])
		}
	case chosen(w.weights.collect):
		w.collect()
	case n.collected != nil && w.IntN(2) == 0:
		if n.object.equal(n.collected) {
			n.object = object{}
		}
		n.collected = nil
	case chosen(w.weights.collect + 5):
		if w.owns(n, n.ring) && w.owns(other, n.ring) {
			w.network = append(w.network, message{kind: repair, to: other, state: n.disk, generation: w.generation})
		}
	case chosen(5):
		if n.record.Ballot != 0 && (len(w.rounds) == 0 || w.IntN(4) == 0) {
			w.begin(n, nil)
		}
	case w.IntN(100) < w.busy:
		w.client(n, other)
	}
}

// flush delivers all messages in order, without faults.
func (w *world) flush() {
	for len(w.network) > 0 {
		m := w.network[0]
		w.network = w.network[1:]
		if !m.to.down {
			w.deliver(m)
		}
	}
}

// run runs a round without faults, with a ballot above all promises.
func (w *world) run(n *node, q *request) {
	for _, other := range w.nodes {
		n.promises.Raise(other.promises.Highest())
	}
	w.short = 0 // this does not continue an undecided round
	r := w.begin(n, q)
	for w.flush(); slices.Contains(w.rounds, r) && r.phase == prepare; w.flush() {
		w.enter(r, prepare)
	}
	w.end(r)
}

// heal ends all faults. It checks that a write is answered with one owner down, and that no record stays.
func (w *world) heal() {
	for _, r := range slices.Clone(w.rounds) {
		w.end(r)
	}
	for _, n := range w.nodes {
		n.down = false
	}
	moving := w.anyNode(func(n *node) bool { return n.ring != oldRing })
	for w.flush(); w.anyNode(func(n *node) bool { return n.recovering || (moving && n.ring != newRing) }); w.flush() {
		n := w.nodes[w.IntN(len(w.nodes))]
		w.advanceCopy(n, w.nodes[w.IntN(len(w.nodes))])
		if moving {
			w.advanceMove(n)
		}
	}
	owners := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !w.owns(n, n.ring) })
	owners[0].down = true
	q := (&request{id: maxWrites})
	if w.writes < maxWrites && w.actors < maxActors {
		w.run(owners[1], q)
		if !q.stored && !q.refused {
			w.fail("no answer with one owner down")
		}
	}
	owners[0].down = false
	w.run(owners[1], nil)
	if slices.ContainsFunc(owners, func(n *node) bool { return n.record.Ballot != 0 }) {
		w.fail("a record stays")
	}
}

// These mixes make rare cases frequent.
func mixed(*weights) {}

func racing(w *weights) {
	*w = weights{loss: 5, repeat: w.repeat, recent: 80, timeout: 3, busy: 100, deletes: w.deletes, skew: w.skew}
}

func collecting(w *weights) {
	w.collect, w.plain, w.deletes, w.busy, w.wipe, w.move, w.crash = 25, 3, 70, 3, 0, 0, 0
}

func wiping(w *weights) {
	w.wipe, w.collect, w.move, w.plain, w.timeout, w.crash, w.hold = 4, 0, 0, 0, 3, 0, 15
}

func moving(w *weights) {
	w.move, w.collect, w.plain, w.crash, w.wipe, w.moveAt = 45, 0, 0, 0, w.wipe/4, w.moveAt/2
}

func play(seed uint64, f flaw, mix func(*weights)) *world {
	w := &world{
		Rand: rand.New(rand.NewPCG(seed, 1)), flaw: f,
		names: make(map[dot]int), winners: make(map[writes]int), held: make(map[int][]message),
	}
	for _, name := range nodeNames {
		w.nodes = append(w.nodes, &node{name: string(name), promises: NewPromises(0, 2), deliveries: NewDeliveries(0, 2), own: -1, proposer: -1})
	}
	some := func(options ...int) int { return options[w.IntN(len(options))] }
	w.weights = weights{
		loss: some(0, 5, 20), repeat: some(0, 5), hold: some(0, 5, 25), recent: some(0, 80, 97),
		crash: some(0, 2, 6), timeout: some(3, 10), wipe: some(0, 0, 6), move: some(0, 0, 25), plain: some(0, 0, 3),
		collect: some(0, 0, 15), busy: some(10, 25, 100), deletes: some(20, 70), skew: some(1, 3, 20), moveAt: w.IntN(1000),
	}
	mix(&w.weights)
	w.rings = [2]string{"abc", []string{"bcd", "cde", "abcde"}[w.IntN(3)]}
	for w.now < 2000 && w.violation == "" {
		w.step()
	}
	if w.violation == "" {
		w.heal()
	}
	return w
}

var schedules = flag.Uint64("schedules", 500, "the number of schedules of TestModel")

// playAll plays the schedules. short is the percentage of requests that try a short round.
func playAll(t *testing.T, short int) (confirmed, withdrawn int) {
	mixes, acknowledged := []func(*weights){mixed, racing, collecting, wiping, moving}, 0
	for seed := range *schedules {
		w := play(seed, "", func(w *weights) {
			mixes[seed%uint64(len(mixes))](w)
			w.short = short
		})
		acknowledged, confirmed, withdrawn = acknowledged+w.acknowledged, confirmed+w.confirmed, withdrawn+w.withdrawn
		if w.violation != "" {
			t.Fatalf("seed %d: %s", seed, w.violation)
		}
	}
	t.Logf("%d acknowledged writes", acknowledged)
	if uint64(acknowledged) < *schedules {
		t.Error("the schedules make too little progress to show anything")
	}
	return confirmed, withdrawn
}

func TestModel(t *testing.T) { playAll(t, 0) }

func TestModelWithShortRounds(t *testing.T) {
	confirmed, withdrawn := playAll(t, 75)
	t.Logf("%d early proposals were confirmed, and %d withdrawn", confirmed, withdrawn)
	if confirmed == 0 || withdrawn == 0 {
		t.Error("want both")
	}
}

func TestModelFindsFlaws(t *testing.T) {
	for f, mix := range map[flaw]func(*weights){
		checkAgain: racing, noCeiling: mixed, collectRecords: collecting,
		copyNoBarrier: wiping, keepUnshared: wiping,
	} {
		t.Run(string(f), func(t *testing.T) {
			for seed := range uint64(1500) {
				if w := play(seed, f, mix); w.violation != "" {
					t.Logf("seed %d: %s", seed, w.violation)
					return
				}
			}
			t.Error("no violation")
		})
	}
}
