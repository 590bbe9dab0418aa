package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

const (
	// exchangeTimeout bounds one exchange, and the wait for a broadcast.
	exchangeTimeout = time.Second
	// syncInterval is the time between exchanges with a random member, with 10% jitter.
	syncInterval = time.Second
	// maxExchanges limits concurrent exchanges.
	maxExchanges = 16
)

// Sync handles another node's Options.Exchange call. It joins state, if present, and returns the
// local digest. It also returns the local metadata if the digests differ and this node is not
// [State.FreshOrExcluded]. Errors wrap ErrFormat, ErrForeign or ErrTooLarge and leave the metadata
// unchanged.
func (s *State) Sync(digest [32]byte, state []byte) ([32]byte, []byte, error) {
	v := s.View()
	if len(state) > 0 && digest != v.Digest {
		if err := s.joinEncoded(state); errors.Is(err, errNotAdmitted) {
			return v.Digest, nil, nil
		} else if err != nil {
			return [32]byte{}, nil, fmt.Errorf("merge cluster metadata: %w", err)
		}
		v = s.View()
	}
	if digest == v.Digest {
		return v.Digest, nil, nil
	}
	v, ours := s.shareableView()
	return v.Digest, ours, nil
}

func (s *State) joinEncoded(state []byte) error {
	theirs, err := s.decode(state)
	if err != nil {
		return err
	}
	return s.join(theirs)
}

// exchange synchronizes metadata with a node. If push is set, the first message includes the local
// metadata; otherwise the digests are compared first.
func (s *State) exchange(node string, push bool) {
	ctx, cancel := context.WithTimeout(s.ctx, exchangeTimeout)
	defer cancel()
	select {
	case s.exchangeSlots <- struct{}{}:
		defer func() { <-s.exchangeSlots }()
	case <-ctx.Done():
		return
	}
	// The first round pulls the peer's records, and the second pushes those that it lacks.
	for range 2 {
		v, state := s.shareableView()
		if !push {
			state = nil
		}
		digest, theirs, err := s.opts.Exchange(ctx, node, v.Digest, state)
		if err != nil {
			s.log.Debug("failed to exchange cluster metadata", "peer", node, "err", err)
			return
		}
		if len(theirs) > 0 {
			if err := s.joinEncoded(theirs); err != nil {
				s.warnRejected(node, err)
				return
			}
		}
		if digest == s.View().Digest {
			return
		}
		push = true
	}
}

func (s *State) warnRejected(node string, err error) {
	if s.ctx.Err() == nil && !errors.Is(err, ErrClosed) {
		s.log.Warn("rejected cluster metadata from another node", "from", node, "err", err)
	}
}

func (s *State) reachablePeers() []string {
	var ids []string
	for _, m := range s.View().Members {
		if m.ID != s.opts.Self && s.health.reachable(m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// SyncReachable exchanges metadata with all reachable members, waiting until ctx is done or for at
// most a second. A node should call it at startup, before serving requests.
func (s *State) SyncReachable(ctx context.Context) { s.exchangeAll(ctx, false) }

// SyncWith exchanges metadata with one node, and waits at most a second.
func (s *State) SyncWith(node string) { s.exchange(node, false) }

// SyncSoon exchanges metadata with one node in the background.
func (s *State) SyncSoon(node string) { s.scheduleSync(node) }

// broadcast pushes the metadata to all reachable members and waits like SyncReachable.
func (s *State) broadcast(ctx context.Context) { s.exchangeAll(ctx, true) }

func (s *State) exchangeAll(ctx context.Context, push bool) {
	if s.opts.Exchange == nil {
		return
	}
	others := s.reachablePeers()
	done := make(chan struct{}, len(others))
	started := 0
	for _, id := range others {
		if s.spawn(func() { s.exchange(id, push); done <- struct{}{} }) {
			started++
		}
	}
	timer := time.NewTimer(exchangeTimeout)
	defer timer.Stop()
	for range started {
		select {
		case <-done:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// onGossipDigest schedules an exchange if a member's digest differs from ours.
func (s *State) onGossipDigest(id string, digest [32]byte) {
	v := s.View()
	if _, ok := v.Member(id); ok && id != s.opts.Self && digest != v.Digest {
		s.scheduleSync(id)
	}
}

// scheduleSync queues nodes for syncLoop. It never blocks.
func (s *State) scheduleSync(ids ...string) {
	s.pending.Lock()
	for _, id := range ids {
		s.pending.nodes[id] = struct{}{}
	}
	s.pending.Unlock()
	s.wake.Notify()
}

// syncLoop exchanges metadata with queued nodes immediately, and with a random member periodically.
func (s *State) syncLoop() {
	timer := time.NewTimer(s.nextSyncDelay())
	defer timer.Stop()
	for {
		var ids []string
		select {
		case <-s.ctx.Done():
			return
		case <-timer.C:
			ids = s.randomMember()
			timer.Reset(s.nextSyncDelay())
		case <-s.wake:
			ids = s.takePending()
		}
		done := make(chan struct{}, len(ids))
		for _, id := range ids {
			if !s.spawn(func() { s.exchange(id, false); done <- struct{}{} }) {
				return
			}
		}
		for range ids {
			<-done
		}
	}
}

func (s *State) takePending() []string {
	s.pending.Lock()
	defer s.pending.Unlock()
	ids := slices.Sorted(maps.Keys(s.pending.nodes))
	clear(s.pending.nodes)
	return ids
}

// randomMember returns at most one other member. It includes unreachable members so that metadata
// still propagates when gossip is blocked.
func (s *State) randomMember() []string {
	var ids []string
	for _, m := range s.View().Members {
		if m.ID != s.opts.Self {
			ids = append(ids, m.ID)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	i := s.randN(uint64(len(ids)))
	return ids[i : i+1]
}

func (s *State) nextSyncDelay() time.Duration {
	const jitter = syncInterval / 10
	return syncInterval - jitter + time.Duration(s.randN(uint64(2*jitter)))
}

// randN returns a random number in [0, n). Only syncLoop may call it.
func (s *State) randN(n uint64) uint64 {
	var b [8]byte
	if _, err := io.ReadFull(s.opts.Rand, b[:]); err != nil {
		return 0
	}
	return binary.LittleEndian.Uint64(b[:]) % n
}
