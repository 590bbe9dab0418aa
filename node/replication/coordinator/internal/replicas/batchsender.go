package replicas

import (
	"context"
	"errors"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
)

const (
	// batchMessageBytes is the size at which a combined write message ends.
	batchMessageBytes = 1 << 20
	// maxBatchCalls limits the concurrent calls of one batch to one node.
	maxBatchCalls = 64
	// maxBatchReadBytes is the size of the objects after which a batch sends no more reads.
	maxBatchReadBytes = 16 << 20
	// maxRejectedKeys is roughly how many keys of one message a node may reject individually. After
	// that, the remaining keys fail without further retries.
	maxRejectedKeys = 8
)

// errReadAlone aborts a read because the batch is full.
var errReadAlone = errors.New("the key must be read outside the batch")

// batchSender is the peer.Sender for the fanouts of a batch. It queues their messages by destination,
// and sends the reads in a queue as ReadMany and the writes as ObjectsPut.
type batchSender struct {
	peers    *calls.Peers
	work     *calls.WorkGroup
	deadline time.Time
	// minDelay is the minimum time before a replica counts as slow. A combined message takes longer
	// than a request for a single key.
	minDelay  time.Duration
	readBytes atomic.Int64
	// Invariant: once started, a node has an entry in queues exactly while a goroutine drains it.
	mu struct {
		sync.Mutex
		started bool
		queues  map[string][]batchCall
	}
}

type batchCall struct {
	message wire.Message
	handler peer.ReplyHandler
}

// newBatchSender returns a sender that holds its messages back until start.
func (c *Client) newBatchSender(ctx context.Context) *batchSender {
	s := &batchSender{peers: c.peers, work: c.work, deadline: c.peers.Deadline(ctx)}
	s.minDelay = min(time.Until(s.deadline)/2, 2*time.Second)
	s.mu.queues = make(map[string][]batchCall)
	return s
}

func (s *batchSender) HedgeDelay(node string) time.Duration {
	return max(s.minDelay, s.peers.HedgeDelay(node))
}

func (s *batchSender) full() bool { return s.readBytes.Load() >= maxBatchReadBytes }

// Send implements peer.Sender. All calls have the deadline of the batch.
func (s *batchSender) Send(node string, m wire.Message, _ time.Duration, h peer.ReplyHandler) peer.PendingCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue, draining := s.mu.queues[node]
	s.mu.queues[node] = append(queue, batchCall{m, h})
	if s.mu.started && !draining {
		s.work.Spawn(func() { s.drain(node) }) // after Close, the fanouts expire by themselves
	}
	return peer.PendingCall{}
}

// start begins to send. Until then, messages only accumulate.
func (s *batchSender) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mu.started {
		s.mu.started = true
		for node := range s.mu.queues {
			s.work.Spawn(func() { s.drain(node) })
		}
	}
}

// awaitsReply reports whether a reachable node has messages to answer.
func (s *batchSender) awaitsReply() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node := range s.mu.queues {
		if s.peers.Members.Reachable(node) {
			return true
		}
	}
	return false
}

// take empties the queue of a node, or removes it if it is already empty.
func (s *batchSender) take(node string) []batchCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.mu.queues[node]
	s.mu.queues[node] = nil
	if calls == nil {
		delete(s.mu.queues, node)
	}
	return calls
}

func (s *batchSender) drain(node string) {
	ctx, cancel := context.WithDeadline(s.work.Context(), s.deadline)
	defer cancel()
	for calls := s.take(node); calls != nil; calls = s.take(node) {
		groups := splitCalls(calls)
		concurrent.ForEach(len(groups), maxBatchCalls, func(i int) {
			if _, isRead := groups[i][0].message.(*wire.Read); isRead {
				s.sendReads(ctx, node, groups[i])
			} else {
				// Finding one rejected key by bisection takes two messages for each halving.
				retries := 2 * maxRejectedKeys * bits.Len(uint(len(groups[i])))
				s.sendWrites(ctx, node, groups[i], &retries)
			}
		})
	}
}

// splitCalls divides calls into runs that fit into one message each.
func splitCalls(calls []batchCall) (groups [][]batchCall) {
	start, size := 0, 0
	for i, call := range calls {
		if m, ok := call.message.(*wire.Apply); ok {
			size += len(m.Key) + len(m.Object)
		}
		next := i + 1
		full := size >= batchMessageBytes || next-start == wire.MaxBatchItems
		if next == len(calls) || full || !combinable(call.message, calls[next].message) {
			groups = append(groups, calls[start:next])
			start, size = next, 0
		}
	}
	return groups
}

// combinable reports whether two requests fit into one ReadMany or one ObjectsPut.
func combinable(a, b wire.Message) bool {
	x, isWrite := a.(*wire.Apply)
	y, alsoWrite := b.(*wire.Apply)
	if !isWrite || !alsoWrite {
		return isWrite == alsoWrite
	}
	if x.HintFor != "" || y.HintFor != "" {
		return false // ObjectsPut cannot store hints
	}
	// ObjectsPut has these fields once for all of its objects.
	return x.KeyspaceID == y.KeyspaceID && x.Generation == y.Generation && x.Buffered == y.Buffered && x.Partial() == y.Partial()
}

func (s *batchSender) call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	return s.peers.CallWithDelay(ctx, node, m, s.HedgeDelay(node), nil)
}

// sendWrites sends writes as one message. The reply covers all keys, so it bisects a rejected message
// to find the keys at fault, such as one with an unreadable copy. If a partial object is refused, all are
// sent whole instead.
func (s *batchSender) sendWrites(ctx context.Context, node string, calls []batchCall, retries *int) {
	reply, err := s.putObjects(ctx, node, calls)
	refusedPartial := calls[0].message.(*wire.Apply).Partial() && wantsWhole(err)
	*retries--
	if !refusedPartial && mayConcernOneKey(err) && len(calls) > 1 && *retries > 0 {
		s.sendWrites(ctx, node, calls[:len(calls)/2], retries)
		s.sendWrites(ctx, node, calls[len(calls)/2:], retries)
		return
	}
	replyToAll(node, calls, reply, err)
}

// receiptsOf returns the value of wire.ObjectsPut.Receipts for some writes.
func receiptsOf(calls []batchCall) [][]causal.Receipt {
	return wire.ReceiptLists(len(calls), func(i int) []causal.Receipt { return calls[i].message.(*wire.Apply).Receipts })
}

// successionsOf returns the value of wire.ObjectsPut.Successions for some writes, or nil if none has one.
func successionsOf(calls []batchCall) (all []record.Succession) {
	for i, call := range calls {
		succession := call.handler.(*fanout).protocol.(*Write).succession
		if succession == nil || call.message.(*wire.Apply).Partial() {
			continue
		}
		if all == nil {
			all = make([]record.Succession, len(calls))
		}
		all[i] = *succession
	}
	return all
}

func (s *batchSender) putObjects(ctx context.Context, node string, calls []batchCall) (wire.Message, error) {
	first := calls[0].message.(*wire.Apply)
	if first.HintFor != "" {
		return s.call(ctx, node, first)
	}
	m := wire.ObjectsPut{KeyspaceID: first.KeyspaceID, Generation: first.Generation, Buffered: first.Buffered, Entries: make([]wire.ListEntry, len(calls))}
	for i, call := range calls {
		apply := call.message.(*wire.Apply)
		m.Entries[i] = (wire.ListEntry{Key: apply.Key, Object: apply.Object})
		if apply.Partial() {
			m.Whole = append(m.Whole, apply.Whole)
		}
	}
	m.Receipts = receiptsOf(calls)
	m.Successions = successionsOf(calls)
	return s.call(ctx, node, &m)
}

// sendReads repeats ReadMany until all reads are answered. A reply may cover only the first reads.
func (s *batchSender) sendReads(ctx context.Context, node string, calls []batchCall) {
	for rejected := 0; len(calls) > 0 && !s.full(); {
		m := &wire.ReadMany{Reads: make([]*wire.Read, len(calls))}
		for i, call := range calls {
			m.Reads[i] = call.message.(*wire.Read)
		}
		reply, err := peer.As[*wire.ReadManyReply](s.call(ctx, node, m))
		switch {
		case err == nil && len(reply.Replies) > 0 && len(reply.Replies) <= len(calls):
			for i, r := range reply.Replies {
				s.readBytes.Add(int64(causal.UnpackedBytes(r.Object)))
				calls[i].handler.OnReply(node, r, nil)
			}
			calls = calls[len(reply.Replies):]
		case err == nil:
			replyToAll(node, calls, nil, errReadAlone)
			return
		case mayConcernOneKey(err) && rejected < maxRejectedKeys:
			// A node fails the message only if its first read fails, so go on without that one.
			calls[0].handler.OnReply(node, nil, err)
			calls = calls[1:]
			rejected = rejected + 1
		default:
			replyToAll(node, calls, nil, err)
			return
		}
	}
	replyToAll(node, calls, nil, errReadAlone)
}

// mayConcernOneKey reports whether err is an error reply other than a refusal of all requests.
func mayConcernOneKey(err error) bool {
	_, replied := errors.AsType[*problem.Error](err)
	return replied && calls.RefusalCode(err) == ""
}

func replyToAll(node string, calls []batchCall, reply wire.Message, err error) {
	for _, call := range calls {
		call.handler.OnReply(node, reply, err)
	}
}
