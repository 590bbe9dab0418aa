package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"dynamo/node/causal"
	"dynamo/node/merkle"
	"dynamo/node/peer"
	"dynamo/node/store"
	"dynamo/node/wire"
)

const (
	// smallTree is the number of keys up to which a tree is compared key by key at once: that takes as many bytes as its digests.
	smallTree = 128
	// smallBranch is the same for a branch of a larger tree: a level less to descend is worth more than the few keys it saves.
	smallBranch = 512
	// pageKeys is about how many keys one message lists, see replica.TreeKeys. smallGap is how many equal ones go with them to save
	// a message.
	pageKeys, smallGap = 4096, 64
	// partsAtOnce is how many parts of one tree are compared at a time.
	partsAtOnce = 4
	// keysAtOnce is how many objects are asked for in one message; the answer is bounded by bytes as well, see replica.Objects.
	keysAtOnce = 256
	mostBytes  = 1 << 20
	// messagesAtOnce bounds the messages with objects that this node has in hand for exchanges, and so the memory that they take.
	messagesAtOnce = 16
)

// errOneTree is wrapped by errors that concern one tree and not the other node.
var errOneTree = errors.New("repair: this tree cannot be exchanged")

var errUnready = fmt.Errorf("%w: it is still being made", errOneTree)

// atOnce calls f with all items, at most so many at a time, and returns when all calls have. After an error it begins no
// further one, and returns the first.
func atOnce[T any](most int, items []T, f func(T) error) error {
	var mu sync.Mutex
	var first error
	next := 0
	take := func(err error) (item T, more bool) {
		mu.Lock()
		defer mu.Unlock()
		if first == nil {
			first = err
		}
		if first != nil || next == len(items) {
			return item, false
		}
		next++
		return items[next-1], true
	}
	var wg sync.WaitGroup
	for range min(most, len(items)) {
		wg.Go(func() {
			for item, more := take(nil); more; {
				item, more = take(f(item))
			}
		})
	}
	wg.Wait()
	return first
}

// call sends a message of an exchange and returns its answer.
func call[T wire.Message](r *Repairer, node string, m wire.Message) (T, error) {
	ctx, cancel := context.WithTimeout(r.ctx, exchangeTimeout)
	defer cancel()
	return peer.Call[T](ctx, r.o.Transport, node, m)
}

// exchange makes one tree equal on this node and another: from the root to the branches that differ, the
// leaves, the keys, and at last the objects, which are joined on both sides.
func (r *Repairer) exchange(node string, t wire.Tree) error {
	id := store.TreeID{Partition: t.Partition, Keyspace: t.KeyspaceID}
	if root, _ := r.o.Trees.TreeRoot(id); root.Count <= smallTree {
		return r.exchangeLeaves(node, t, 0, merkle.Positions, r.level)
	}
	reply, err := call[*wire.TreeDigestsReply](r, node, &wire.TreeDigests{Tree: t, Branch: -1})
	if err != nil {
		return err
	}
	if len(reply.Digests) > merkle.Branches {
		return errors.New("repair: more branches than a tree has")
	}
	return atOnce(partsAtOnce, parts(r.o.Trees.TreeBranches(id), reply.Digests, smallBranch), func(p part) error {
		if p.alone(smallBranch) {
			return r.exchangeBranch(node, t, p.from)
		}
		return r.exchangeLeaves(node, t, merkle.Position(p.from*merkle.Leaves), merkle.Position(p.to*merkle.Leaves), r.level)
	})
}

func (r *Repairer) exchangeBranch(node string, t wire.Tree, branch int) error {
	reply, err := call[*wire.TreeDigestsReply](r, node, &wire.TreeDigests{Tree: t, Branch: branch})
	if err != nil {
		return err
	}
	if len(reply.Digests) > merkle.Leaves {
		return errors.New("repair: more leaves than a branch has")
	}
	ours, err := r.o.Trees.TreeLeaves(store.TreeID{Partition: t.Partition, Keyspace: t.KeyspaceID}, branch)
	if err != nil {
		return err
	}
	first := merkle.Position(branch * merkle.Leaves)
	return atOnce(partsAtOnce, parts(ours, reply.Digests, pageKeys), func(p part) error {
		return r.exchangeLeaves(node, t, first+merkle.Position(p.from), first+merkle.Position(p.to), r.level)
	})
}

// part is a range of branches, or of leaves, to be compared by the same message, and how many keys it has.
type part struct {
	from, to int
	keys     uint64
}

// alone says that a part is a single digest of more than so many keys.
func (p part) alone(most uint64) bool { return p.to == p.from+1 && p.keys > most }

// parts returns where two lists of digests differ. What is close together goes together if that saves a message and
// costs few keys; a digest of more than most keys stays alone.
func parts(ours, theirs []merkle.Digest, most uint64) (all []part) {
	keys := func(from, to int) (n uint64) {
		for i := from; i < to; i++ {
			our, their := uint64(0), uint64(0)
			if i < len(ours) {
				our = ours[i].Count
			}
			if i < len(theirs) {
				their = theirs[i].Count
			}
			n += max(our, their)
		}
		return n
	}
	for _, i := range merkle.Differ(ours, theirs) {
		next := part{i, i + 1, keys(i, i+1)}
		if len(all) > 0 {
			last := &all[len(all)-1]
			gap := keys(last.to, i)
			if gap <= smallGap && !last.alone(most) && !next.alone(most) && last.keys+gap+next.keys <= pageKeys {
				*last = part{last.from, next.to, last.keys + gap + next.keys}
				continue
			}
		}
		all = append(all, next)
	}
	return all
}

// mend does something about keys of which another node holds other objects than this one.
type mend func(node string, keyspace uint64, differ []difference) error

// exchangeLeaves compares the keys of the leaves in [from, to), page by page.
func (r *Repairer) exchangeLeaves(node string, t wire.Tree, from, to merkle.Position, mend mend) error {
	m := &wire.TreeKeys{Tree: t, From: from, To: to}
	for {
		reply, err := call[*wire.TreeKeysReply](r, node, m)
		if err != nil {
			return err
		}
		end, more := to, reply.More
		if more && len(reply.Keys) == 0 {
			return errors.New("repair: an empty page that is not the last")
		}
		if more {
			end = merkle.PositionOf(reply.Keys[len(reply.Keys)-1].Key)
			if end < m.From || end >= to {
				return errors.New("repair: keys of other leaves")
			}
		}
		if err := r.exchangePage(node, m, reply, end, mend); err != nil || !more {
			return err
		}
		m = &wire.TreeKeys{Tree: t, From: end, To: to, After: reply.Keys[len(reply.Keys)-1].Key}
	}
}

// difference is a key that two nodes hold different objects of; a zero hash is none.
type difference struct {
	key          []byte
	ours, theirs causal.Hash
}

// exchangePage compares one page of the other node's keys with what this node has in the same range: up
// to the last key of the page, or to the end of the leaves if it is the last page.
func (r *Repairer) exchangePage(node string, m *wire.TreeKeys, page *wire.TreeKeysReply, end merkle.Position, mend mend) error {
	theirs := make(map[string]causal.Hash, len(page.Keys))
	for _, k := range page.Keys {
		theirs[string(k.Key)] = k.Hash
	}
	last := []byte(nil)
	to := end
	if page.More {
		last = page.Keys[len(page.Keys)-1].Key
		to = end + 1
	}
	id := store.TreeID{Partition: m.Partition, Keyspace: m.KeyspaceID}
	from, after := m.From, m.After
	for {
		var differ []difference
		full := false
		err := r.o.Trees.Entries(id, from, to, after, func(e store.Entry) bool {
			if page.More && e.Position() == end && string(e.Key) > string(last) {
				return false
			}
			h, there := theirs[string(e.Key)]
			delete(theirs, string(e.Key))
			if !there || h != e.Hash {
				differ = append(differ, difference{key: e.Key, ours: e.Hash, theirs: h})
			}
			from, after = e.Position(), e.Key
			full = len(differ) == pageKeys // the other node may have none of a million
			return !full
		})
		if err != nil {
			return err
		}
		if !full {
			for key, h := range theirs {
				differ = append(differ, difference{key: []byte(key), theirs: h})
			}
		}
		if err := r.mendAll(node, m.KeyspaceID, differ, mend); err != nil || !full {
			return err
		}
	}
}

// mendAll sends and fetches a window of messages at a time.
func (r *Repairer) mendAll(node string, keyspace uint64, differ []difference, mend mend) error {
	return atOnce(messagesAtOnce, slices.Collect(slices.Chunk(differ, keysAtOnce)), func(chunk []difference) error {
		select {
		case r.messages <- struct{}{}:
			defer func() { <-r.messages }()
			return mend(node, keyspace, chunk)
		case <-r.ctx.Done():
			return r.ctx.Err()
		}
	})
}

// level makes the objects of some keys equal: what the other has is joined here, and what it lacks of the
// result is joined there.
func (r *Repairer) level(node string, keyspace uint64, differ []difference) error {
	var fetch [][]byte
	for _, d := range differ {
		if d.theirs != (causal.Hash{}) {
			fetch = append(fetch, d.key)
		}
	}
	r.exchanges.add(func(s *ExchangeStats) { s.Keys += uint64(len(differ)) })
	for len(fetch) > 0 {
		n, err := r.fetch(node, keyspace, fetch)
		if err != nil {
			return err
		}
		fetch = fetch[n:]
	}
	return r.give(node, keyspace, differ)
}

// give joins this node's objects into those of the other, and takes none.
func (r *Repairer) give(node string, keyspace uint64, differ []difference) error {
	var keys [][]byte
	theirs := make(map[string]causal.Hash, len(differ))
	for _, d := range differ {
		theirs[string(d.key)] = d.theirs
		if d.ours != (causal.Hash{}) {
			keys = append(keys, d.key)
		}
	}
	for len(keys) > 0 {
		n, err := r.push(node, keyspace, keys, theirs)
		if err != nil {
			return err
		}
		keys = keys[n:]
	}
	return nil
}

// sizes guesses what objects take that are not at hand yet, from those that were moved before.
type sizes struct{ typical atomic.Int64 }

func (s *sizes) guess(objects int) int {
	return int(min(int64(objects)*max(s.typical.Load(), 256), mostBytes))
}

func (s *sizes) note(objects, bytes int) {
	if objects > 0 {
		s.typical.Store((3*s.typical.Load() + int64(bytes/objects)) / 4)
	}
}

// admit waits until some objects may be moved. What they take is a guess, and corrected by the function that it returns: a flight
// that waited for the throttle would hold up all who wait for flights.
func (r *Repairer) admit(objects int) (moved func(objects, bytes int), err error) {
	guess := r.sizes.guess(objects) + objects*objectCost
	return func(objects, bytes int) {
		r.throttle.Correct(bytes + objects*objectCost - guess)
		r.sizes.note(objects, bytes)
	}, r.throttle.Wait(r.ctx, guess)
}

// fetch joins the other node's objects into this one's: as many as fit into one message. It returns how many those were.
func (r *Repairer) fetch(node string, keyspace uint64, keys [][]byte) (int, error) {
	moved, err := r.admit(len(keys))
	if err != nil {
		return 0, err
	}
	flight := r.o.Flights.Begin() // before anything is taken in hand
	defer r.o.Flights.End(flight)
	reply, err := call[*wire.ObjectsReply](r, node, &wire.ObjectsGet{KeyspaceID: keyspace, Keys: keys})
	if err != nil {
		return 0, err
	}
	if len(reply.Entries) == 0 || len(reply.Entries) > len(keys) {
		return 0, fmt.Errorf("%w: node %s cannot show its copy of key %q", errOneTree, node, keys[0])
	}
	size := 0
	entries := make([]wire.ListEntry, 0, len(reply.Entries))
	for _, e := range reply.Entries {
		size += len(e.Object)
		if len(e.Object) > 0 {
			entries = append(entries, e)
		}
	}
	moved(len(entries), size)
	ctx, cancel := context.WithTimeout(r.ctx, exchangeTimeout)
	defer cancel()
	if err := r.o.Copies.ApplyAll(ctx, keyspace, entries); err != nil {
		return 0, fmt.Errorf("%w: %w", errOneTree, err)
	}
	r.exchanges.add(func(s *ExchangeStats) { s.Received += uint64(len(entries)) })
	return len(reply.Entries), nil
}

// push sends this node's objects, as many as fit into one message, but for those that are by now what the other had. It returns how
// many those were.
func (r *Repairer) push(node string, keyspace uint64, keys [][]byte, theirs map[string]causal.Hash) (int, error) {
	moved, err := r.admit(len(keys))
	if err != nil {
		return 0, err
	}
	flight := r.o.Flights.Begin()
	defer r.o.Flights.End(flight)
	reply, err := r.o.Copies.Objects(&wire.ObjectsGet{KeyspaceID: keyspace, Keys: keys})
	if err != nil {
		return 0, err
	}
	if len(reply.Entries) == 0 {
		return 0, fmt.Errorf("%w: key %q cannot be read", errOneTree, keys[0])
	}
	m := &wire.ObjectsPut{KeyspaceID: keyspace, Generation: flight}
	size := 0
	for _, e := range reply.Entries {
		if len(e.Object) == 0 || causal.HashOf(e.Object) == theirs[string(e.Key)] {
			continue
		}
		m.Entries = append(m.Entries, e)
		size += len(e.Object) + len(e.Key)
	}
	moved(len(m.Entries), size)
	if len(m.Entries) == 0 {
		return len(reply.Entries), nil
	}
	if _, err := call[*wire.Ack](r, node, m); err != nil {
		return 0, err
	}
	r.exchanges.add(func(s *ExchangeStats) { s.Sent += uint64(len(m.Entries)) })
	return len(reply.Entries), nil
}
