package queue

// A short round saves a round trip: this node takes its own promise, plans the write on its own copy, and sends the
// proposal together with Prepare, in a wire.Propose. paxos/short.go has the rules, and rounds/short.go the messages.
//
// It is a trial: if it ends without an effect, the commit group starts again as usual, but with the ballot and the
// promises that it has by then. So a trial that fails costs no round trip.
//
// Example: n1 has missed a plain write that n2 and n3 have. If-None-Match holds on its own copy, so it sends a
// proposal. n2 and n3 decline it, and return the value with their promises. The group checks the condition on that,
// and answers 412, one round trip after it has begun.

import (
	"errors"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/replication/coordinator/internal/rounds"
)

// resumeWindow is how long a node runs no short rounds after a pause of its process. Its requests may have waited,
// and the round trip of Prepare is the time in which it notices that their clients have left.
const resumeWindow = 2 * time.Second

// tryShortRound reports whether it has answered the entries. The snapshot must be this node's copy.
func (g *commitGroup) tryShortRound(entries []*Entry) (isAnswered bool) {
	if !g.suitsShortRound(entries) {
		return false
	}
	receivers := g.round.EarlyReceivers()
	if len(receivers) == 0 || !g.holdsOnOwnCopy(entries[0]) || !g.round.PromiseHere(g.newPrepare(entries)) {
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
	e.State, e.plannerInput, e.planned, e.replayed, e.receipt = entry.State, entry.plannerInput, entry.planned, entry.replayed, entry.receipt
	return false
}

// runTrial plans the group's only entry, and proposes it early. It reports whether it has answered the entry.
func (g *commitGroup) runTrial(entries []*Entry, receivers []string) (isAnswered bool) {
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
	written, err := g.qs.Voter.Propose(update, g.snapshot, g.proposalActor)
	if err != nil {
		return false
	}
	g.round.SendEarly(receivers, g.snapshot)
	err = g.decide(written)
	if errors.Is(err, rounds.ErrWithdrawn) {
		return false
	}
	g.answer(written, false, err)
	return true
}

// suitsShortRound reports whether the group is one write that expects no rival, and needs neither a read nor a merge.
// A trial would do those in addition to the group.
func (g *commitGroup) suitsShortRound(entries []*Entry) bool {
	e := entries[0]
	if len(entries) > 1 || !e.mayBeShort || !g.p.IsPrimary(g.qs.Peers.Self) || !g.p.Voters().AllowShortRound() {
		return false
	}
	// If this node reaches no majority, a fallback asks the next primary, and a client may drop its condition. Both must
	// know that nothing was stored. That is certain after an unanswered Prepare, and not after an early proposal.
	if e.IsFromFallback || g.mayLoseItsCondition(e) {
		return false
	}
	if g.qs.ResumedWithin != nil && g.qs.ResumedWithin(resumeWindow) {
		return false
	}
	// A primary before this one has refused the write, but may have taken others.
	isSecondQueue := !e.LocalRound && len(g.qs.Hosts.Before(g.p.Primaries())) > 0
	needsRead := g.p.R > quorum.Majority(g.p.Keyspace.N) || !g.missingDots(entries).Empty()
	return !isSecondQueue && !needsRead && !g.isLost && !g.snapshot.NeedsMerge()
}

// mayLoseItsCondition reports whether clients send the write again without its condition if no vote is possible. They
// do so with exact merges, for a replacement and for the first value of an update.
func (g *commitGroup) mayLoseItsCondition(e *Entry) bool {
	p, hasContext := &g.p, e.Token != ""
	if !p.Sloppy {
		return false
	}
	isReplacement := e.Replace || e.Flags.Has(causal.Reset) // a forwarded write has only the flag
	isFirstValue := hasContext && !p.HasValue(g.snapshot)
	return e.Exact && (isReplacement || isFirstValue)
}

// holdsOnOwnCopy reports whether the entry's condition holds on the snapshot, which has no siblings.
func (g *commitGroup) holdsOnOwnCopy(e *Entry) bool {
	shown, err := g.showSnapshot()
	return err == nil && g.checkEntry(e, g.p.Visible(g.snapshot), shown) == nil
}
