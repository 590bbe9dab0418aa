package causal

import (
	"bytes"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
)

// This file models the primaries and two fallback nodes of one key. A seed drives writes, crashes,
// lost and duplicated messages, hints, wiped disks, collapses and tombstone removal through the
// real Put, Join and Collapse. Disabling a protocol rule must make the checker fail.

const (
	primaries   = 3
	fallbacks   = 2
	nodes       = primaries + fallbacks
	maxInFlight = 96
)

// rules selects the protocol rules that a variant breaks. The zero value is the real protocol.
type rules struct {
	join     func(local, other Object) Object
	put      func(o Object, seen Basis, own Actor, v Value) (Object, Dot)
	collapse func(o Object, v Value) Object

	sameIncarnation  bool // a rolled-back disk reuses its actors
	sameIdentity     bool // a wiped disk reuses its actors
	sameActor        bool // a recreated record reuses its actor
	reapLocally      bool // a replica drops a tombstone by itself
	entryAlone       bool // a coordinator sends the new version without the rest
	ackUnsynced      bool // a replica acknowledges what it has not synced
	dropGrownHint    bool // a delivered hint is deleted even if it has changed
	settleWithHints  bool // the settle round does not ask for hints
	settleWithoutAge bool // the settle round does not wait for tokens to expire
	collapseAnywhere bool // any replica collapses at any time, as at the sibling limit
	dotAtEveryMerger bool // a replica that receives siblings writes their merge under a new dot
	dotAtReader      bool // a read writes the merge under a new dot
	tokenClaimsAll   bool // the answer to a write claims the coordinator's whole context
	unlawful         bool // merges differ from replica to replica
	lastWins         bool // policy lww
	cutContexts      int  // maximum number of actors in a context
	cutTokens        int  // maximum bytes of context in a token
	cutAnything      bool // cutTokens may also drop the actors of returned versions
	spentUnfenced    bool // spent actors are pruned though older messages may still arrive
	spentWithHints   bool // spent actors are pruned though there may be hints
	spentAtOnce      bool // spent actors are pruned when they are seen to be spent for the first time
}

// ids is a set of write ids below 128. A value's bytes are the ids it stands for.
type ids [2]uint64

func (s ids) has(id int) bool { return s[id>>6]>>(id&63)&1 == 1 }
func (s ids) or(t ids) ids    { return ids{s[0] | t[0], s[1] | t[1]} }
func (s ids) with(id int) ids { s[id>>6] |= 1 << (id & 63); return s }

func (s ids) list() []int {
	var out []int
	for i, w := range s {
		for ; w != 0; w &= w - 1 {
			out = append(out, i*64+bits.TrailingZeros64(w))
		}
	}
	return out
}

func value(s ids) Value {
	var b []byte
	for _, id := range s.list() {
		b = append(b, byte(id))
	}
	return Value{Bytes: b}
}

// contents returns the write IDs in an object's versions, including tombstones.
func contents(o Object) (out ids) {
	for _, v := range o.Versions {
		for _, id := range v.Bytes {
			out = out.with(int(id))
		}
	}
	return out
}

// node is a disk. A primary holds the record at its own position; a fallback holds a hint per
// position.
type node struct {
	id          NodeID
	incarnation uint32
	seq         uint64
	slots       [primaries]slot
}

// slot is a record as its node sees it, and as it would survive a crash.
type slot struct{ now, synced record }

type record struct {
	object Object
	own    Actor
}

// place identifies a record by its node and its position in the preference list.
type place struct{ node, pos int }

func (p place) isHint() bool { return p.node >= primaries }

// message carries a whole object. A hint delivery also names the hint to remove.
type message struct {
	to     place
	object Object
	hint   place
	isHint bool
	sentAt int
}

// modelClient is a client with a context and the ids of the values it has seen with it.
type modelClient struct {
	basis Basis
	seen  ids
}

// writeRecord is the checker's record of a write, identified by ID instead of by dot.
type writeRecord struct {
	id       int
	dot      Dot
	seen     ids // the writes that its client had seen
	replaces ids // the subset of seen that it must supersede
	sent     Context
	token    modelClient      // for the client, when W replicas have the write
	durable  [primaries]uint8 // for each position, the nodes that have it, as bits
	acked    bool
	settled  bool // proven to be everywhere, then reaped or pruned
	late     bool // the request has ended, so no client gets the token
	deletion bool
}

type world struct {
	rng      *rand.Rand
	rules    rules
	nodes    [nodes]node
	inFlight []message
	clients  []modelClient
	writes   []*writeRecord
	dots     map[Dot]int
	wiped    bool
	identity byte
	lossless bool
	now      int // grows with every message
	spent    map[Actor]spentObservation
	minted   int        // merges under a dot of their own
	found    violations // violations so far
	// verbose records the trace. It is set only when a failed seed is replayed.
	verbose    bool
	trace      []string
	bufA, bufB []byte
}

func newWorld(seed uint64, r rules) *world {
	if r.join == nil {
		r.join = Object.Join
	}
	if r.put == nil {
		r.put = Object.PutOver
		if seed%8 == 1 { // ancestors must not affect the live versions
			r.put = Object.PutWithHistory
		}
	}
	if r.collapse == nil {
		r.collapse = func(o Object, v Value) Object {
			c, err := o.Collapse(v, Provenance{Epoch: 1})
			if err != nil {
				return o
			}
			return c
		}
	}
	w := &world{rng: rand.New(rand.NewPCG(seed, 1)), rules: r, dots: map[Dot]int{}, spent: map[Actor]spentObservation{}, found: violations{}}
	for i := range w.nodes {
		w.identity++
		w.nodes[i] = node{id: NodeID{w.identity}, incarnation: 1}
	}
	return w
}

func (w *world) log(format string, args ...any) {
	if w.verbose {
		w.trace = append(w.trace, fmt.Sprintf(format, args...))
	}
}

func (w *world) at(p place) *record { return &w.nodes[p.node].slots[p.pos].now }

func (w *world) equal(a, b Object) bool {
	w.bufA, w.bufB = AppendObject(w.bufA[:0], a), AppendObject(w.bufB[:0], b)
	return bytes.Equal(w.bufA, w.bufB)
}

// anyPlace returns a primary or, occasionally, a fallback.
func (w *world) anyPlace(pos int) place {
	if w.rng.IntN(6) == 0 {
		return place{primaries + w.rng.IntN(fallbacks), pos}
	}
	return place{pos, pos}
}

// merged returns the resolver's result for an object: the union of its write IDs.
func (w *world) merged(o Object, at int) Value {
	v := value(contents(o))
	v.Deleted = !slices.ContainsFunc(o.Versions, func(s Version) bool { return !s.Deleted })
	if w.rules.unlawful {
		v.ContentType = string(rune('a' + at))
	}
	return v
}

// store puts an object at a place, unsynced.
func (w *world) store(p place, o Object) {
	if n := w.rules.cutContexts; n > 0 && len(o.Context) > n {
		own := w.at(p).own // otherwise dots would be reused, which is a different fault
		o.Context = Context(slices.Clone(o.Context[len(o.Context)-n:])).Join(Context{{own, max(1, o.Context.Counter(own))}})
		o.Versions = slices.DeleteFunc(slices.Clone(o.Versions), func(v Version) bool { return !v.Label.SeenBy(o.Context) })
	}
	if w.rules.lastWins {
		o = o.Last()
	}
	w.at(p).object = o
}

func (w *world) actor(p place) Actor {
	n, own := &w.nodes[p.node], w.at(p).own
	if own.Node == n.id && own.Incarnation == n.incarnation && (!w.at(p).object.IsZero() || w.rules.sameActor) {
		return own
	}
	if w.rules.sameActor {
		return Actor{Node: n.id, Incarnation: n.incarnation, Seq: uint64(p.pos) + 1}
	}
	n.seq++ // durable before use, so it survives crashes and removed records
	return Actor{Node: n.id, Incarnation: n.incarnation, Seq: n.seq}
}

// remove durably deletes a record and its actor.
func (w *world) remove(p place) {
	s := &w.nodes[p.node].slots[p.pos]
	own := s.now.own
	*s = slot{}
	if w.rules.sameActor {
		s.now.own, s.synced.own = own, own
	}
}

func (w *world) send(m message) {
	if len(w.inFlight) < maxInFlight {
		w.now++
		m.sentAt = w.now
		w.inFlight = append(w.inFlight, m)
	}
}

// write is a client's put or delete at a place.
func (w *world) write(p place, c modelClient, deletion bool) {
	id := len(w.writes) + 1
	v := value(ids{}.with(id))
	v.Deleted, v.TimeMs = deletion, uint64(w.rng.IntN(4))
	old, own, basis := w.at(p).object, w.actor(p), c.basis
	if w.rules.lastWins {
		basis.Context = basis.Context.Join(old.Context)
	}
	o, d := w.rules.put(old, basis, own, v)
	w.log("write %d at %v over %v (deletion %v): dot %v", id, p, c.seen.list(), deletion, d)
	if before, ok := w.dots[d]; ok {
		w.found["reused"] = fmt.Sprintf("dot %v names writes %d and %d", d, before, id)
	}
	w.dots[d] = id
	// By design, a write named by a single dot stays a sibling on replicas that have not received
	// it.
	var replaces ids
	for _, s := range c.seen.list() {
		if old.ContainsDots(c.basis) || c.basis.Context.Contains(w.writes[s-1].dot) {
			replaces = replaces.with(s)
		}
	}
	w.at(p).own = own
	w.store(p, o)
	token := basis.After(d, o)
	if w.rules.tokenClaimsAll {
		token = Basis{Context: o.Context}
	}
	sent := o
	if w.rules.entryAlone {
		k := slices.IndexFunc(o.Versions, func(v Version) bool { return v.Label.Contains(d) })
		sent = Object{Context: Context{Seen(d)}, Versions: []Version{o.Versions[k]}}
	}
	w.writes = append(w.writes, &writeRecord{
		id: id, dot: d, seen: c.seen, replaces: replaces, deletion: deletion,
		sent: sent.Context, token: modelClient{token, c.seen.with(id)},
	})
	if w.rules.ackUnsynced {
		w.count(p)
	}
	for pos := range primaries {
		if to := w.anyPlace(pos); pos != p.pos && to.node != p.node {
			w.send(message{to: to, object: sent})
		}
	}
}

// fetchMissingDots reads and joins, as a coordinator does for a token with an unknown dot.
func (w *world) fetchMissingDots(p place, c modelClient) {
	if w.at(p).object.ContainsDots(c.basis) {
		return
	}
	for pos := range primaries {
		if w.rng.IntN(4) > 0 {
			w.store(p, w.rules.join(w.at(p).object, w.at(place{pos, pos}).object))
		}
	}
}

// sync makes node i durable and counts acknowledgements: W = 2, of two positions and two nodes.
func (w *world) sync(i int) {
	n := &w.nodes[i]
	for pos := range n.slots {
		n.slots[pos].synced = n.slots[pos].now
		w.count(place{i, pos})
	}
}

func (w *world) count(p place) {
	o := w.at(p).object
	if o.IsZero() {
		return
	}
	for _, wr := range w.writes {
		// The dot is not enough: a client's context may claim it on a node that never got the
		// object.
		if has := o.Context.Covers(wr.sent) || (w.rules.cutContexts > 0 && o.Context.Contains(wr.dot)); !has || wr.acked || w.dots[wr.dot] != wr.id {
			continue
		}
		wr.durable[p.pos] |= 1 << p.node
		for pos, by := range wr.durable {
			if pos != p.pos && by&^(1<<p.node) != 0 && !wr.acked {
				wr.acked = true
				if !wr.late {
					w.clients = append(w.clients, wr.token)
				}
				w.log("write %d acknowledged", wr.id)
			}
		}
	}
}

func (w *world) crash(i int) {
	w.log("crash %d", i)
	n := &w.nodes[i]
	for pos := range n.slots {
		n.slots[pos].now = n.slots[pos].synced
	}
	if !w.rules.sameIncarnation {
		n.incarnation++
	}
}

// wipe empties a disk. It does so once per schedule, so fewer than W disks are lost.
func (w *world) wipe(i int) {
	w.log("wipe %d", i)
	w.wiped = true
	old := w.nodes[i]
	w.identity++
	w.nodes[i] = node{id: NodeID{w.identity}, incarnation: 1}
	if w.rules.sameIdentity {
		w.nodes[i].id, w.nodes[i].incarnation = old.id, old.incarnation
	}
	for _, wr := range w.writes {
		for pos := range wr.durable {
			wr.durable[pos] &^= 1 << i
		}
	}
}

// deliver delivers message k, which may be lost or duplicated.
func (w *world) deliver(k int) {
	m := w.inFlight[k]
	if w.lossless || w.rng.IntN(5) > 0 {
		w.inFlight = slices.Delete(w.inFlight, k, k+1)
	}
	if !w.lossless && w.rng.IntN(6) == 0 {
		return
	}
	w.log("deliver %v to %v", contents(m.object).list(), m.to)
	w.receive(m.to, m.object)
	if m.isHint {
		w.sync(m.to.node)
		if w.rules.dropGrownHint || w.equal(w.at(m.hint).object, m.object) {
			w.remove(m.hint)
			w.countCopies()
		}
	}
	if w.rules.ackUnsynced {
		w.count(m.to)
	}
}

func (w *world) receive(p place, o Object) {
	w.store(p, w.rules.join(w.at(p).object, o))
	if o := w.at(p).object; w.rules.dotAtEveryMerger && len(o.Versions) > 1 {
		w.mintMerge(p)
	}
}

// mintMerge writes the merge of the siblings at p under a new dot, as rejected designs do.
func (w *world) mintMerge(p place) {
	o, own := w.at(p).object, w.actor(p)
	next, _ := o.Put(o.Context, own, w.merged(o, p.node))
	w.at(p).own = own
	w.store(p, next)
	w.minted++
	for pos := range primaries {
		if pos != p.node {
			w.send(message{to: place{pos, pos}, object: next})
		}
	}
}

// read joins two places, hands out a context and repairs both.
func (w *world) read(p, q place) {
	o := w.rules.join(w.at(p).object, w.at(q).object)
	if w.rules.dotAtReader && len(o.Versions) > 1 {
		w.store(p, o)
		w.mintMerge(p)
		o = w.at(p).object
	}
	if o.IsZero() {
		return
	}
	basis, keep := Basis{Context: o.Context}, o.Live()
	if w.rules.cutAnything {
		keep = nil
	}
	if w.rules.cutTokens > 0 {
		basis = basis.Within(w.rules.cutTokens, keep)
	}
	w.clients = append(w.clients, modelClient{basis, contents(o)})
	w.log("read %v and %v: %v", p, q, contents(o).list())
	for _, to := range []place{p, q} {
		if !to.isHint() {
			w.send(message{to: to, object: o})
		}
	}
}
