// Package watch periodically inspects the stores of a simulated cluster and checks invariants that
// must hold at all times.
package watch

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

	"dynamo/node"
	"dynamo/node/causal"
	"dynamo/node/cluster"
	"dynamo/node/merkle"
	"dynamo/node/sim/history"
	"dynamo/node/store"
)

const (
	// watchEvery is how often the disks of all nodes are looked at, on the cluster's clock.
	watchEvery = 500 * time.Millisecond
	// clockSlack is how far the clocks of nodes may be apart when nothing is wrong.
	clockSlack = 2 * time.Second
)

// Options say what a Watcher is to know. All fields are required.
type Options struct {
	// Nodes lists the nodes that there may be, Node returns one if it runs.
	Nodes func() []string
	Node  func(id string) *node.Node
	Since func() time.Duration
	Now   func() time.Time
	// Violation is told of broken promises; key may be empty.
	Violation func(promise, key, format string, args ...any)
	Keyspaces []Keyspace
	// Most is how many nodes there are at the most, Siblings how many versions one of them lets in.
	Most, Siblings int
	HintMaxBytes   int64
	// SettleAfter is how long a key is quiet before anything is forgotten of it, Skew how far clocks may be apart.
	SettleAfter, Skew time.Duration
}

// Keyspace is what a Watcher knows of one.
type Keyspace struct {
	Name string
	// LWW: a replica may drop what is older at any time. Merged: a lawful resolver merges siblings for good in the end. Fleeting:
	// it may be dropped.
	LWW, Merged, Fleeting bool
}

// Stats say what was looked at.
type Stats struct {
	// Looks at all nodes were taken, which met Objects that had changed since the last.
	Looks, Objects int
	// Siblings and Context are the most versions and context entries of one object, Hints the most hints of one node.
	Siblings, Context, Hints int
}

// A Watcher reads disks and sends nothing, so that it changes nothing. Looks follow each other; all else belongs to one goroutine at a time.
type Watcher struct {
	o Options
	// Stats may be read once End has returned.
	Stats Stats
	wg    sync.WaitGroup
	stop  context.CancelFunc
	// looking holds one value during a look: who waits for it lets virtual time pass.
	looking chan struct{}
	seed    maphash.Seed
	nodes   map[string]*watched
	// values is what a dot stood for when it was first seen anywhere, collapsed the same for labels of several dots.
	values    map[causal.Dot]written
	collapsed map[string]uint64
	// mixed are the keys that had a version made of several, of which some were superseded and others were not.
	mixed map[keyID]bool
	// unmergeable holds the names of keys whose siblings only a client can resolve.
	unmergeable map[string]bool
	// states are the live dots that a context of a key went with, by the bytes of the context.
	states map[keyID]map[string]uint64
	// actors are the identities that disks have had so far.
	actors map[store.Identity]bool
	// past is all that was seen of keys, in order.
	past map[keyID][]sighting
	// names are keyspaces by their number on disk.
	names map[uint64]Keyspace
}

// keyID is a key on disk.
type keyID struct {
	keyspace uint64
	key      string
}

// written is what a dot stands for.
type written struct {
	key keyID
	sum uint64
}

// watched is what was seen of one node since it booted, and before if it is the same disk after a clean stop.
type watched struct {
	node  *node.Node
	disk  store.Identity
	roots map[store.TreeID]merkle.Digest
	held  map[store.TreeID]map[string]*held
	// misplaced are the trees whose copies were for others to hold when they were looked at last, or may still be given up: see foreign.
	misplaced map[store.TreeID]bool
	// looked is when a look at it was complete.
	looked time.Duration
}

// foreign says whether copies of a tree may have been given up, and taken again, since the last look: others ought to hold them now, or did then.
// A node that is to hold them again goes on giving up those it has in hand, for which the members wait while partitions move.
func (n *watched) foreign(tree store.TreeID, misplaced bool, moving func() bool) bool {
	before := n.misplaced[tree]
	n.misplaced[tree] = misplaced || before && moving()
	return misplaced || before
}

// held is a copy as it was seen last.
type held struct {
	object causal.Object
	own    causal.Actor
	// changed is when it was surely as it was before: it may have changed right after that.
	changed time.Duration
	// seen has all dots that this node's copies of the key have seen, buried by a clean-up or not.
	seen causal.Context
	gone bool
	// reaped are the dots of the tombstone that was forgotten last.
	reaped causal.Dots
	// spent are the actors of which nothing stands, with the time since when they have written nothing more.
	spent map[causal.Actor]time.Duration
}

// sighting is a change of a copy or hint.
type sighting struct {
	at            time.Duration
	node, hintFor string
	object        causal.Object
}

// String is a line of a story; the time stands first.
func (s sighting) String() string {
	out := fmt.Sprintf("%8.3fs %s is seen to hold", s.at.Seconds(), s.node)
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
	return out + " having seen " + strings.Join(context, " ")
}

// generations is how often a keyspace may be created in a run.
const generations = 3

// New returns a Watcher that has seen nothing yet.
func New(o Options) *Watcher {
	w := &Watcher{
		o: o, looking: make(chan struct{}, 1), seed: maphash.MakeSeed(), nodes: map[string]*watched{}, values: map[causal.Dot]written{}, collapsed: map[string]uint64{},
		states: map[keyID]map[string]uint64{}, past: map[keyID][]sighting{}, actors: map[store.Identity]bool{}, names: map[uint64]Keyspace{},
		mixed: map[keyID]bool{}, unmergeable: map[string]bool{},
	}
	for _, k := range o.Keyspaces {
		for g := range uint64(generations) {
			w.names[cluster.KeyspaceID(k.Name, g)] = k
		}
	}
	return w
}

// Start looks until End.
func (w *Watcher) Start(ctx context.Context) {
	ctx, w.stop = context.WithCancel(ctx)
	w.wg.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(watchEvery):
				w.Look()
			}
		}
	})
}

// End waits until nobody looks any more.
func (w *Watcher) End() {
	w.stop()
	w.wg.Wait()
}

// name is how violations call a key.
func (w *Watcher) name(id keyID) string { return w.names[id.keyspace].Name + "/" + id.key }

// Look takes one look at every node that runs. It is due before whatever changes who is to hold a copy: what a node gave up since the last
// look, and takes again afterwards, would seem to be lost.
func (w *Watcher) Look() {
	w.looking <- struct{}{}
	defer func() { <-w.looking }()
	w.Stats.Looks++
	for _, id := range w.o.Nodes() {
		n := w.o.Node(id)
		if n == nil {
			continue
		}
		d := n.Disk()
		now := w.nodes[id]
		disk := store.Identity{Node: d.Identity().Node, Incarnation: d.Identity().Incarnation}
		w.actors[disk] = true
		if now == nil || now.node != n {
			// After anything but a clean stop a node may have lost what was never acknowledged. A boot that was over before
			// anybody looked has left another incarnation behind.
			if now == nil || !d.CleanBoot() || now.disk != disk {
				now = &watched{looked: -w.o.SettleAfter, roots: map[store.TreeID]merkle.Digest{}, held: map[store.TreeID]map[string]*held{}, misplaced: map[store.TreeID]bool{}}
			}
			now.node, now.disk = n, disk
			w.nodes[id] = now
		}
		w.lookAtCopies(id, now, d)
		w.lookAtHints(id, d)
	}
}

func (w *Watcher) lookAtCopies(id string, now *watched, d node.Disk) {
	clean := true
	defer func() {
		if clean {
			now.looked = w.o.Since()
		}
	}()
	trees := d.Trees()
	for tree := range now.held {
		if slices.Contains(trees, tree) {
			continue
		}
		// The last copy went before the node booted.
		if w.names[tree.Keyspace].Fleeting {
			delete(now.held, tree) // dropped, maybe
			delete(now.roots, tree)
			continue
		}
		trees = append(trees, tree)
	}
	for _, tree := range trees {
		root, _ := d.TreeRoot(tree)
		foreign := now.foreign(tree, now.node.Misplaced(tree), func() bool { return now.node.Cluster().Info().Moving })
		if now.roots[tree] == root {
			continue
		}
		copies := now.held[tree]
		if copies == nil {
			copies = map[string]*held{}
			now.held[tree] = copies
		}
		there := map[string]bool{}
		err := d.Scan(tree.Partition, tree.Keyspace, nil, nil, func(key []byte, r store.Record) bool {
			there[string(key)] = true
			h := copies[string(key)]
			if h == nil || foreign && !same(r.Object, h.object) {
				h = &held{gone: true}
				copies[string(key)] = h
			}
			w.copy(id, keyID{tree.Keyspace, string(key)}, h, r, now.looked)
			return true
		})
		if err != nil {
			clean = false
			continue // the node is stopping, or says itself that something is corrupt
		}
		now.roots[tree] = root
		for key, h := range copies {
			if !there[key] && !h.gone && foreign {
				// It was handed over to new owners, and the disk knows nothing of the key any more.
				w.keep(id, "", keyID{tree.Keyspace, key}, causal.Object{})
				delete(copies, key)
				continue
			}
			if !there[key] && !h.gone {
				if h.gone = true; deleted(h.object) {
					h.reaped = h.object.Live() // and is back if the round did not reach all
					h.object = causal.Object{} // it was forgotten; anything else may be a copy that was corrupt
				}
				h.changed = now.looked
				w.keep(id, "", keyID{tree.Keyspace, key}, causal.Object{})
			}
		}
	}
}

// deleted says whether nothing but tombstones stands for the key.
func deleted(o causal.Object) bool {
	return !slices.ContainsFunc(o.Versions, func(v causal.Version) bool { return !v.Deleted })
}

// keep remembers a sighting, without the values' bytes beyond their beginning.
func (w *Watcher) keep(id, hintFor string, k keyID, o causal.Object) {
	small := causal.Object{Context: o.Context, Versions: slices.Clone(o.Versions)}
	for i, v := range small.Versions {
		small.Versions[i].Bytes = slices.Clone(v.Bytes[:min(len(v.Bytes), 24)])
	}
	w.past[k] = append(w.past[k], sighting{w.o.Since(), id, hintFor, small})
}

// copy compares an own copy with how it was seen before; looked is when that was, or earlier.
func (w *Watcher) copy(id string, k keyID, h *held, r store.Record, looked time.Duration) {
	o := r.Object
	if !h.gone && same(o, h.object) {
		h.own = r.Own
		return
	}
	w.object(id, k, o)
	for _, v := range o.Versions {
		// A dot that this disk has seen is live now only if it was live all along.
		for _, d := range v.Live.List(maxDots) {
			if h.seen.Contains(d) && !h.object.Live().Contains(d) && !(v.Deleted && h.reaped.Contains(d)) {
				w.o.Violation("what was superseded does not come back", w.name(k), "%s holds %v again", id, d)
			}
		}
	}
	quiet := w.long(w.o.Since() - h.changed)
	for _, s := range h.object.Context {
		switch n := o.Context.Counter(s.Actor); {
		case n == 0 && (quiet || w.forgettable(h, s.Actor)): // forgotten by a settle round
		case n < s.Counter:
			w.o.Violation("a context keeps what it has seen", w.name(k), "%s had seen %v:%d, and now :%d", id, s.Actor, s.Counter, n)
		}
	}
	if quiet {
		h.reaped = h.reaped.Union(h.object.Markers()) // these too are back if a round did not reach all
	}
	h.spend(o, looked)
	h.object, h.own, h.gone, h.changed, h.seen = o, r.Own, false, looked, h.seen.Join(o.Context)
	w.keep(id, "", k, o)
}

// long says whether settle rounds may forget what has been so for d.
func (w *Watcher) long(d time.Duration) bool {
	return d+w.o.Skew >= w.o.SettleAfter-2*watchEvery-clockSlack
}

// forgettable says whether an actor of a key that is not quiet may be forgotten.
func (w *Watcher) forgettable(h *held, a causal.Actor) bool {
	since, ok := h.spent[a]
	return ok && w.long(w.o.Since()-since)
}

// spend notes since when the actors of a key's context have written nothing more, with nothing left of it.
func (h *held) spend(o causal.Object, looked time.Duration) {
	if h.spent == nil {
		h.spent = make(map[causal.Actor]time.Duration)
	}
	standing := o.Prune(nil).Context
	for _, s := range o.Context {
		// One that was forgotten may be back with a token, or from a replica that had not forgotten it.
		if _, ok := h.spent[s.Actor]; !ok || h.seen.Counter(s.Actor) < s.Counter {
			h.spent[s.Actor] = looked
		}
		if standing.Counter(s.Actor) > 0 {
			delete(h.spent, s.Actor)
		}
	}
}

// maxDots bounds what is looked at of one version.
const maxDots = 256

// same says whether two objects have seen the same and have the same versions.
func same(a, b causal.Object) bool {
	return a.Context.Equal(b.Context) && slices.EqualFunc(a.Versions, b.Versions, func(v, w causal.Version) bool {
		return v.Label.Compare(w.Label) == 0 && v.Live.Compare(w.Live) == 0 && v.Resolver == w.Resolver && v.Expired == w.Expired
	})
}

func (w *Watcher) lookAtHints(id string, d node.Disk) {
	var count, bytes int64
	for _, h := range d.HintStats() {
		count, bytes = count+h.Count, bytes+h.Bytes
	}
	m := &w.Stats
	m.Hints = max(m.Hints, int(count))
	if limit := w.o.HintMaxBytes; bytes > limit {
		w.o.Violation("hints are bounded", "", "%s holds %d bytes of hints, more than %d", id, bytes, limit)
	}
	if count == 0 || m.Looks%4 != 0 {
		return
	}
	_ = d.ScanHints("", func(h store.Hint) bool { // an error says that the node is stopping
		k := keyID{h.Ref.Keyspace, string(h.Ref.Key)}
		w.object(id, k, h.Record.Object)
		w.keep(id, h.Ref.HintFor, k, h.Record.Object)
		return true
	})
}

// object asks what is true of every object wherever it lies.
func (w *Watcher) object(id string, k keyID, o causal.Object) {
	m := &w.Stats
	m.Objects++
	m.Siblings, m.Context = max(m.Siblings, len(o.Versions)), max(m.Context, len(o.Context))
	at := w.name(k)
	// Each of the nodes that were apart may have let in as many.
	if most := w.o.Siblings * w.o.Most; len(o.Versions) > most {
		w.o.Violation("siblings are bounded", at, "%s holds %d, more than %d", id, len(o.Versions), most)
	}
	// Each identity writes a key as itself, and a few times more in the place of others.
	if most := 3 * max(len(w.actors), w.o.Most); len(o.Context) > most {
		w.o.Violation("contexts are bounded", at, "%s holds one of %d actors, more than %d", id, len(o.Context), most)
	}
	for _, v := range o.Versions {
		w.version(id, k, v)
	}
	if w.names[k.keyspace].LWW {
		return // a replica may drop what is older at any time
	}
	all := w.states[k]
	if all == nil {
		all = map[string]uint64{}
		w.states[k] = all
	}
	context := string(causal.AppendContext(nil, o.Context))
	// Garbage collection drops expired siblings without changing the context.
	live := maphash.Bytes(w.seed, dotBytes(o.Expire(math.MaxUint64).WithoutMarkers().Live()))
	if was, ok := all[context]; ok && was != live {
		w.o.Violation("equal contexts go with equal versions", at, "%s has seen what another had seen, but holds %v", id, o.Live())
	}
	all[context] = live
}

func dotBytes(dots causal.Dots) (b []byte) {
	for _, r := range dots {
		b = causal.AppendActor(b, r.Actor)
		b = binary.AppendUvarint(b, r.From)
		b = binary.AppendUvarint(b, r.To)
	}
	return b
}

// version asks that a dot is never used again, by whomever, for anything else.
func (w *Watcher) version(id string, k keyID, v causal.Version) {
	if v.Expired {
		if early := time.UnixMilli(int64(v.ExpiresMs)).Sub(w.o.Now()); early > clockSlack/2 {
			w.o.Violation(history.Expires, w.name(k), "%s has dropped %v %v before its deadline", id, v.Label, early)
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
			w.o.Violation("equal labels stand for equal bytes", w.name(k), "%s holds other bytes of %v", id, v.Label)
		}
		w.collapsed[label] = sum
		w.mixed[k] = w.mixed[k] || v.Live.Compare(v.Label) != 0
		return
	}
	d, _ := v.Label.Min()
	now := written{k, sum}
	if was, ok := w.values[d]; ok && was != now {
		w.o.Violation("a dot stands for one value", w.name(k), "%s holds %v as %.40q; it was first seen in %v with another hash", id, d, v.Bytes, w.name(was.key))
		return
	}
	w.values[d] = now
}

// Mixed reports whether a value that was made of several was seen to stay for the sake of some of them, though others were superseded. A
// context that covers a part of it leaves it whole.
func (w *Watcher) Mixed(keyspace, key string) bool {
	for g := range uint64(generations) {
		if w.mixed[keyID{cluster.KeyspaceID(keyspace, g), key}] {
			return true
		}
	}
	return false
}

// Of returns what was seen of a key, all generations of its keyspace together.
func (w *Watcher) Of(keyspace, key string) (out []string) {
	for g := range uint64(generations) {
		for _, s := range w.past[keyID{cluster.KeyspaceID(keyspace, g), key}] {
			out = append(out, s.String())
		}
	}
	return out
}
