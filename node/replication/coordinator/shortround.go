package coordinator

// A short round saves a round trip: this node takes its own promise, plans the write on its own copy, and sends the
// proposal together with Prepare, in a wire.Propose. paxos/short.go has the rules.
//
// It is a trial: if it ends without an effect, the commit group starts again as usual, but with the ballot and the
// promises that it has by then. So a trial that fails costs no round trip.
//
// Example: n1 has missed a plain write that n2 and n3 have. If-None-Match holds on its own copy, so it sends a
// proposal. n2 and n3 decline it, and return the value with their promises. The group checks the condition on that,
// and answers 412, one round trip after it has begun.

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/paxos"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
)

const (
	// resumeWindow is how long a node runs no short rounds after a pause of its process. Its requests may have waited,
	// and the round trip of Prepare is the time in which it notices that their clients have left.
	resumeWindow = 2 * time.Second
	// negligibleLag is the difference between the votes of two distant primaries up to which both count as prompt.
	negligibleLag = time.Millisecond
)

// errWithdrawn ends a trial whose proposal can never take effect. No client gets it.
var errWithdrawn = errors.New("the early proposal was declined")

// tryShortRound reports whether it has answered the entries. The snapshot must be this node's copy.
func (g *commitGroup) tryShortRound(entries []*queueEntry) (isAnswered bool) {
	if !g.suitsShortRound(entries) {
		return false
	}
	receivers := g.round.earlyReceivers()
	if len(receivers) == 0 || !g.holdsOnOwnCopy(entries[0]) || !g.round.promiseHere(g.newPrepare(entries)) {
		return false
	}

	e := entries[0]
	group, entry := *g, *e
	if g.runTrial(entries, receivers) {
		return true
	}
	// Undo the planning. The entry's client reads its other fields meanwhile.
	*g = group
	clear(g.receipts)
	e.write, e.plannerInput, e.planned, e.replayed, e.receipt = entry.write, entry.plannerInput, entry.planned, entry.replayed, entry.receipt
	return false
}

// runTrial plans the group's only entry, and proposes it early. It reports whether it has answered the entry.
func (g *commitGroup) runTrial(entries []*queueEntry, receivers []string) (isAnswered bool) {
	if g.chooseActor() != nil {
		return false
	}
	g.createPlanner(entries, false)
	if !g.mergeSiblings() || g.add(entries[0]) != nil {
		return false // a refusal needs the promises of the others
	}
	g.accepted = entries
	update, hasNewVersions := g.finishPlan()
	if !hasNewVersions {
		return false
	}
	written, err := g.c.settings.Voter.Propose(update, g.snapshot, g.proposalActor)
	if err != nil {
		return false
	}
	g.round.early = &earlyProposal{receivers: receivers, snapshot: g.snapshot}
	err = g.decide(written)
	if errors.Is(err, errWithdrawn) {
		return false
	}
	g.answer(written, false, err)
	return true
}

// suitsShortRound reports whether the group is one write that expects no rival, and needs neither a read nor a merge.
// A trial would do those in addition to the group.
func (g *commitGroup) suitsShortRound(entries []*queueEntry) bool {
	c, e := g.c, entries[0]
	if len(entries) > 1 || !e.mayBeShort || !g.p.IsPrimary(c.settings.Self) || !g.p.Voters().AllowShortRound() {
		return false
	}
	// If this node reaches no majority, a fallback asks the next primary, and a client may drop its condition. Both must
	// know that nothing was stored. That is certain after an unanswered Prepare, and not after an early proposal.
	if e.isFromFallback || g.mayLoseItsCondition(e) {
		return false
	}
	if c.settings.ResumedWithin != nil && c.settings.ResumedWithin(resumeWindow) {
		return false
	}
	// A primary before this one has refused the write, but may have taken others.
	isSecondQueue := !e.localRound && len(c.queueHosts(g.p.Primaries())) > 0
	needsRead := g.p.R > quorum.Majority(g.p.Keyspace.N) || !g.missingDots(entries).Empty()
	return !isSecondQueue && !needsRead && !g.isLost && !g.snapshot.NeedsMerge()
}

// mayLoseItsCondition reports whether clients send the write again without its condition if no vote is possible. They
// do so with exact merges, for a replacement and for the first value of an update.
func (g *commitGroup) mayLoseItsCondition(e *queueEntry) bool {
	p, hasContext := &g.p, e.Token != ""
	if !p.Sloppy {
		return false
	}
	isReplacement := e.Replace || e.flags.Has(causal.Reset) // a forwarded write has only the flag
	isFirstValue := hasContext && !p.Visible(g.snapshot).HasValue()
	return e.exact && (isReplacement || isFirstValue)
}

// holdsOnOwnCopy reports whether the entry's condition holds on the snapshot, which has no siblings.
func (g *commitGroup) holdsOnOwnCopy(e *queueEntry) bool {
	shown, err := g.showSnapshot()
	return err == nil && checkConditions(g.p, e.WriteRequest, g.p.Visible(g.snapshot), shown) == nil
}

// earlyReceivers returns the primaries that should get an early proposal, or none if a long round may be faster.
//
// This node can accept only after another has. If one of the others lags, the round therefore takes two syncs in a
// row, and so it does if this node must first raise its ceiling. That pays only if a sync is shorter than the round
// trip that it saves. A primary that lags gets no early proposal, because withdrawing that would take its reply.
func (r *round) earlyReceivers() []string {
	c, peers := r.c, r.c.peers
	others := slicesx.Except(r.p.Primaries(), peers.Self)
	isUnfit := func(node string) bool {
		// A proposal that waits for a dial would leave the write undecided, although it has never left this node.
		needsDial := c.settings.Disconnected != nil && c.settings.Disconnected(node)
		return needsDial || peers.Unreachable(node) || peers.StatsOf(node).Abstains.Load()
	}
	isRuledOut := c.settings.AllowsShortRounds != nil && !c.settings.AllowsShortRounds()
	if isRuledOut || slices.ContainsFunc(others, isUnfit) {
		return nil
	}
	fast, slow := others[0], others[1]
	if peers.VoteTime(slow) < peers.VoteTime(fast) {
		fast, slow = slow, fast
	}
	lag, usualJitter := peers.VoteTime(slow)-peers.VoteTime(fast), peers.VoteTime(fast)/4
	isSyncCheap := peers.VoteTime(peers.Self) <= peers.LongestRoundTrip(fast)
	needsCeiling := c.settings.Ceiling == nil || c.settings.Ceiling() < c.proposer.clockBallot()
	switch {
	case isSyncCheap && lag > min(usualJitter, negligibleLag):
		return []string{fast}
	case lag <= usualJitter && (isSyncCheap || !needsCeiling):
		return others
	}
	return nil
}

// promiseHere begins a ballot with this node's promise, and reports whether that allows an early proposal. The
// round's next Prepare continues the ballot.
func (r *round) promiseHere(m wire.Prepare) bool {
	self := r.c.peers.Self
	r.newBallot(m)
	r.continuesBallot = true
	r.promises.ask([]string{self})
	r.promises.awaitRest(refusalWait + r.c.peers.VoteTime(self))
	own := r.promises.votes[self]
	if own == nil || !own.Promise().Confirms() {
		return false
	}
	r.state.OnConfirm(self)
	return true
}

// earlyProposal says how a round sends its next proposal.
type earlyProposal struct {
	receivers []string
	// snapshot is the object from which the proposal was made.
	snapshot causal.Object
}

// isConfirmedBy reports whether a promise confirms the proposal. Unlike its sender, this node can tell if an object
// that differs from the snapshot is merely older. known is the hash of the snapshot.
func (p *earlyProposal) isConfirmedBy(v *wire.Vote, known causal.Hash) bool {
	promise := v.Promise()
	if len(v.Object) > 0 && len(v.Receipts) == 0 {
		o, err := causal.DecodeObject(v.Object)
		promise.HasNews = err != nil || p.snapshot.JoinTraced(o).Hash() != known
	}
	return promise.Confirms()
}

// proposeEarly sends the proposal of accepts with the round's Prepare, and returns nil once it is confirmed. accepts
// then awaits the receivers. After any error but errWithdrawn, another round may still complete the proposal.
func (r *round) proposeEarly(early *earlyProposal, accepts *voteCall) error {
	peers, state, promises := r.c.peers, r.state, r.promises
	m := &wire.Propose{Prepare: *promises.message.(*wire.Prepare), Accept: *accepts.message.(*wire.Accept)}
	onPromise := promises.onVote
	promises.onVote = func(node string, v *wire.Vote) {
		onPromise(node, v)
		if early.isConfirmedBy(v, m.Prepare.Known) {
			state.OnConfirm(node)
		}
	}

	state.OnProposeEarly(early.receivers)
	promises.expect(early.receivers)
	accepts.expect(early.receivers)
	// The replies arrive on other goroutines. As in store, they become events.
	events, sent := make(chan func(), len(early.receivers)), calls.Now()
	peers.CallEach(early.receivers, m, r.timeout, func(result peer.Result[wire.Message]) {
		promise, acceptance, isDeclined := splitReply(result)
		accepts.replies <- accepts.observe(acceptance, sent)
		promise = promises.observe(promise, sent)
		events <- func() {
			if isDeclined {
				state.OnDecline(result.Node)
			}
			promises.add(promise)
		}
	})
	promises.askRest(r.p.Primaries())

	isSettled := func() bool { return state.Confirmed() || state.Withdrawn() }
	promises.awaitUntil(r.ctx, func() bool { return isSettled() || state.Prepared() }, promises.mayVote, events)
	if !isSettled() && state.Prepared() {
		// One node has news, so all depends on the other. If that has just failed, a new ballot is faster.
		ctx, cancel := context.WithTimeout(r.ctx, refusalWait+peers.VoteTime(early.receivers[0]))
		defer cancel()
		promises.awaitUntil(ctx, func() bool { return isSettled() || len(promises.outstanding) == 0 }, promises.mayVote, events)
	}
	r.continuesBallot = state.Withdrawn()
	switch {
	case state.Withdrawn():
		promises.onVote = onPromise
		return errWithdrawn
	case !state.Confirmed():
		r.unconfirmed = &unconfirmedProposal{Accept: &m.Accept, state: state, promises: promises, events: events}
		return r.failure(promises)
	}
	r.prepareTime = calls.Now().Sub(sent)
	r.c.proposer.observePrepare(r.prepareTime / 2) // it has done two steps
	return nil
}

// unconfirmedProposal is an early proposal, with the Prepare step of the ballot that its round has given up.
type unconfirmedProposal struct {
	*wire.Accept
	state    *paxos.Round
	promises *voteCall
	events   <-chan func()
}

// awaitConfirmation takes the remaining replies of the nodes that seem to be up, and reports whether one confirms the
// proposal. If a rival has completed and released the proposal, only the reply of a slow receiver still shows that.
func (p *unconfirmedProposal) awaitConfirmation(ctx context.Context) bool {
	call := p.promises
	isSettled := func() bool { return p.state.Confirmed() || !slices.ContainsFunc(call.outstanding, call.mayVote) }
	call.awaitUntil(ctx, isSettled, call.mayVote, p.events)
	return p.state.Confirmed()
}

// lookForConfirmation clears r.unconfirmed if a promise shows that its node has accepted that proposal.
func (r *round) lookForConfirmation() {
	for _, v := range r.promises.votes {
		if m := r.unconfirmed; m != nil && v.Accepted == m.Ballot && bytes.Equal(v.Proposal, m.Proposal) {
			r.unconfirmed = nil
		}
	}
}

// splitReply returns what the result of a Propose says about each of its two steps. isDeclined means that the node
// never accepts that message.
func splitReply(r peer.Result[wire.Message]) (promise, acceptance peer.Result[wire.Message], isDeclined bool) {
	promise = peer.Result[wire.Message]{Node: r.Node, Err: errStepSkipped}
	acceptance = promise
	reply, err := peer.As[*wire.ProposeReply](r.Reply, r.Err)
	switch {
	case err != nil:
		promise.Err = err
		unreachable, isUnreachable := errors.AsType[*peer.UnreachableError](err)
		return promise, acceptance, isUnreachable && !unreachable.MaybeSent
	case reply.Outcome == paxos.Accepted:
		vote := peer.Result[wire.Message]{Node: r.Node, Reply: &wire.Vote{}}
		return vote, vote, false
	case reply.Promise != nil:
		promise.Reply, promise.Err = reply.Promise, nil
	}
	return promise, acceptance, reply.Outcome == paxos.Declined
}
