package drill

import (
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/assembly"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/paxos"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/linear"
	"dynamo/sim/oracle"
)

// shortRoundDrills returns a script for each rule of short rounds, and repeats the scripts of long rounds with short ones.
func shortRoundDrills() []Drill {
	// These wait for a Prepare that a short round does not send.
	needsPrepare := []string{"stored-without-accepting", "released-record-outranks", "chosen-write-is-acknowledged", "plain-write-passes-round"}
	// These go on only if a certain primary has accepted the proposal, and are added below.
	needsReceiver := []string{"voter-is-wiped-in-round", "earlier-attempt-has-receipt"}
	drills := slicesx.Without(slices.Concat(conditionDrills(), snapshotDrills()), func(d Drill) bool {
		return slices.Contains(needsPrepare, d.Name) || slices.Contains(needsReceiver, d.Name)
	})
	for i := range drills {
		drills[i].Name += "-short"
	}
	drills = append(drills,
		scripted("voter-is-wiped-in-round-short", linear.OneWinner, withSlowVoter('c', voterIsWipedInRound)),
		scripted("earlier-attempt-has-receipt-short", linear.Once, withSlowVoter('b', earlierAttemptHasReceipt)),
		scripted("stale-proposer-is-declined", linear.OneWinner, staleProposerIsDeclined),
		scripted("early-proposal-meets-proposal", linear.OneWinner, func(x *script) { earlyProposalMeetsProposal(x, "bc") }),
		scripted("proposer-has-proposal", linear.OneWinner, func(x *script) { earlyProposalMeetsProposal(x, "ab") }),
		scripted("early-proposal-is-repeated", linear.OneWinner, earlyProposalIsRepeated),
		scripted("plain-write-passes-round-short", "plain writes never wait for a vote", func(x *script) { plainWritePassesSteps(x, wire.KindAccept) }),
		scripted("early-proposal-is-not-sent", linear.Available, earlyProposalIsNotSent),
		scripted("early-proposal-is-unanswered", linear.OneWinner, earlyProposalIsUnanswered),
		scripted("snapshot-gets-early-proposal", linear.OneWinner, snapshotGetsEarlyProposal),
		scripted("early-proposal-has-used-dot", linear.Once, earlyProposalHasUsedDot),
		scripted("early-proposal-is-confirmed-late", linear.Available, earlyProposalIsConfirmedLate),
		scripted("decline-is-final", linear.OneWinner, declineIsFinal),
	)
	for i := range drills {
		drills[i].configure = forScripts
	}
	drills = append(drills, Drill{"some-rounds-stay-long", linear.OneWinner, 5, someRoundsStayLong, func(o *sim.Options) {
		o.Interceptable = true
		ks := &o.Config.Keyspaces[0]
		ks.N, ks.R, ks.W = 5, 3, 3
	}})
	drills = append(drills, Drill{"optional-condition-fails-cleanly", linear.Available, 3, onCounter(withAncestors, optionalConditionFailsCleanly), withInterceptionAndLongContexts})
	return append(drills, roundTimeDrills()...)
}

// switchRounds makes the nodes use long rounds while allowsShort is false.
func switchRounds(o *sim.Options, allowsShort *atomic.Bool) {
	o.ReplaceSeams = func(s *assembly.Seams) { s.AllowsShortRounds = allowsShort.Load }
}

// withLongRounds returns a drill whose nodes use no short rounds.
func withLongRounds(d Drill) Drill {
	configure := d.configure
	d.configure = func(o *sim.Options) {
		configure(o)
		switchRounds(o, new(atomic.Bool))
	}
	return d
}

// withSlowVoter returns a script in which a sends its early proposals to the primary other than slow. With the usual
// random delays, either one may seem to lag, and then rightly gets none.
func withSlowVoter(slow rune, play func(*script)) func(*script) {
	const delay = 2 * time.Millisecond
	return func(x *script) {
		x.slow(x.id('a'), x.id(slow), delay, delay, 0)
		x.Wait(2*time.Minute + detectionDelay) // a node remembers its shortest round trip for up to two minutes
		play(x)
	}
}

// staleProposerIsDeclined lets a plan a creation on its own copy, which lacks the key.
func staleProposerIsDeclined(x *script) {
	x.block(copiesData)
	x.must(linear.Acknowledged, x.create(), 'b', among("bc"))
	x.must(linear.Rejected, x.create(), 'a', among("abc"))
}

// earlyProposalMeetsProposal has a write of b chosen by two nodes, and stored only by b. Then a and c must complete it.
func earlyProposalMeetsProposal(x *script, choosers string) {
	x.block(copiesData)
	x.try(x.create(), 'b', route{prepare: choosers, accept: choosers, apply: "b", once: true})
	x.read('b')
	x.try(x.create(), 'a', among("ac"))
}

// hideReplies delivers the next early proposal. Its proposer gets only the result of answer, and no promise of that ballot.
// Later promises come only from the receivers, so that each majority has one.
func (x *script) hideReplies(answer func(sim.Request) (wire.Message, error)) {
	var firstBallot atomic.Uint64
	var receivers sync.Map
	x.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		switch m := r.Message.(type) {
		case *wire.Propose:
			receivers.Store(r.To, true)
			_, _ = r.Send()
			return answer(r)
		case *wire.Prepare:
			firstBallot.CompareAndSwap(0, m.Ballot)
			_, isReceiver := receivers.Load(r.To)
			if r.To != r.From && (m.Ballot == firstBallot.Load() || !isReceiver) {
				return nil, errLost()
			}
		}
		return x.intercept(ctx, r)
	})
}

func loseReply(sim.Request) (wire.Message, error) { return nil, errLost() }

// earlyProposalIsRepeated answers an accepted proposal with the refusal of its repetition. If the proposer withdrew it,
// it would check the condition again, and find its own write.
func earlyProposalIsRepeated(x *script) {
	x.hideReplies(func(r sim.Request) (wire.Message, error) { return r.Send() })
	x.must(linear.Acknowledged, x.create().WithoutIdempotencyKey(), 'a', among("abc"))
}

// earlyProposalIsUnanswered loses the replies to an accepted proposal. Its proposer must still learn the outcome.
func earlyProposalIsUnanswered(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	x.hideReplies(loseReply)
	x.must(linear.Acknowledged, x.key.Put(v).WithoutIdempotencyKey(), 'a', among("abc"))
}

// earlyProposalIsConfirmedLate has c decline, because it has missed a release. b accepts, and completes the proposal
// before its reply arrives. No record is left, so only that reply shows a that the stored write is its own.
func earlyProposalIsConfirmedLate(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', route{prepare: "abc", accept: "abc", apply: "abc", release: "ab"})
	var earlyBallot atomic.Uint64
	completed := make(chan struct{})
	x.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		switch m := r.Message.(type) {
		case *wire.Propose:
			if r.To == x.id('b') && earlyBallot.CompareAndSwap(0, m.Prepare.Ballot) {
				reply, err := r.Send()
				x.Wait(deliveryTime)
				x.complete('b', "bc")
				close(completed)
				x.Wait(deliveryTime)
				return reply, err
			}
		case *wire.Prepare:
			if early := earlyBallot.Load(); r.From == x.id('a') && early != 0 && m.Ballot > early {
				<-completed
			}
		}
		return x.intercept(ctx, r)
	})
	x.must(linear.Acknowledged, x.key.Put(v), 'a', among("abc"))
}

// earlyProposalHasUsedDot lets b miss its own write, so that it gives the retry the same dot. b must not take the first
// attempt for the effect of the second.
func earlyProposalHasUsedDot(x *script) {
	x.block(copiesData)
	w := x.key.Put(x.must(linear.Acknowledged, x.create(), 'b', among("abc")))
	x.must(linear.Acknowledged, w, 'b', route{prepare: "abc", accept: "ac", apply: "ac", release: "abc"})
	x.hideReplies(loseReply)
	x.try(w, 'b', among("abc"))
}

// snapshotGetsEarlyProposal restores b to before a write that only b and c have. Its promise shows nothing new to a.
func snapshotGetsEarlyProposal(x *script) {
	snapshot := x.Snapshot(x.id('b'))
	x.block(copiesData)
	x.must(linear.Acknowledged, x.create(), 'c', among("bc"))
	x.kill('b')
	x.Restore(x.id('b'), snapshot)
	x.Start(x.id('b'))
	x.Wait(ceilingLifetime) // b would refuse an earlier ballot
	x.try(x.create(), 'a', among("ab"))
}

// earlyProposalIsNotSent has both other primaries refuse connections, before a has noticed that they are down. Its client
// must learn that nothing is stored.
func earlyProposalIsNotSent(x *script) {
	x.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		if kind := r.Message.Kind(); r.From != r.To && (kind == wire.KindPropose || kind == wire.KindPrepare) {
			return nil, &peer.UnreachableError{Node: r.To, Cause: errors.New("drill: connection refused")}
		}
		return x.intercept(ctx, r)
	})
	x.must(linear.Failed, x.create(), 'a', among("abc"))
}

// optionalConditionFailsCleanly has both other primaries fall silent after a client's read. The client must learn that
// nothing is stored, so that it may write without the condition.
func optionalConditionFailsCleanly(c *counter) {
	c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	first := coordinator.WriteRequest{
		Keyspace: oracle.Keyspace, Key: []byte(path.Base(c.path)), Value: causal.Value{Bytes: []byte(`{"count":1}`)},
		Token: c.send(0, oracle.Request{Method: http.MethodGet}, http.StatusNotFound).Context, IfNoneMatch: true,
	}
	replacement := first
	replacement.Token, replacement.Replace = "", true
	for _, req := range []coordinator.WriteRequest{first, replacement} {
		c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			if kind := r.Message.Kind(); r.From != r.To && (kind == wire.KindPropose || kind == wire.KindPrepare) {
				return nil, errLost()
			}
			return r.Send()
		})
		_, err := c.TryWrite(c.nodes[0], req)
		if e, ok := errors.AsType[*problem.Error](err); !ok || e.MaybeStored {
			c.Errorf("replace=%t: got %v, want a failure that has stored nothing", req.Replace, err)
		}
		c.Intercept(nil)
		c.Wait(detectionDelay)
	}
}

// someRoundsStayLong sends writes for which a short round would be wrong or slower. Only notes has five primaries.
func someRoundsStayLong(s *stage) {
	s.awaitRecovery(s.IDs...)
	s.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	keys := 0
	// isShort sends a write through one of a new key's primaries. A round is short if its proposer begins alone.
	isShort := func(keyspace string, via int, setup func(q sim.Call, req *coordinator.WriteRequest)) bool {
		keys++
		key, nodes := s.pickKey(keyspace, keys)
		req := coordinator.WriteRequest{Keyspace: keyspace, Key: []byte(key), Value: causal.Value{Bytes: []byte("v")}, IfNoneMatch: true}
		setup(sim.Call{Via: nodes[0], Keyspace: keyspace, Key: key, Value: "plain"}, &req)
		s.Wait(deliveryTime)
		var hasAskedOther, beganAlone atomic.Bool
		s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			switch kind := r.Message.Kind(); {
			case kind == wire.KindChange:
				return nil, &problem.Error{Code: problem.NotReady, Detail: "drill: no write is forwarded"}
			case kind == wire.KindPrepare && r.To != r.From:
				hasAskedOther.Store(true)
			case kind == wire.KindPrepare:
				s.Wait(time.Millisecond)
				beganAlone.CompareAndSwap(false, !hasAskedOther.Load())
			}
			return r.Send()
		})
		defer s.Intercept(nil)
		if _, err := s.TryWrite(nodes[via], req); codeOfError(err) != problem.PreconditionFailed {
			s.Must(err)
		}
		return beganAlone.Load()
	}
	asItIs := func(sim.Call, *coordinator.WriteRequest) {}
	if !isShort(buffered, 0, asItIs) {
		s.Errorf("an ordinary write has no short round")
	}
	for _, c := range []struct {
		name, keyspace string
		via            int
		setup          func(sim.Call, *coordinator.WriteRequest)
	}{
		{"five primaries", notes, 0, asItIs},
		{"a second queue", buffered, 1, asItIs},
		{"r=all", buffered, 0, func(_ sim.Call, req *coordinator.WriteRequest) { req.R = coordinator.QuorumAll }},
		{"a condition that fails", buffered, 0, func(q sim.Call, _ *coordinator.WriteRequest) { s.Put(q) }},
		{"siblings", buffered, 0, func(q sim.Call, req *coordinator.WriteRequest) {
			s.Put(q)
			q.Value = "sibling"
			s.Put(q)
			req.IfNoneMatch, req.IfMatch = false, "*"
		}},
	} {
		if isShort(c.keyspace, c.via, c.setup) {
			s.Errorf("a write with %s has a short round", c.name)
		}
	}
}

// declineIsFinal sends b copies of an early proposal. A node must not accept one that it has declined before a restart,
// nor decline one that it may have accepted on an earlier disk.
func declineIsFinal(x *script) {
	var sent atomic.Pointer[wire.Propose]
	x.block(func(r sim.Request) bool {
		m, ok := r.Message.(*wire.Propose)
		if ok {
			sent.Store(m)
		}
		return ok || copiesData(r)
	})
	x.try(x.create(), 'a', route{prepare: "a"})
	if sent.Load() == nil {
		x.Fatalf("no early proposal was sent")
	}
	send := func(rings string, ballot uint64) paxos.Outcome {
		m := *sent.Load()
		m.Prepare.Rings, m.Prepare.Ballot, m.Accept.Ballot = rings, ballot, ballot
		reply, err := peer.As[*wire.ProposeReply](x.Node(x.id('b')).Handle(x.Ctx, x.id('a'), &m))
		x.Must(err)
		return reply.Outcome
	}
	rings, ballot := sent.Load().Prepare.Rings, sent.Load().Prepare.Ballot+uint64(clockLead/time.Microsecond)
	if got := send("other rings", ballot); got != paxos.Declined {
		x.Fatalf("a node that cannot promise answers %v", got)
	}
	x.Stop(x.id('b'))
	x.Start(x.id('b'))
	if send(rings, ballot) == paxos.Accepted {
		x.Errorf("a declined proposal was accepted after a restart")
	}
	x.Cut([]string{x.id('c')}, without(x.IDs, x.id('c'))) // so that the new disk is not filled
	x.wipe(x.id('b'))
	x.Wait(detectionDelay)
	if got := send(rings, ballot+uint64(clockLead/time.Microsecond)); got != paxos.Unsure {
		x.Errorf("a node that has lost its votes answers %v", got)
	}
}
