package replicas

import (
	"context"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
)

// ReceiptCheck is the result of looking for the receipt of one write among many.
type ReceiptCheck struct {
	// Holders are the primaries that have the receipt.
	Holders []string
	// Partial means that too few primaries have answered to show that no other has it.
	Partial bool

	key     wire.KeyedWrite
	answers []plan.Answer
}

// CheckReceipts asks the primaries of each plan whether they have the receipt with the corresponding id. It sends one
// message to each node. isRepeated means that the client has declared a retry.
func (c *Client) CheckReceipts(ctx context.Context, plans []*plan.Plan, ids []causal.WriteID, isRepeated bool) []ReceiptCheck {
	checks := make([]ReceiptCheck, len(plans))
	byNode := make(map[string][]*ReceiptCheck)
	for i, p := range plans {
		checks[i] = ReceiptCheck{Partial: true, key: wire.KeyedWrite{Target: p.Target, ID: ids[i]}, answers: make([]plan.Answer, 0, p.Owners)}
		for _, node := range p.Primaries() {
			byNode[node] = append(byNode[node], &checks[i])
		}
	}
	sender := c.newBatchSender(ctx)
	wait := &lookupWait[*wire.ReceiptsCheckReply]{c: c, p: plans[0], sent: calls.Now(), repeated: isRepeated}
	wait.replies = make(chan peer.Result[*wire.ReceiptsCheckReply], len(byNode))
	for node, asked := range byNode {
		shouldAsk := isRepeated || c.peers.Members.Reachable(node)
		if shouldAsk && sender.checkReceipts(node, asked, wait.deliver) {
			wait.awaited = append(wait.awaited, node)
		}
	}

	// A lookup that hangs must leave time for the other writes.
	ctx, cancel := context.WithTimeout(ctx, sender.minDelay)
	defer cancel()
	add := func(r peer.Result[*wire.ReceiptsCheckReply]) {
		addStates(byNode[r.Node], r)
		wait.catchingUp = wait.catchingUp || (r.Err == nil && slices.Contains(r.Reply.States, wire.ReceiptCatchingUp))
		for i, p := range plans {
			checks[i].Partial = checks[i].Partial && p.IsPartial(plan.ByMajority, checks[i].answers)
		}
	}
	isDecided := func(check ReceiptCheck) bool { return len(check.Holders) > 0 || !check.Partial }
	wait.run(ctx, add, func() bool { return slicesx.All(checks, isDecided) })
	return checks
}

// addStates adds a node's reply to the checks about which it was asked. A failure adds nothing.
func addStates(asked []*ReceiptCheck, r peer.Result[*wire.ReceiptsCheckReply]) {
	if r.Err != nil || len(r.Reply.States) != len(asked) {
		return
	}
	for i, check := range asked {
		state := r.Reply.States[i]
		check.answers = append(check.answers, plan.Answer{Node: r.Node, Recovering: state == wire.ReceiptUnsure})
		if state == wire.ReceiptPresent {
			check.Holders = append(check.Holders, r.Node)
		}
	}
}

// checkReceipts asks a node in the background, and passes the result to deliver. It reports false, and
// sends nothing, if this node is stopping.
func (s *batchSender) checkReceipts(node string, checks []*ReceiptCheck, deliver func(node string, reply wire.Message, err error)) bool {
	m := &wire.ReceiptsCheck{Writes: make([]wire.KeyedWrite, len(checks))}
	for i, check := range checks {
		m.Writes[i] = check.key
	}
	return s.work.Spawn(func() {
		ctx, cancel := context.WithDeadline(s.work.Context(), s.deadline)
		defer cancel()
		reply, err := s.call(ctx, node, m)
		deliver(node, reply, err)
	})
}
