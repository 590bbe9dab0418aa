package mutants

import "dynamo/sim/oracle"

// timeOrders returns a mutant for each rule on the order of concurrent changes, and on first puts.
func timeOrders() []Mutant {
	in := func(drill, name, rule string, edits ...Edit) Mutant {
		return drilled(drill, name, rule, oracle.Meant, edits...)
	}
	largestFirst := before(frozen+"rules.followsTime", "", "return false")
	return []Mutant{
		in("later-change-wins-format-8", "side-counts-as-of-last-write", "all changes of a side count at the time of its last write", largestFirst),
		in("competing-queues-format-8", "busy-forks-ignore-times", "the same, in the forks of a busy key", largestFirst),
		in("larger-side-changes-later", "any-version-is-prefix", "a merge starts from a version that lacks earlier writes",
			before(fork+"comesBefore", "", "return false")),
		in("larger-side-changes-later", "actors-are-replayed-in-turn", "a merge applies all writes of one actor before those of the next",
			before(fork+"streams.next", "range", "slices.SortFunc(s.actors, func(a, b *stream) int { return -timeOrder(a.page[0], b.page[0]) })")),
		in("offline-edit-repeats-a-change", "edit-is-not-stored", "a change document counts only as what it has changed on its side",
			before(replay+"keepsEdit", "", "return false")),
		in("long-fork-keeps-order", "every-write-commutes", "a long fork is merged as if all its writes were additions",
			before("node/model/causal.Summary.Adds", "", "return true")),
		in("unreadable-value-is-overwritten-format-8", "overwritten-value-stops-merge", "a fork stays unmerged because of a value that is long overwritten",
			before(fork+"IsRejection", "", "return false")),
		in("change-counts-at-first-attempt", "retry-moves-change", "a write counts at the time of its retry",
			before(fork+"comesBefore", "", "return false")),
		in("decrement-on-both-sides-format-8", "every-attempt-counts", "a merge in time order applies a write and its retry",
			never(frozen+"replayProgress.apply", "isCopy")),
		in("ancestor-is-missing-format-8", "base-is-guessed", "a merge in time order skips missing versions, and takes an older base",
			before(frozen+"rules.mergeByTime", "FindPrefix", "if len(sides) == 2 { return r.MergeThreeWay(r.LargestWithin(common).Value, sides[0].State(), sides[1]) }")),
		in("removal-is-retried-at-majority-format-8", "first-attempt-always-counts", "an operation counts as it has run without a majority, although its retry had one",
			before(frozen+"replayProgress.replaceMinorityAttempt", "", "return s.Value, nil")),
		in("crash-during-replay-format-8", "prefix-claims-all", "the prefix of a paused merge covers the writes that it has not reached",
			before(frozen+"replayProgress.runInTimeOrder", "Unfinished", "p.State.Seen = p.State.Seen.Union(p.Todo)")),
		in("writes-from-other-side", "bundle-is-prefix", "a merge starts from a bundle",
			before(fork+"Version.hasWholeValue", "", "if v.IsBundle() { return true }"),
			before(fork+"comesBefore", "", "return false")),
		in("queue-follows-fast-clock-format-8", "queue-goes-by-clocks", "the queue merges a write as the older side if its clock is behind",
			before(replay+"Planner.timeAfterSiblings", "", "return ms"),
			before(fork+"InTurn", "", "return merge(s, w)")),
		in("queue-follows-fast-clock", "document-goes-by-clocks", "the same, for a change document",
			before(steps+"queue.commitGroup.timeOfDocument", "", "return ch.Value.TimeMs")),
		in("shown-value-survives-format-8", "order-ignores-flag", "versions of earlier releases are merged in time order",
			before(fork+"Version.IsInTimeOrder", "", "return true")),
		in("fork-spans-activation", "old-write-keeps-old-order", "one write of an earlier release puts a whole fork out of time order",
			before(frozen+"rules.mergeAroundFixed", "", "return causal.Value{}, fork.ErrOtherOrder")),
		in("fork-spans-activation", "shown-value-is-replayed", "a later write changes the value that an earlier release has shown",
			before(frozen+"replayProgress.checkWrite", "", "return nil")),
		in("creations-on-both-sides", "creation-has-no-base", "two first puts are merged without an ancestor",
			before(steps+"queue.commitGroup.withCreation", "", "return e.plannerInput")),
		in("creations-on-both-sides", "equal-creations-add-up", "seeding a key twice doubles its value",
			before(fork+"Walk.hasEqualCreation", "", "return false, nil")),
		in("creation-on-fallbacks", "unchecked-creation-is-unmarked", "a first put that no primary has checked is added to an older key without a mark",
			instead(steps+"queue.commitGroup.withCreation", "knowsValue", "w.KnowsAbsence = true")),
		in("replacement-lacks-changes", "replacement-removes-unread", "a replacement removes changes that its client has never read",
			before(replay+"Replayer.checkAllRead", "", "return nil")),
	}
}
