package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/node/causal"
	"dynamo/node/internal/model/paxos"
	"dynamo/node/internal/model/quorum"
	"dynamo/node/peer"
	"dynamo/node/wire"
)

// voters returns the primaries of the key in each active ring.
func (p *plan) voters() paxos.Voters {
	if p.sets == nil {
		return paxos.Voters{p.primaries()}
	}
	voters := make(paxos.Voters, len(p.sets))
	for i, s := range p.sets {
		voters[i] = s.nodes
	}
	return voters
}

// poll is one message to primaries of a key, with their replies so far. Unlike a fanout, it never asks
// a fallback. It is not safe for concurrent use.
type poll struct {
	c           *Coordinator
	voters      paxos.Voters
	started     time.Time
	replies     chan peer.Result[wire.Message]
	outstanding []string
	votes       map[string]*wire.Vote
	failures    []quorum.Failure
	// onVote, if not nil, is called for each entry of votes.
	onVote func(node string, v *wire.Vote)
}

var errOutbid = errors.New("another node is deciding a write of this key")

// ask sends m to the primaries. It leaves out those that seem to be down, unless it needs them.
func (c *Coordinator) ask(p *plan, m wire.Message, timeout time.Duration) *poll {
	nodes := p.primaries()
	if p.voters().Majority(c.settings.Members.Reachable) {
		nodes = c.reachable(nodes)
	}
	l := &poll{
		c: c, voters: p.voters(), started: timerNow(), outstanding: slices.Clone(nodes),
		replies: make(chan peer.Result[wire.Message], len(nodes)), votes: make(map[string]*wire.Vote),
	}
	c.callEach(nodes, m, timeout, func(r peer.Result[wire.Message]) {
		if v, ok := r.Reply.(*wire.Vote); ok && r.Err == nil && v.Refused != 0 {
			c.proposer.nextBallot(v.Refused)
			r.Err = errOutbid
		}
		l.replies <- r
	})
	return l
}

func (l *poll) voted(node string) bool { return l.votes[node] != nil }

func (l *poll) add(r peer.Result[wire.Message]) {
	l.outstanding = without(l.outstanding, r.Node)
	if r.Err != nil {
		l.failures = append(l.failures, quorum.Failure{Node: r.Node, Err: r.Err})
	} else if v, ok := r.Reply.(*wire.Vote); ok {
		l.votes[r.Node] = v
		if l.onVote != nil {
			l.onVote(r.Node, v)
		}
	}
}

// gone reports whether a reply of the node is not worth waiting for.
func (l *poll) gone(node string) bool {
	return l.c.unreachable(node) && timerNow().Sub(l.started) > l.c.hedgeDelay(node)
}

// expected reports whether a node has voted or may still do so.
func (l *poll) expected(node string) bool {
	return l.voted(node) || (slices.Contains(l.outstanding, node) && !l.gone(node))
}

// awaitUntil takes replies until done is true, and runs the functions that arrive on events. It gives up
// when the nodes that are expected are no majority.
func (l *poll) awaitUntil(ctx context.Context, done func() bool, expected func(node string) bool, events <-chan func()) bool {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for !done() {
		if !l.voters.Majority(expected) {
			return false
		}
		select {
		case r := <-l.replies:
			l.add(r)
		case f := <-events:
			f()
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// awaitRest takes the remaining replies, for at most timeout.
func (l *poll) awaitRest(timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for len(l.outstanding) > 0 {
		select {
		case r := <-l.replies:
			l.add(r)
		case <-timer.C:
			return
		}
	}
}

// collect joins the objects and receipts of the votes.
func (l *poll) collect(o causal.Object, receipts map[causal.WriteID]causal.Receipt) (causal.Object, error) {
	for _, v := range l.votes {
		if len(v.Object) > 0 {
			other, err := causal.DecodeObject(v.Object)
			if err != nil {
				return o, err
			}
			o = o.JoinTraced(other)
		}
		for _, r := range v.Receipts {
			receipts[r.ID] = r
		}
	}
	return o, nil
}
