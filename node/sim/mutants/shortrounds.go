package mutants

// shortRounds returns a mutant for each rule of the rounds that send Prepare with Accept.
func shortRounds() []Mutant {
	const (
		oneWinner = "conditional writes are linearizable"
		noSlower  = "a short round is no slower than a long one"
		paxos     = "node/internal/model/paxos."
	)
	return []Mutant{
		drilled("stale-proposer-is-declined", "news-are-ignored", "a node with a newer object accepts an early proposal", oneWinner,
			always(paxos+"Promise.Confirms", "HasNews")),
		drilled("early-proposal-meets-proposal", "open-proposal-confirms", "a node with an open proposal accepts an early one", oneWinner,
			always(paxos+"Promise.Confirms", "Open")),
		drilled("proposer-has-proposal", "own-promise-is-ignored", "a proposer with an open proposal sends an early one", oneWinner,
			never("node/coordinator.round.promiseHere", "Confirms")),
		drilled("stale-proposer-is-declined", "early-proposal-needs-no-majority", "an early proposal is sent in Accept although it is not confirmed", oneWinner,
			before(paxos+"Round.Confirmed", "", "return true")),
		drilled("stale-proposer-is-declined", "any-object-is-older", "a proposer takes the object in a decline for an older one", oneWinner,
			after("node/coordinator.earlyProposal.isConfirmedBy", "JoinTraced", "promise.HasNews = false")),
		drilled("early-proposal-is-unanswered", "silence-declines", "an early proposal is withdrawn although its replies are lost", oneWinner,
			before("node/coordinator.splitReply", "AsType", "return promise, acceptance, true")),
		drilled("early-proposal-is-not-sent", "unsent-proposal-is-undecided", "a write is undecided although its early proposal has reached no node",
			"conditional writes are decided while a majority of the primaries is up",
			never("node/coordinator.splitReply", "MaybeSent")),
		drilled("early-proposal-is-repeated", "repetition-is-declined", "a node declines the repetition of an early proposal that it has accepted", oneWinner,
			never(paxos+"Answer", "isFirst")),
		drilled("decline-is-final", "decline-is-forgotten", "a node accepts an early proposal that it has declined before a restart", oneWinner,
			before("node/replica.Voter.prepareAndAccept", "", "if m.Prepare.Rings != v.r.opts.View().Rings() { return &wire.ProposeReply{Outcome: paxos.Declined}, nil }")),
		drilled("decline-is-final", "new-disk-declines", "a node that has lost its votes declines an early proposal", oneWinner,
			never(paxos+"Answer", "hasAllVotes")),
		drilled("snapshot-gets-early-proposal", "snapshot-confirms", "the promise of a restored snapshot confirms an early proposal", oneWinner,
			always(paxos+"Promise.Confirms", "IsBehind")),
		drilled("some-rounds-stay-long", "second-queue-proposes-early", "a node that expects a rival begins a short round", noSlower,
			always("node/coordinator.commitGroup.suitsShortRound", "isSecondQueue")),
		drilled("some-rounds-stay-long", "short-round-skips-read", "a short round leaves out the read of r=all", noSlower,
			always("node/coordinator.commitGroup.suitsShortRound", "needsRead")),
		drilled("some-rounds-stay-long", "short-round-merges", "siblings are merged for a short round, and again if that fails", noSlower,
			always("node/coordinator.commitGroup.suitsShortRound", "NeedsMerge")),
		drilled("some-rounds-stay-long", "refusal-begins-short-round", "a write whose condition fails waits for its node's own promise", noSlower,
			before("node/coordinator.commitGroup.holdsOnOwnCopy", "", "return true")),
		drilled("some-rounds-stay-long", "short-round-of-five", "a key with five primaries gets an early proposal", oneWinner,
			before(paxos+"Voters.AllowShortRound", "", "return true")),
		drilled("creation-is-abandoned", "resumed-node-proposes-early", "a node that has just resumed proposes before it notices that its client has left",
			"an abandoned write does not run later",
			never("node/coordinator.commitGroup.suitsShortRound", "resumeWindow")),
		drilled("round-times-far", "decline-is-no-promise", "a round prepares again after its early proposal was declined", noSlower,
			after("node/coordinator.round.proposeEarly", "continuesBallot", "r.continuesBallot = false")),
		drilled("round-times-far", "older-object-is-news", "a proposer takes any other object in a decline for a newer one", noSlower,
			after("node/coordinator.earlyProposal.isConfirmedBy", "JoinTraced", "promise.HasNews = true")),
		drilled("round-times-far-and-farther", "laggard-gets-early-proposal", "a primary that lags gets an early proposal", noSlower,
			never("node/coordinator.round.earlyReceivers", "negligibleLag"),
			always("node/coordinator.round.earlyReceivers", "usualJitter#2")),
		drilled("round-times-near", "sync-is-always-cheap", "a short round is used although it takes two syncs in a row", noSlower,
			after("node/coordinator.round.earlyReceivers", "LongestRoundTrip", "isSyncCheap = true")),
		drilled("round-times-near", "abstainer-is-fit", "a short round is used beside a primary that does not promise", noSlower,
			never("node/coordinator.round.earlyReceivers", "Abstains")),
	}
}
