package forward

import (
	"context"
	"sync"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// Claims ensures that a forwarded write is applied only once. The write may be sent to several
// nodes if the first is slow, and a paused process may read it long after its deadline. Applying it
// twice would create two siblings; the client would supersede one, and the other would reappear. So
// a node must first claim the write from the forwarding node, which grants that once.
type Claims struct {
	// Invariant: a claim is in open from before its write leaves this node until the client is answered.
	mu struct {
		sync.Mutex
		next uint64
		open map[uint64]*claim
	}
}

type claim struct {
	// holder is the node that may apply the write, or "" if it is unclaimed.
	holder string
	// denied are the nodes whose replies are no longer awaited.
	denied map[string]bool
}

// claimTimeout limits a Claim call. It is short because the forwarding node is waiting.
const claimTimeout = time.Second

// init starts the ids at the current time, so that they differ from those before a restart.
func (c *Claims) init(now time.Time) {
	c.mu.next = uint64(now.UnixNano())
	c.mu.open = make(map[uint64]*claim)
}

// Begin opens the claim of a write that this node is about to forward. The caller must pass the id to end.
func (c *Claims) Begin() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.next++
	c.mu.open[c.mu.next] = &claim{denied: make(map[string]bool)}
	return c.mu.next
}

// End closes a claim, so that no node can take it any more.
func (c *Claims) End(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.open, id)
}

// Take gives node the exclusive right to apply the forwarded write id. It returns false if a node
// already has that right, the request has ended, or node was denied.
func (c *Claims) Take(id uint64, node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.mu.open[id]
	if state == nil || state.denied[node] || state.holder != "" {
		return false
	}
	state.holder = node
	return true
}

// Holder returns the node that may apply the forwarded write id, or "" if none has claimed it or the request
// has ended.
func (c *Claims) Holder(id uint64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state := c.mu.open[id]; state != nil {
		return state.holder
	}
	return ""
}

// Release lets another node claim the write. The caller must know that node has stored nothing.
func (c *Claims) Release(id uint64, node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state := c.mu.open[id]; state.holder == node {
		state.holder = ""
	}
}

// deny rejects a node's future claims, and reports whether it already holds the claim.
func (c *Claims) deny(id uint64, node string) (holds bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.mu.open[id]
	state.denied[node] = true
	return state.holder == node
}

// DenyIfUnclaimed denies the nodes' future claims and returns true, unless the write has been claimed.
func (c *Claims) DenyIfUnclaimed(id uint64, nodes []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.mu.open[id]
	if state.holder != "" {
		return false
	}
	for _, n := range nodes {
		state.denied[n] = true
	}
	return true
}

// HandleClaim answers a node that asks for permission to apply a write that this node has
// forwarded. Only one node at a time gets permission.
func (fw *Forwarder) HandleClaim(from string, m *wire.Claim) (wire.Message, error) {
	if !fw.Claims.Take(m.ID, from) {
		return nil, &problem.Error{Code: problem.NotReady, Detail: "the write was claimed by another node or abandoned", Retryable: true}
	}
	return &wire.Ack{}, nil
}

// RequestClaim asks the forwarding node for permission to apply a write.
func (fw *Forwarder) RequestClaim(ctx context.Context, id ID) error {
	timeout := claimTimeout
	if id.From == fw.hosts.Aside() {
		timeout += fw.peers.Members.Distance(id.From) // it has no queues, however slow it is
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := fw.peers.Transport.Call(ctx, id.From, &wire.Claim{ID: id.ClaimID}); err != nil {
		return &problem.Error{Code: problem.NotReady, Detail: "failed to claim the write from the node that forwarded it", Retryable: true, Err: err}
	}
	return nil
}
