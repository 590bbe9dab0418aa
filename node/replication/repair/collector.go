package repair

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// Garbage collection runs in passes. A pass covers the partitions for which this node is the first
// primary. It counts the keys that are due, and then tries each of them once, in a series of rounds
// (see settle.go). Keys that cannot be cleaned up therefore never starve later ones.
//
// The throttle paces the rounds, but under load it allows far fewer keys than clients can delete. A
// pass that has run for longer than the interval between passes is therefore considered late. A late
// pass runs larger rounds, and is throttled only for the keys that it fails to clean up. The
// unthrottled work is bounded by what clients have written.

const (
	// roundKeys bounds the keys of a round, and lateRoundKeys those of a round in a late pass.
	roundKeys, lateRoundKeys = 4096, 65536
	// concurrentBatches is the number of batches of a round in flight. Each waits for two syncs.
	concurrentBatches = 32
)

// Backlog counts the keys that are due for garbage collection in the partitions for which a node is
// the first primary.
type Backlog struct {
	// Tombstones counts deleted keys. Other counts keys with siblings, superseded versions or a large
	// context. Some of the latter may never be cleaned up, for example if the resolver cannot merge
	// them.
	Tombstones, Other int
}

// add adds n, which may be negative, to the count for c. Recently written keys are not due, and not counted.
func (b *Backlog) add(c candidate, n int) {
	switch {
	case c.busy:
	case c.deleted:
		b.Tombstones = max(b.Tombstones+n, 0) // a pass also takes keys that became due after the count
	default:
		b.Other = max(b.Other+n, 0)
	}
}

// cursor records how far a garbage collection pass has got.
type cursor struct {
	// trees lists the trees that remain to be scanned. If after is set, the scan of trees[0] resumes
	// behind that key.
	trees []store.TreeID
	after []byte
	// busy counts the recently written keys that the pass has selected, up to maxBusyKeys.
	busy int
}

func (c *cursor) nextTree() {
	c.trees = c.trees[1:]
	c.after = nil
}

// collector runs garbage collection.
type collector struct {
	ctx    context.Context
	opts   collectorOptions
	passes passes
	stats  settleStats
	spent  spentTracker
	scans  map[store.TreeID]treeScan
	// rewriting is a lock shared by the concurrent batches of a round. It guards spent, and limits the
	// round to one resolver instance, because client requests need them too.
	rewriting chan struct{}
}

// collectorOptions are the fields of Options that garbage collection uses.
type collectorOptions struct {
	Self         string
	View         func() *cluster.View
	Members      interface{ Reachable(id string) bool }
	Transport    peer.Transport
	Trees        Trees
	Copies       Copies
	Merger       Merger
	SettleAfter  time.Duration
	RaiseHorizon func(context.Context) error
	Age          func(changed time.Time) time.Duration
	Now          func() time.Time
	Logger       *slog.Logger

	RecordCollection func(context.Context, cluster.Keyspace, time.Duration) error
}

func newCollector(o Options, p passes) *collector {
	return &collector{ctx: p.ctx, passes: p, spent: make(spentTracker), scans: make(map[store.TreeID]treeScan), rewriting: make(chan struct{}, 1), opts: collectorOptions{
		Self: o.Self, View: o.View, Members: o.Members, Transport: o.Transport, Trees: o.Trees, Copies: o.Copies, Merger: o.Merger,
		SettleAfter: o.SettleAfter, RaiseHorizon: o.RaiseHorizon, RecordCollection: o.RecordCollection, Age: o.Age, Now: o.Now, Logger: o.Logger,
	}}
}

func (gc *collector) run(j *jobs.Job) {
	var at cursor
	gc.passes.run(j, func() { at = gc.collect(at) })
}

// collect runs a pass, or resumes the one that stopped at the cursor. It returns where it stopped.
func (gc *collector) collect(at cursor) cursor {
	began := gc.opts.Now()
	gc.spent.forget(began, 2*gc.opts.SettleAfter)
	if trees := gc.countBacklog(gc.opts.View()); len(at.trees) == 0 {
		at = cursor{trees: trees}
	}
	for len(at.trees) > 0 && gc.ctx.Err() == nil {
		v := gc.opts.View()
		if v.Moving() {
			break // the owners of partitions are changing
		}
		// Look for the keys of a round only if it can run.
		if err := gc.checkReachable(v); err != nil {
			gc.stats.add(func(s *SettleStats) {
				s.Rounds++
				s.Aborted++
			})
			gc.opts.Logger.Debug("garbage collection postponed", "err", err)
			break
		}
		limit := roundKeys
		late := gc.opts.Now().Sub(began) > gc.passes.interval
		if late {
			limit = lateRoundKeys
		}
		keys, next := gc.candidates(v, at, limit)
		if len(keys) == 0 {
			return next
		}
		cleaned, skipped, err := gc.settleRound(v, keys)
		if err != nil {
			gc.opts.Logger.Debug("garbage collection postponed", "err", err)
			break
		}
		at = next
		for len(at.trees) > 0 && skipped[at.trees[0].Partition] {
			at.nextTree()
		}
		// Throttle between rounds rather than within one, so that little time passes between the
		// steps of a round.
		if late {
			gc.passes.pace(len(keys) - cleaned)
		} else {
			gc.passes.pace(len(keys))
		}
	}
	return at
}

// countBacklog counts the keys that are due for garbage collection, and returns the trees that have
// candidates. It reads only local data, so the backlog metric keeps growing while a member is down
// and no round can run.
func (gc *collector) countBacklog(v *cluster.View) (trees []store.TreeID) {
	maps.DeleteFunc(gc.scans, func(id store.TreeID, _ treeScan) bool {
		_, exists := v.KeyspaceByID(id.Keyspace)
		return !exists
	})
	var backlog Backlog
	for _, ks := range v.Keyspaces() {
		for p := range v.Ring.Q() {
			id := store.TreeID{Partition: ring.Partition(p), Keyspace: ks.ID()}
			count := gc.countTree(v, id)
			backlog.Tombstones += count.backlog.Tombstones
			backlog.Other += count.backlog.Other
			if count.hasCandidates {
				trees = append(trees, id)
			}
		}
	}
	gc.stats.add(func(s *SettleStats) { s.Backlog = backlog })
	return trees
}

// countTree counts the garbage of a tree, unless the last count is still valid.
func (gc *collector) countTree(v *cluster.View, id store.TreeID) treeScan {
	wanted := gc.garbageFlags(v, id)
	if wanted == 0 {
		return treeScan{}
	}
	root, sound := gc.opts.Trees.TreeRoot(id)
	result := treeScan{root: root, scannedAt: gc.opts.Now(), wanted: wanted}
	if last := gc.scans[id]; sound && last.stillValid(result, gc.opts.SettleAfter) {
		return last
	}
	delete(gc.scans, id)
	if sound && root.IsZero() {
		return result
	}
	result.nextDue = gc.scan(id, wanted, nil, func(c candidate) bool {
		result.backlog.add(c, 1)
		result.hasCandidates = true
		return true
	})
	if sound {
		gc.scans[id] = result
	}
	return result
}

// candidates returns up to limit keys from the cursor on, and the cursor after them.
func (gc *collector) candidates(v *cluster.View, at cursor, limit int) ([]candidate, cursor) {
	var keys []candidate
	for ; len(at.trees) > 0; at.nextTree() {
		gc.scan(at.trees[0], gc.garbageFlags(v, at.trees[0]), at.after, func(c candidate) bool {
			if c.busy {
				if at.busy == maxBusyKeys {
					return true
				}
				at.busy++
			}
			keys = append(keys, c)
			return len(keys) < limit
		})
		if len(keys) == limit {
			at.after = keys[limit-1].key
			break
		}
	}
	return keys, at
}

// garbageFlags returns the flags that mark garbage in a tree, or 0 if this node does not collect it.
func (gc *collector) garbageFlags(v *cluster.View, id store.TreeID) record.EntryFlags {
	ks, ok := v.KeyspaceByID(id.Keyspace)
	if !ok || ks.InRestore || gc.ctx.Err() != nil {
		return 0
	}
	isFirstPrimary := slices.Index(v.Ring.PreferenceList(id.Partition), gc.opts.Self) == 0
	if !isFirstPrimary {
		return 0
	}
	// The garbage is tombstones, large contexts and past versions. Histories are garbage too if the keyspace has
	// no ancestors any more, and siblings if a lawful resolver can collapse them.
	wanted := store.EntryDeleted | store.EntryCrowded | store.EntryPast
	if !ks.Remembers {
		wanted |= store.EntryTraced
	}
	if replica.PolicyOf(v, ks).Lawful {
		wanted |= store.EntrySiblings
	}
	return wanted
}

// scan calls fn for each key of a tree that may have garbage to collect, until fn returns false. It returns
// the time until another of the visited keys is due, or 0 if it could not read them.
func (gc *collector) scan(id store.TreeID, wanted record.EntryFlags, after []byte, fn func(candidate) bool) time.Duration {
	if wanted == 0 {
		return 0
	}
	// The scrub can correct flags without changing the root, so no result outlasts its period.
	nextDue := scrubPeriod
	err := gc.opts.Trees.Entries(id, 0, merkle.Positions, after, func(e store.Entry) bool {
		if e.Flags&wanted == 0 {
			return true
		}
		dueIn := gc.opts.SettleAfter - gc.opts.Age(e.Changed)
		if dueIn >= 0 {
			nextDue = min(nextDue, dueIn)
		}
		switch {
		case dueIn < 0:
			return fn(candidate{id: id, key: e.Key, hash: e.Hash, deleted: e.Flags&store.EntryDeleted != 0})
		case e.Flags&store.EntryCrowded != 0:
			// The key has changed recently, but its context may still lose actors; see spent.go.
			return fn(candidate{id: id, key: e.Key, busy: true})
		}
		return true
	})
	if err != nil {
		ks, _ := gc.opts.View().KeyspaceByID(id.Keyspace)
		gc.opts.Logger.Warn("failed to read the index", "keyspace", ks.Name, "partition", id.Partition, "err", err)
		return 0
	}
	return nextDue
}
