package mutants

// conditions returns a mutant for each rule of the vote on conditional writes.
func conditions() []Mutant {
	const (
		acceptor = "node/internal/paxos/acceptor.go"
		rules    = "node/internal/paxos/round.go"
		round    = "node/coordinator/round.go"
		voter    = "node/replica/voter.go"
		votecopy = "node/replica/votecopy.go"

		oneWinner = "conditional writes are linearizable"
		available = "conditional writes are decided while a majority of the primaries is up"
	)
	return []Mutant{
		guarded("no-completion", "a round ignores the proposals that it finds", oneWinner,
			before(rules, "return r.highest.Proposal, r.open", "return nil, false")),
		guarded("highest-record-only", "a round goes on if the highest record is released, although another is not", oneWinner,
			before(rules, "return r.highest.Proposal, r.open", "return r.highest.Proposal, r.highest.Open()")),
		guarded("equal-ballots", "a ballot is promised twice", oneWinner,
			Edit{acceptor, "ballot <= promised", "ballot <= promised && !(ballot == promised && " + enabled + ")"}),
		guarded("rejected-at-once", "412 is sent although a primary that has not replied may have a proposal", oneWinner,
			or(rules, "r.voters.All(among(r.promised))")),
		guarded("queue-only", "a write is stored after a read of a majority, without being accepted", oneWinner,
			before(round, "w, err := r.decide(m.AppendTo(nil))", "return r.replicate(m, nil).wait()")),
		guarded("condition-checked-again", "an undecided write is checked again, as if it had not been proposed", oneWinner,
			before(round, "first := causal.Dot{Actor: actor,", "return err")),
		guarded("stored-early", "the proposer stores its write before a majority has accepted it", oneWinner,
			before(round, "w, err := r.decide(m.AppendTo(nil))", "_, _ = r.c.call(r.ctx, r.c.settings.Self, &m)")),
		guarded("any-replica-counts", "a replica that has stored a proposal counts although it has not accepted it", oneWinner,
			or(rules, "slices.Contains(r.accepted, node)"),
			Edit{round, "return l.expected(node) &&", "return (l.expected(node) || " + enabled + ") &&"}),
		guarded("fallbacks-vote", "fallbacks vote in place of unreachable primaries", oneWinner,
			before("node/coordinator/condition.go", "if p.voted = p.needsVote(q.change);", "if up := c.reachable(p.list); len(up) >= p.owners { p.list = up }")),
		guarded("newest-ring-votes", "during a move, only the new owners vote", oneWinner,
			before("node/coordinator/poll.go", "voters := make(paxos.Voters, len(p.sets))", "return paxos.Voters{p.sets[len(p.sets)-1].nodes}")),
		guarded("any-rings-vote", "a node votes although the proposer has other active rings", oneWinner,
			unless(voter, "view.Rings() != rings")),
		guarded("no-ceiling", "a restart forgets promises", oneWinner,
			before(voter, "v.mu.promises = paxos.NewPromises(", "ceiling = min(ceiling, 1)")),
		guarded("records-dropped-early", "records are removed although a primary has not accepted", oneWinner,
			or(rules, "r.voters.All(among(r.accepted))")),
		guarded("collected-beside-record", "a tombstone is collected although a record has a proposal", oneWinner,
			before(voter, "reply.Hinted = append(reply.Hinted, ref.Partition)", "continue")),
		guarded("accept-not-fenced", "an Accept from before garbage collection is stored", oneWinner,
			Edit{voter, "v.r.checkFence(from, m.Generation); err != nil", "v.r.checkFence(from, m.Generation); err != nil && !" + enabled}),
		guarded("records-not-moved", "a move copies no records", oneWinner,
			before(votecopy, "for _, e := range page.Entries {", "if c.view.Moving() { return nil }")),
		guarded("records-not-refilled", "a refill copies no records", oneWinner,
			before(votecopy, "for _, e := range page.Entries {", "if !c.view.Moving() { return nil }")),
		guarded("ceiling-not-refilled", "a refill copies records, but no promises", oneWinner,
			before(votecopy, "v.mu.promises.Raise(page.Promised)", "page.Promised = 0")),
		guarded("refill-without-barrier", "a refill does not wait for the rounds in progress", oneWinner,
			before(voter, "generation := v.rounds.Begin()", "return func() {}")),
		guarded("empty-disk-votes", "a new disk votes before it is filled", oneWinner,
			Edit{voter, "case !v.opts.MayVote(ref.Tree()):", "case !v.opts.MayVote(ref.Tree()) && !" + enabled + ":"}),
		guarded("snapshot-votes", "a restored snapshot votes as after a crash", oneWinner,
			before("node/replica/votemark.go", "if known, err := v.loadNumber(metaMarkOf + from);", "return nil")),
		guarded("receipts-not-copied", "moves and refills copy no receipts", "a retry takes effect once",
			before("node/repair/votes.go", "for m := (&wire.ReceiptsGet{Partition: p}); ; {", "return nil")),
		guarded("endless-rounds", "a round that finds no record leaves one", available,
			Edit{"node/coordinator/leftover.go", "needed := found", "needed := found || " + enabled}),
		guarded("round-searches-history", "a conditional write without a context searches the key's whole history", available,
			or("node/coordinator/condition.go", "!p.voted || q.replayed")),
		guarded("plain-write-waits", "plain writes share the queue of conditional ones", "plain writes never wait for a vote",
			Edit{"node/coordinator/queue.go", "hintFor, p.voted}", "hintFor, p.voted && !" + enabled + "}"}),
		guarded("no-receipts", "a round does not look for the receipt of an earlier attempt", "a retry takes effect once",
			before(round, "m.Target, m.Rings, m.Ballot =", "m.IDs = nil")),
	}
}
