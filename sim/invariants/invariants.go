// Package invariants periodically scans the stores of a simulated cluster and checks invariants that
// must hold at all times. Start reading at [Watcher.Scan]. The store's watch API is checked by
// package mirror.
package invariants

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/assembly"
	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/storage/store"
	"dynamo/sim/history"
)

const (
	// scanInterval is the virtual time between scans.
	scanInterval = 500 * time.Millisecond
	// clockSlack is the maximum difference between clocks without faults.
	clockSlack = 2 * time.Second
)

// Options configure a Watcher. All fields are required.
type Options struct {
	// Nodes lists all possible node IDs. Node returns a running node, or nil.
	Nodes func() []string
	Node  func(id string) *assembly.Node
	Since func() time.Duration
	Now   func() time.Time
	// MajoritySkew is how far the majority of the clocks, by which values expire, may be from Now. It is usually 0.
	MajoritySkew time.Duration
	// Violation is called for each violated guarantee. key may be empty.
	Violation func(promise, key, format string, args ...any)
	Keyspaces []Keyspace
	// Most is the maximum number of nodes, and Siblings the number of siblings that one node
	// accepts.
	Most, Siblings int
	HintMaxBytes   int64
	// SettleAfter is how long a key must be idle before garbage collection. Skew is the maximum
	// difference between clocks.
	SettleAfter, Skew time.Duration
}

// Keyspace holds the properties of a keyspace that affect the invariants.
type Keyspace struct {
	Name string
	// LWW means that a replica may drop older versions at any time. Merged means that a lawful
	// resolver eventually collapses siblings. Fleeting means that the keyspace may be dropped.
	LWW, Merged, Fleeting bool
	// Purged means that clients purge keys, which turns versions into expiry markers under the same context.
	Purged bool
	// KeepsExpired means that values expire in a run with wrong clocks, after which nodes keep them for an hour.
	KeepsExpired bool
}

// Stats holds the statistics of a Watcher.
type Stats struct {
	// Looks counts the scans, and Objects the changed objects that they checked.
	Looks, Objects int
	// The maximum numbers of versions and context entries in one object, and of hints on one node.
	Siblings, Context, Hints int
}

// A Watcher reads the stores directly and sends no messages, so it does not affect the cluster.
// Only Scan is safe for concurrent use.
type Watcher struct {
	opts Options
	// Stats may be read once End has returned.
	Stats Stats
	wg    sync.WaitGroup
	stop  context.CancelFunc
	// scanLock serializes scans. It is a channel because blocking on a mutex stops virtual time.
	scanLock chan struct{}
	seed     maphash.Seed
	nodes    map[string]*nodeState
	// values holds the first value seen for each dot. collapsed holds the hash of the first value
	// seen for each collapsed version, keyed by its dots and its resolver.
	values    map[causal.Dot]dotValue
	collapsed map[string]uint64
	// mixed holds the keys that had a collapsed version with only some of its dots superseded.
	mixed map[keyID]bool
	// unmergeable holds the names of keys whose siblings only a client can resolve.
	unmergeable map[string]bool
	// states maps a key and an encoded context to the live dots last seen with it.
	states map[keyID]map[string]liveDots
	// idleSince holds the earliest time at which any replica had a dot as the last one of an actor without
	// a live version.
	idleSince map[causal.Dot]time.Duration
	// actors holds all disk identities seen so far.
	actors map[store.Identity]bool
	// past holds the observations of each key, in order.
	past map[keyID][]observation
	// keyspaces is indexed by keyspace ID.
	keyspaces map[uint64]Keyspace
}

// keyID is a key on disk.
type keyID struct {
	keyspace uint64
	key      string
}

// dotValue is the key and value hash that a dot identifies.
type dotValue struct {
	key keyID
	sum uint64
}

// nodeState holds the observations of one node. It is kept across graceful restarts with the same
// disk.
type nodeState struct {
	node     *assembly.Node
	disk     store.Identity
	roots    map[store.TreeID]merkle.Digest
	replicas map[store.TreeID]map[string]*replicaState
	// misplaced holds the trees that the node did not own at the last scan, or may still be
	// deleting; see mayHaveReleased.
	misplaced map[store.TreeID]bool
	// lastScan is the time of the last complete scan.
	lastScan time.Duration
}

// mayHaveReleased reports whether the node may have deleted a tree's replicas, and perhaps received
// them again, since the last scan. That is possible if it does not own the tree now or did not
// then. A node that regains ownership finishes the deletions in progress, which can last as long as
// partitions move.
func (n *nodeState) mayHaveReleased(tree store.TreeID, misplaced bool, moving func() bool) bool {
	before := n.misplaced[tree]
	n.misplaced[tree] = misplaced || (before && moving())
	return misplaced || before
}

// replicaState is the last observed state of a key on one node.
type replicaState struct {
	object causal.Object
	own    causal.Actor
	// changed is a lower bound on the time of the last change.
	changed time.Duration
	// seen holds all dots that this replica has seen, including garbage collected ones.
	seen causal.Context
	gone bool
	// reaped holds the dots of the last collected tombstone.
	reaped causal.Dots
	// idleSince holds, for each actor without a live version, the time since which it has not
	// written.
	idleSince map[causal.Actor]time.Duration
}

// observation is the state of a replica or hint at one time.
type observation struct {
	at            time.Duration
	node, hintFor string
	object        causal.Object
}

// String formats the observation as a log line that starts with its time.
func (s observation) String() string {
	out := fmt.Sprintf("%8.3fs %s holds", s.at.Seconds(), s.node)
	if s.hintFor != "" {
		out += " as a hint for " + s.hintFor
	}
	if s.object.IsZero() {
		return out + " nothing"
	}
	for _, v := range s.object.Versions {
		what := fmt.Sprintf("%.24q", v.Bytes)
		if v.Deleted {
			what = "a delete"
		}
		out += fmt.Sprintf(" %s=%s", v.Live, what)
	}
	var context []string
	for _, c := range s.object.Context {
		context = append(context, fmt.Sprintf("%s:%d", c.Actor, c.Counter))
	}
	return out + " with context " + strings.Join(context, " ")
}

// generations is the number of keyspace generations that the watcher tracks. In a storm, each node may drop a
// keyspace once.
const generations = 16

// New returns a Watcher. Call Start or Scan to scan.
func New(o Options) *Watcher {
	w := &Watcher{
		opts: o, scanLock: make(chan struct{}, 1), seed: maphash.MakeSeed(), nodes: map[string]*nodeState{}, values: map[causal.Dot]dotValue{}, collapsed: map[string]uint64{},
		states: map[keyID]map[string]liveDots{}, past: map[keyID][]observation{}, actors: map[store.Identity]bool{}, keyspaces: map[uint64]Keyspace{},
		mixed: map[keyID]bool{}, unmergeable: map[string]bool{}, idleSince: map[causal.Dot]time.Duration{},
	}
	for _, k := range o.Keyspaces {
		for g := range uint64(generations) {
			w.keyspaces[cluster.KeyspaceID(k.Name, g)] = k
		}
	}
	return w
}

// Start scans periodically until End is called.
func (w *Watcher) Start(ctx context.Context) {
	ctx, w.stop = context.WithCancel(ctx)
	w.wg.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(scanInterval):
				w.Scan()
			}
		}
	})
}

// End stops the periodic scans and waits for the one in progress.
func (w *Watcher) End() {
	w.stop()
	w.wg.Wait()
}

// name returns keyspace/key.
func (w *Watcher) name(id keyID) string { return w.keyspaces[id.keyspace].Name + "/" + id.key }

// Scan scans every running node once. Call it before any change of ownership. Otherwise a replica
// that a node deleted since the last scan and then receives again would appear to have lost data.
func (w *Watcher) Scan() {
	w.scanLock <- struct{}{}
	defer func() { <-w.scanLock }()
	w.Stats.Looks++
	for _, id := range w.opts.Nodes() {
		n := w.opts.Node(id)
		if n == nil {
			continue
		}
		d := n.Disk()
		state := w.nodes[id]
		disk := store.Identity{Node: d.Identity().Node, Incarnation: d.Identity().Incarnation}
		w.actors[disk] = true
		if state == nil || state.node != n {
			// After an unclean shutdown, a node may have lost unacknowledged writes, so start over.
			// A changed incarnation reveals a crash between two scans.
			if state == nil || !d.CleanBoot() || state.disk != disk {
				state = &nodeState{lastScan: -w.opts.SettleAfter, roots: map[store.TreeID]merkle.Digest{}, replicas: map[store.TreeID]map[string]*replicaState{}, misplaced: map[store.TreeID]bool{}}
			}
			state.node, state.disk = n, disk
			w.nodes[id] = state
		}
		w.scanReplicas(id, state, d)
		w.scanHints(id, d)
	}
}

func (w *Watcher) scanReplicas(id string, state *nodeState, d assembly.Disk) {
	clean := true
	defer func() {
		if clean {
			state.lastScan = w.opts.Since()
		}
	}()
	trees := d.Trees()
	for tree := range state.replicas {
		if slices.Contains(trees, tree) {
			continue
		}
		// The tree's last key was removed before the node booted.
		if w.keyspaces[tree.Keyspace].Fleeting {
			delete(state.replicas, tree) // the keyspace may have been dropped
			delete(state.roots, tree)
			continue
		}
		trees = append(trees, tree)
	}
	for _, tree := range trees {
		root, _ := d.TreeRoot(tree)
		released := state.mayHaveReleased(tree, state.node.Misplaced(tree), func() bool { return state.node.Cluster().Info().Moving })
		// A scan that has failed may have noted some keys, so the tree is scanned again even if it is empty now.
		if scanned, found := state.roots[tree]; found && scanned == root {
			continue
		}
		copies := state.replicas[tree]
		if copies == nil {
			copies = map[string]*replicaState{}
			state.replicas[tree] = copies
		}
		present := map[string]bool{}
		err := d.Scan(tree.Partition, tree.Keyspace, nil, nil, func(key []byte, r store.Record) bool {
			present[string(key)] = true
			h := copies[string(key)]
			if h == nil || (released && !sameObject(r.Object, h.object)) {
				h = &replicaState{gone: true}
				copies[string(key)] = h
			}
			w.checkReplica(id, keyID{tree.Keyspace, string(key)}, h, r, state.lastScan)
			return true
		})
		if err != nil {
			clean = false
			delete(state.roots, tree)
			continue // the node is stopping, or has detected corruption itself
		}
		state.roots[tree] = root
		for key, h := range copies {
			if !present[key] && !h.gone && released {
				// The key was transferred to its new owners and deleted here.
				w.observe(id, "", keyID{tree.Keyspace, key}, causal.Object{})
				delete(copies, key)
				continue
			}
			if !present[key] && !h.gone {
				h.gone = true
				if onlyTombstones(h.object) {
					// The tombstone may return if garbage collection missed a replica.
					h.reaped = h.object.Live()
					// Forget the object only for a tombstone. A missing value may have been
					// discarded as corrupt, and repair can bring it back.
					h.object = causal.Object{}
				}
				h.changed = state.lastScan
				w.observe(id, "", keyID{tree.Keyspace, key}, causal.Object{})
			}
		}
	}
}

// onlyTombstones reports whether o has no versions other than tombstones.
func onlyTombstones(o causal.Object) bool {
	return slicesx.All(o.Versions, func(v causal.Version) bool { return v.Deleted })
}

// observe records an observation, with truncated values.
func (w *Watcher) observe(id, hintFor string, k keyID, o causal.Object) {
	small := causal.Object{Context: o.Context, Versions: slices.Clone(o.Versions)}
	for i, v := range small.Versions {
		small.Versions[i].Bytes = slices.Clone(v.Bytes[:min(len(v.Bytes), 24)])
	}
	w.past[k] = append(w.past[k], observation{w.opts.Since(), id, hintFor, small})
}

// checkReplica compares a replica with its previous state h, which was still current at lastScan.
func (w *Watcher) checkReplica(id string, k keyID, h *replicaState, r store.Record, lastScan time.Duration) {
	o := r.Object
	if !h.gone && sameObject(o, h.object) {
		h.own = r.Own
		return
	}
	w.checkObject(id, k, o)
	for _, v := range o.Versions {
		// A dot that was superseded on this disk must not become live again.
		for _, d := range v.Live.List(maxDots) {
			if h.seen.Contains(d) && !h.object.Live().Contains(d) && !(v.Deleted && h.reaped.Contains(d)) {
				w.opts.Violation("superseded dots do not reappear", w.name(k), "%s holds %v again", id, d)
			}
		}
	}
	quiet := w.oldEnoughForGC(w.opts.Since() - h.changed)
	for _, s := range h.object.Context {
		switch n := o.Context.Counter(s.Actor); {
		case n == 0 && (quiet || w.canPrune(h, s.Actor)): // pruned by garbage collection
		case n < s.Counter:
			w.opts.Violation("contexts do not lose dots", w.name(k), "%s had seen %v:%d, and now :%d", id, s.Actor, s.Counter, n)
		}
	}
	if quiet {
		h.reaped = h.reaped.Union(h.object.Markers()) // may also return if garbage collection missed a replica
	}
	if quiet && onlyTombstones(h.object) {
		// The key may have been collected and written again since the last scan.
		h.reaped = h.reaped.Union(h.object.Live().Unseen(o.Context))
	}
	h.updateIdleActors(o, lastScan)
	w.shareIdleActors(h, o)
	h.object, h.own, h.gone, h.changed, h.seen = o, r.Own, false, lastScan, h.seen.Join(o.Context)
	w.observe(id, "", k, o)
}

// oldEnoughForGC reports whether state that has been unchanged for d may be collected.
func (w *Watcher) oldEnoughForGC(d time.Duration) bool {
	return d+w.opts.Skew >= w.opts.SettleAfter-2*scanInterval-clockSlack
}

// canPrune reports whether an actor may be pruned from the context of a key that is still written.
func (w *Watcher) canPrune(h *replicaState, a causal.Actor) bool {
	since, ok := h.idleSince[a]
	return ok && w.oldEnoughForGC(w.opts.Since()-since)
}

// updateIdleActors updates idleSince for the actors in o's context.
func (h *replicaState) updateIdleActors(o causal.Object, lastScan time.Duration) {
	if h.idleSince == nil {
		h.idleSince = make(map[causal.Actor]time.Duration)
	}
	live := o.Prune(nil).Context
	for _, s := range o.Context {
		// A pruned actor can return through a token or another replica, which is not a new write.
		if _, ok := h.idleSince[s.Actor]; !ok || h.seen.Counter(s.Actor) < s.Counter {
			h.idleSince[s.Actor] = lastScan
		}
		if live.Counter(s.Actor) > 0 {
			delete(h.idleSince, s.Actor)
		}
	}
}

// shareIdleActors gives h the times since which other replicas have seen o's actors idle. The leader of
// garbage collection measures those times, so it may prune an actor that a new disk has only just received.
func (w *Watcher) shareIdleActors(h *replicaState, o causal.Object) {
	for _, s := range o.Context {
		since, idle := h.idleSince[s.Actor]
		if !idle {
			continue
		}
		last := causal.Dot(s)
		if earlier, ok := w.idleSince[last]; ok {
			since = min(since, earlier)
		}
		h.idleSince[s.Actor], w.idleSince[last] = since, since
	}
}

// maxDots limits the dots checked per version.
const maxDots = 256

// sameObject reports whether two objects have equal contexts and versions.
func sameObject(a, b causal.Object) bool {
	return a.Context.Equal(b.Context) && slices.EqualFunc(a.Versions, b.Versions, func(v, w causal.Version) bool {
		return v.Label.Compare(w.Label) == 0 && v.Live.Compare(w.Live) == 0 && v.Resolver == w.Resolver && v.Expired == w.Expired
	})
}

func (w *Watcher) scanHints(id string, d assembly.Disk) {
	var count, bytes int64
	for _, h := range d.HintStats() {
		count, bytes = count+h.Count, bytes+h.Bytes
	}
	m := &w.Stats
	m.Hints = max(m.Hints, int(count))
	if limit := w.opts.HintMaxBytes; bytes > limit {
		w.opts.Violation("hints are bounded", "", "%s holds %d bytes of hints, more than %d", id, bytes, limit)
	}
	if count == 0 || m.Looks%4 != 0 {
		return
	}
	_ = d.ScanHints("", func(h store.Hint) bool { // fails if the node is stopping
		k := keyID{h.Ref.Keyspace, string(h.Ref.Key)}
		w.checkObject(id, k, h.Record.Object)
		w.observe(id, h.Ref.HintFor, k, h.Record.Object)
		return true
	})
}

// checkObject checks the invariants that hold for both replicas and hints.
func (w *Watcher) checkObject(id string, k keyID, o causal.Object) {
	m := &w.Stats
	m.Objects++
	m.Siblings, m.Context = max(m.Siblings, len(o.Versions)), max(m.Context, len(o.Context))
	at := w.name(k)
	// During a network partition, each node can accept siblings up to the limit.
	if limit := w.opts.Siblings * w.opts.Most; len(o.Versions) > limit {
		w.opts.Violation("siblings are bounded", at, "%s holds %d, more than %d", id, len(o.Versions), limit)
	}
	// Each disk identity has one actor as a primary, and a few more as a fallback.
	if limit := 3 * max(len(w.actors), w.opts.Most); len(o.Context) > limit {
		w.opts.Violation("contexts are bounded", at, "%s holds a context with %d actors, more than %d", id, len(o.Context), limit)
	}
	for _, v := range o.Versions {
		w.checkVersion(id, k, v)
	}
	if w.keyspaces[k.keyspace].LWW {
		return // a replica may drop older versions at any time
	}
	if w.keyspaces[k.keyspace].Purged && o.HasMarker() {
		delete(w.states, k) // a purge turns versions without a deadline into markers, under the same context
		return
	}
	all := w.states[k]
	if all == nil {
		all = map[string]liveDots{}
		w.states[k] = all
	}
	context := string(causal.AppendContext(nil, o.Context))
	live := liveDots{all: o.Live(), lasting: o.Expire(math.MaxUint64).WithoutMarkers().Live()}
	if was, ok := all[context]; ok && !was.agreesWith(live) {
		w.opts.Violation("equal contexts have equal versions", at, "%s holds %v, unlike an earlier object with the same context", id, o.Live())
	}
	if o.HasMarker() {
		// Garbage collection will drop the marker and its actor. An earlier context can then return, without the
		// versions that the expired write has replaced.
		clear(all)
	}
	all[context] = live
}

// liveDots are the live dots of an object. lasting are those of the versions without a deadline.
type liveDots struct{ all, lasting causal.Dots }

// agreesWith reports whether two objects can have the same context. Without changing it, garbage collection drops
// expired siblings, and a collapse gives the dots of all siblings one deadline, or none.
func (a liveDots) agreesWith(b liveDots) bool {
	return a.lasting.SubsetOf(b.all) && b.lasting.SubsetOf(a.all)
}

func dotBytes(dots causal.Dots) (b []byte) {
	for _, r := range dots {
		b = causal.AppendActor(b, r.Actor)
		b = binary.AppendUvarint(b, r.From)
		b = binary.AppendUvarint(b, r.To)
	}
	return b
}

// checkVersion checks that a dot or label is never reused for another key or value.
func (w *Watcher) checkVersion(id string, k keyID, v causal.Version) {
	if v.Expired {
		if w.keyspaces[k.keyspace].Purged {
			return // The marker of a purge has the time of one node's clock.
		}
		if early := time.UnixMilli(int64(v.ExpiresMs)).Sub(w.opts.Now()); early > clockSlack/2+w.opts.MajoritySkew {
			w.opts.Violation(history.Expires, w.name(k), "%s has dropped %v %v before its deadline", id, v.Label, early)
		}
		return
	}
	b := binary.AppendUvarint(binary.AppendUvarint(slices.Clone(v.Bytes), v.TimeMs), v.ExpiresMs)
	b = binary.AppendUvarint(append(b, v.Resolver.SHA256[:]...), v.Resolver.Epoch)
	if v.Deleted {
		b = append(b, 0)
	}
	sum := maphash.Bytes(w.seed, append(b, v.ContentType...))
	if v.Label.Count() > 1 {
		label := string(dotBytes(v.Label)) + string(v.Resolver.SHA256[:])
		if was, ok := w.collapsed[label]; ok && was != sum {
			w.opts.Violation("equal labels stand for equal bytes", w.name(k), "%s holds different bytes for %v", id, v.Label)
		}
		w.collapsed[label] = sum
		w.mixed[k] = w.mixed[k] || v.Live.Compare(v.Label) != 0
		return
	}
	d, _ := v.Label.Min()
	state := dotValue{k, sum}
	if was, ok := w.values[d]; ok && was != state {
		w.opts.Violation("a dot stands for one value", w.name(k), "%s holds %v as %.40q; it was first seen in %v with another hash", id, d, v.Bytes, w.name(was.key))
		return
	}
	w.values[d] = state
}

// PartlySuperseded reports whether the key had a collapsed version with only some of its dots
// superseded. Such a version is kept whole, so superseded values can remain visible.
func (w *Watcher) PartlySuperseded(keyspace, key string) bool {
	for g := range uint64(generations) {
		if w.mixed[keyID{cluster.KeyspaceID(keyspace, g), key}] {
			return true
		}
	}
	return false
}

// Observations returns the observations of a key as log lines, across all generations of its keyspace.
func (w *Watcher) Observations(keyspace, key string) (out []string) {
	for g := range uint64(generations) {
		for _, s := range w.past[keyID{cluster.KeyspaceID(keyspace, g), key}] {
			out = append(out, s.String())
		}
	}
	return out
}
