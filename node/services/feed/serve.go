package feed

import (
	"context"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/storage/changelog"
)

const (
	// maxPollKeys is the maximum number of keys in the reply to a poll.
	maxPollKeys = 512
	// maxSkippedChanges is the number of unwanted changes after which a poll is answered. The caller's position would
	// otherwise fall out of the change log's buffer, and resuming from it would need a scan.
	maxSkippedChanges = 4096
)

// pollSender identifies the hub of a node. hub is 0 for a poll without a stored filter.
type pollSender struct {
	node          string
	keyspace, hub uint64
}

// ServePoll answers a poll from the change log of this node's disk.
func (f *Feed) ServePoll(ctx context.Context, from string, log *changelog.Log, disk causal.NodeID, m *wire.Poll) (*wire.PollReply, error) {
	reply, err := f.answer(ctx, from, log, disk, m)
	if err != nil {
		return nil, err
	}
	if reply.Scan != nil {
		log.Publish(ctx, stampOf(reply.Scan.Head))
	} else {
		log.Publish(ctx, stampOf(reply.Next))
	}
	return reply, nil
}

// answer returns the reply to a poll.
//
// If the poll may wait, it first ends the one that this node still holds for the same hub. The hub has abandoned
// that one, and many of them would use up the slots for polls of its connection.
func (f *Feed) answer(ctx context.Context, from string, log *changelog.Log, disk causal.NodeID, m *wire.Poll) (*wire.PollReply, error) {
	sender, matches := pollSender{node: from, keyspace: m.KeyspaceID}, prefixMatcher(m)
	if m.Filter != nil {
		sender.hub = m.Filter.Hub
		stored := f.filters.update(sender, m.Filter)
		if stored == nil {
			return &wire.PollReply{UnknownFilter: true}, nil
		}
		if m.HeadOnly {
			return serveAddition(ctx, log, disk, m), nil
		}
		matches = stored.matches
	}
	if m.WaitMs == 0 {
		// A subscriber that is catching up takes this reply for all that the member has acknowledged.
		if m.Filter == nil && !m.HeadOnly && m.Scan == nil && !awaitHead(ctx, log, m.KeyspaceID) {
			return nil, ctx.Err()
		}
		return Serve(ctx, log, disk, m, matches)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if earlier, held := f.heldPolls.LoadAndDelete(sender); held {
		(*earlier.(*context.CancelFunc))()
	}
	if len(m.Prefixes) > 0 || m.Filter != nil { // other polls are never abandoned
		f.heldPolls.Store(sender, &cancel)
		defer f.heldPolls.CompareAndDelete(sender, &cancel)
	}
	return Serve(ctx, log, disk, m, matches)
}

// awaitHead waits until the head has passed all changes so far, and reports false if ctx ends first. A change in progress
// holds the head back, although later ones may be complete.
func awaitHead(ctx context.Context, log *changelog.Log, keyspace uint64) bool {
	for latest := log.Latest(); latest.After(log.Head(keyspace)); {
		if !jobs.Pause(ctx, batchDelay) {
			return false
		}
	}
	return true
}

// prefixMatcher returns the test for the changes that a poll without a stored filter asks for.
func prefixMatcher(m *wire.Poll) func(changelog.Change) bool {
	prefixes := filter(m.Prefixes)
	if len(prefixes) == 0 && len(m.Prefix) > 0 {
		prefixes = filter{m.Prefix}
	}
	return func(c changelog.Change) bool { return prefixes.matches(c.Key) }
}

// serveAddition answers a poll whose terms have just been added to the filter. It reads the head after that, so no poll
// can have tested a later change without them.
func serveAddition(ctx context.Context, log *changelog.Log, disk causal.NodeID, m *wire.Poll) *wire.PollReply {
	keys := make(map[uint64]bool)
	for _, term := range m.Filter.Added {
		if _, isPrefix := splitTerm(term); !isPrefix {
			keys[term] = true
		}
	}
	p := newPage(func(c changelog.Change) bool { return keys[keyTerm(c.Partition, c.Key)] })
	p.Next = positionOf(disk, log.Head(m.KeyspaceID))
	if len(keys) == 0 {
		return &p.PollReply
	}
	ctx, cancel := context.WithCancel(ctx)
	cancel() // Recent must not wait
	changes, _, buffered := log.Recent(ctx, m.KeyspaceID, stampOf(m.Since))
	p.More = !buffered || !reached(p.Next, m.Since)
	for i := 0; i < len(changes) && !p.More; i++ {
		p.More = !p.add(changes[i])
	}
	return &p.PollReply
}

// Serve answers a poll with the changes that match.
func Serve(ctx context.Context, log *changelog.Log, disk causal.NodeID, m *wire.Poll, matches func(changelog.Change) bool) (*wire.PollReply, error) {
	head := positionOf(disk, log.Head(m.KeyspaceID))
	if m.HeadOnly {
		return &wire.PollReply{Next: head}, nil
	}
	isOfDisk := func(p wire.Position) bool { return p.Disk == head.Disk && p.Epoch != 0 }
	isLost := func(p wire.Position) bool { return isOfDisk(p) && log.HasLost(stampOf(p)) }
	if isLost(m.Since) || (m.Scan != nil && isLost(m.Scan.Head)) {
		return &wire.PollReply{Next: wire.Position{Disk: head.Disk}, More: true}, nil
	}
	valid := func(p wire.Position) bool {
		return isOfDisk(p) && !stampOf(p).After(stampOf(head))
	}
	p := newPage(matches)
	if valid(m.Since) {
		p.Next = m.Since // otherwise the disk is read from the beginning
	}
	if m.Scan != nil && valid(m.Scan.Head) {
		return p.scan(log, m.KeyspaceID, *m.Scan)
	}

	ctx, cancel := context.WithTimeout(ctx, time.Duration(m.WaitMs)*time.Millisecond)
	defer cancel()
	for skipped := 0; ; {
		changes, end, buffered := log.Recent(ctx, m.KeyspaceID, stampOf(p.Next))
		if !buffered {
			return p.scan(log, m.KeyspaceID, wire.ScanState{Head: positionOf(disk, end)})
		}
		for _, c := range changes {
			if !p.add(c) {
				end, p.More = c.Stamp, true
				break
			}
		}
		p.Next = positionOf(disk, end)
		skipped += len(changes)
		// The pause lets unwanted changes accumulate, so that each does not wake this goroutine.
		if len(p.Changes) > 0 || skipped >= maxSkippedChanges || !jobs.Pause(ctx, batchDelay) {
			return &p.PollReply, nil
		}
	}
}

// page builds a reply with the latest change of each key.
type page struct {
	wire.PollReply
	matches func(changelog.Change) bool
	indexOf map[string]int
}

func newPage(matches func(changelog.Change) bool) *page {
	return &page{matches: matches, indexOf: make(map[string]int)}
}

// add reports whether the page has room for another change.
func (p *page) add(c changelog.Change) bool {
	if !p.matches(c) {
		return true
	}
	if i, ok := p.indexOf[string(c.Key)]; ok {
		p.Changes[i].Hash = c.Hash
		return true
	}
	p.indexOf[string(c.Key)] = len(p.Changes)
	p.Changes = append(p.Changes, wire.ChangedKey{Key: c.Key, Hash: c.Hash})
	return len(p.Changes) < maxPollKeys
}

func (p *page) scan(log *changelog.Log, keyspace uint64, s wire.ScanState) (*wire.PollReply, error) {
	last, err := log.Scan(keyspace, stampOf(p.Next), changelog.Bookmark{Partition: s.Partition, Key: s.Key}, p.add)
	switch {
	case err != nil:
		return nil, err
	case last.Key == nil:
		p.Next = s.Head
	default:
		p.More, p.Scan = true, &wire.ScanState{Head: s.Head, Partition: last.Partition, Key: last.Key}
	}
	return &p.PollReply, nil
}

func positionOf(disk causal.NodeID, s record.Stamp) wire.Position {
	p := wire.Position{Epoch: s.Epoch, Counter: s.Counter}
	copy(p.Disk[:], disk[:])
	return p
}

func stampOf(p wire.Position) record.Stamp { return record.Stamp{Epoch: p.Epoch, Counter: p.Counter} }

// rolledBack reports whether a reply says that the poll's position is beyond the state of the disk. Such a reply leads to
// the beginning of the disk.
func rolledBack(r *wire.PollReply) bool { return r.Next.Epoch == 0 && r.Next != wire.Position{} }

// reached reports whether p is on the same disk as target and not before it.
func reached(p, target wire.Position) bool {
	return p.Disk == target.Disk && !stampOf(target).After(stampOf(p))
}
