package queue

// A conditional write is checked in a queue of its key, which orders it among the conditional writes on
// this node. Another node may run a queue for the key too, as during a network partition. So a majority of
// the primaries usually votes on the result (package rounds). Writes with a vote have a queue of their own, so
// that other writes rarely wait for one. Without a vote, the response is marked as inexact.
//
// Invariants of a write with a vote:
//
//   - Its condition is checked on the join of a majority's objects. That includes every conditional write
//     that a round has decided before.
//   - No reader sees it before a majority has accepted it. A write that loses never becomes a sibling.
//   - Its client gets 412 only when no undecided proposal can still take effect. That proposal could be an
//     earlier attempt of the same request.
//
// Example, continued from coordinator/write.go: the PUT with If-Match is in the queue on n1. It takes a long round here.
// shortround.go has the shortcut that most writes take instead.
//
//  1. runConditional finds that it needs a vote. The queue's goroutine calls runGroup (commitgroup.go),
//     which starts a round and makes the calls of steps 2 to 4.
//  2. The group reads n1's copy. takeSnapshot calls collectPromises, which sends Prepare to n1, n2 and n3. The
//     objects in the first two promises are joined with that copy. The result is the group's snapshot.
//  3. add calls putIf, which compares the ETag of the snapshot with If-Match. They are equal, so it plans a
//     version that replaces all versions of the snapshot.
//  4. commit calls propose, which sends the new object in Accept. Once a majority has accepted it, it is
//     replicated like any write, to n1 too.
//  5. When W replicas and a majority have stored it, n1 returns the outcome to n4, which answers the client
//     (outcome/outcome.go). Release runs in the background.
//
// If the ETags differ in step 3, the entry goes to commitGroup.refused instead. It gets its 412 after
// Round.CancelUndecided.
//
// If another node takes a higher ballot during step 2, the round is lost, and runConditional starts again
// from step 1. During step 4, the other node may complete the proposal, so Round.learnOutcome first finds
// out what has become of it. runConditional starts again only if the proposal can no longer take effect.

import (
	"errors"
	"slices"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/rounds"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
)

// runConditional is like run, but for an entry of KindConditional. It repeats the entry after a lost round.
func (qs *Queues) runConditional(attempt *Entry) (outcome.Outcome, error) {
	e := *attempt // planning changes an entry, so each further attempt gets a copy of the original
	p := e.Plan
	attempt.mayBeShort = e.Correction == nil
	backoffLimit := rounds.FirstBackoff
	for {
		p.Voted = classify.NeedsVote(&p, e.Kind)
		if p.Voted && e.HintFor != "" {
			return outcome.Outcome{}, problems.NotPrimary()
		}

		attempt.Plan = p
		out, err := qs.run(attempt)
		if err == nil && !p.Voted {
			out.Inexact = schema.MarkCondition
		}
		mayRepeat := errors.Is(err, rounds.ErrLost) && !e.LocalRound
		if !mayRepeat || !qs.Proposer.BackOff(e.Ctx, qs.Peers.Deadline(e.Ctx), &backoffLimit) {
			return out, err
		}
		// The round may have been lost because the key's primaries have changed.
		p, err = qs.Planner.Replan(p)
		if err != nil {
			return outcome.Outcome{}, err
		}
		attempt = new(e)
	}
}

// newPrepare returns what the group asks of the primaries, while its snapshot is this node's copy.
func (g *commitGroup) newPrepare(entries []*Entry) wire.Prepare {
	hasDelete := slices.ContainsFunc(entries, func(e *Entry) bool { return e.Value.Deleted })
	return wire.Prepare{Adds: !hasDelete, Known: g.ownHash, IDs: g.needs(entries).Receipts}
}

// collectPromises runs the Prepare step of the group's round. It joins the objects in the promises into the
// snapshot, and adds the receipts of the entries to g.receipts.
func (g *commitGroup) collectPromises(entries []*Entry) (err error) {
	m := g.newPrepare(entries)
	if g.round.IsLocal {
		err = g.round.PrepareLocal(m, g.qs.Peers.Deadline(entries[0].Ctx))
	} else {
		err = g.round.Prepare(m)
	}
	if err != nil {
		return err
	}
	g.snapshot, err = g.round.Collect(g.snapshot, g.receipts)
	if err != nil {
		return err
	}
	return g.chooseActor()
}

// chooseActor sets g.proposalActor, unless the snapshot shows that a local round must give way.
func (g *commitGroup) chooseActor() (err error) {
	if g.round.IsLocal && !g.qs.IsOnlyWriter(g.p.Target, g.snapshot) {
		return rounds.OtherProposer()
	}
	g.proposalActor, err = g.qs.Voter.ProposalActor(g.p.Target, g.snapshot)
	return err
}

// IsOnlyWriter reports whether this node has proposed all writes that o has seen. That is true if there are none.
func (qs *Queues) IsOnlyWriter(t wire.Target, o causal.Object) bool {
	self := qs.ProposalNode(t)
	return !slices.ContainsFunc(o.Context, func(s causal.Seen) bool { return s.Actor.Node != self })
}

// putIf checks the condition of a put or delete on the snapshot, and plans the write if it holds. The group
// must have no drafts yet, and takes no more entries after the new version.
func (g *commitGroup) putIf(e *Entry) error {
	p := g.p
	if g.readErr != nil {
		return g.readErr
	}

	// A retry must not be checked again: its own first attempt has changed the ETag. add has handled the
	// retries that have a stored receipt, and the version log reveals the others.
	//
	// Without a context, the search would cover the key's whole history and ask every node for the entries
	// that have expired. A round does not need it, because it has the receipts of a majority, unless the retry is late.
	searchesLog := !p.Voted || e.replayed || e.Late || e.Token != ""
	if e.Exact && searchesLog && e.plannerInput.IsRetry(p.Visible(g.snapshot), g.versionLog()) {
		err := g.put(e)
		e.planned.Inexact = "" // the first attempt had the context of the state that it matched
		return err
	}
	if e.Late {
		return problems.RetryTooLate() // add has found an attempt, but in a log that no longer answers
	}

	shown, err := g.showSnapshot()
	if err != nil {
		return err
	}
	shownVersions := view.WithoutIdleTombstones(p, e.Write, p.Visible(g.snapshot).Without(shown.Deferred), shown.Value)
	if err := g.checkEntry(e, shownVersions, shown); err != nil {
		return err
	}
	if e.Correction != nil {
		merged, err := g.mergeCorrection(e)
		if merged || err != nil {
			return err
		}
	}

	// The write replaces the versions that its condition has matched, so it gets the context of that GET.
	// Only "If-Match: *" names no versions, and keeps the client's context if there is one.
	if e.IfMatch != "*" || e.Token == "" {
		// A retry is recognized by the id that follows from the client's own context or idempotency key.
		clientID := e.ID
		keepsID := e.Token != "" || e.IdempotencyKey != ""
		if err := g.qs.Viewer.SetReaderContext(p, &e.Change, g.snapshot, shown); err != nil {
			return err
		}
		if keepsID {
			e.ID = clientID
		}
		e.plannerInput = e.ReplayWrite()
	}

	if e.Exact {
		if err := g.put(e); err != nil {
			return err
		}
	} else {
		if err := g.qs.Gate.CheckPlainQuota(&e.State, g.snapshot); err != nil {
			return err
		}
		// Under lww, the write must win against the snapshot even if that has a timestamp in the future.
		g.plain = &replica.Write{Seen: e.ClientContext.Seen, Fetched: g.snapshot, Value: e.Value, Future: replica.FutureFollow}
	}
	g.closed = true
	return nil
}

// checkEntry checks all conditions of a put or delete on o, of which a read shows resp.
func (g *commitGroup) checkEntry(e *Entry, o causal.Object, resp view.Response) error {
	if err := view.CheckConditions(g.p, e.Write, o, resp); err != nil || !e.IfUnchanged {
		return err
	}
	return g.qs.checkUnchanged(&g.p, &e.ClientContext, !e.Value.Deleted, o, resp)
}

// propose has the group's new versions decided and stored, and answers all its entries. It reports whether
// that has succeeded.
func (g *commitGroup) propose(update replica.Write) (stored bool) {
	// Voter.Propose only computes the new object. Nothing is stored until a majority has accepted it.
	written, err := g.qs.Voter.Propose(update, g.snapshot, g.proposalActor)
	if err == nil {
		err = g.decide(written)
	}
	stored = err == nil
	g.answer(written, false, err)
	// A decided proposal overrules all undecided ones, as CancelUndecided does.
	g.answerRefused(stored)
	return stored
}

// decide is Round.Propose for the group's new object, and counts a success.
func (g *commitGroup) decide(written replica.Written) error {
	err := g.round.Propose(g.snapshot, written, g.proposalActor)
	if err == nil {
		g.qs.Stats.Votes.Stored.Add(uint64(len(g.accepted)))
		g.qs.Stats.CountMinted(written.Minted)
	}
	return err
}

// refusedEntry is an entry that a group with a vote has refused, and the reason.
type refusedEntry struct {
	entry *Entry
	err   error
}

// answerRefused answers the entries that the group has refused. final means that the round has cancelled
// all undecided proposals. Otherwise one of them could still make a refusal wrong, so the entries fail with
// the round's error, and runConditional may check them again.
func (g *commitGroup) answerRefused(final bool) {
	for _, refused := range g.refused {
		err := refused.err
		if final {
			g.qs.Stats.Votes.Refused.Add(1)
		} else {
			err = g.round.Failure()
		}
		refused.entry.finish(outcome.Outcome{}, err)
	}
}

// checkUnchanged checks the condition of a context on o, of which a read shows resp.
func (qs *Queues) checkUnchanged(p *plan.Request, t *causal.Token, isPut bool, o causal.Object, resp view.Response) error {
	if p.Policy.Conflict == config.PolicyLWW {
		o = o.Last() // a write that has lost is no change
	}
	hasReadNothing := t.Absent || t.Kind == causal.TokenNothing || t.Seen.IsZero()
	// Garbage collection may have removed a tombstone from the replicas that the client has read, but not from all.
	collectedBeforeMs := t.IssuedMs - min(t.IssuedMs, uint64(qs.Tokens.Lifetime().Milliseconds()))
	for i := range o.Versions {
		v := &o.Versions[i]
		isSeen := t.Seen.Covers(causal.Object{Versions: o.Versions[i : i+1]})
		isLeftOver := hasReadNothing && !resp.Found() && v.TimeMs < collectedBeforeMs
		// A purge and an expiry keep the dots of the versions that they erase. A delete undoes no expiry.
		isErased := v.Purged() || (isPut && v.Expired && !p.Keyspace.KeepStaleWrites)
		if (!isSeen && !isLeftOver) || (isErased && !hasReadNothing) {
			return &problem.Error{
				Code: problem.StaleContext,
				Detail: "the key has changed or expired since this context was issued, and the write would undo that; read the key again, " +
					"or overwrite it: send no context, or a PUT with X-Dynamo-Replace: true",
			}
		}
	}
	return nil
}
