package causal

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"dynamo/internal/assert"
)

// This file explores all states of small systems breadth first. Objects and clients are interned by
// their encoding, so a state is a few integers and each join is computed once.

// bound limits the actions of an exploration.
type bound struct {
	replicas, writes, clients   int
	crashes                     bool // a replica loses what it has not synced, and takes a new incarnation
	inFlight                    bool // an object is sent before it is synced, and arrives late, once or often
	collapses                   bool // any replica collapses at any time
	keepsAncestors              bool // versions have histories
	depth, minStates, maxStates int
}

// mask is a set of writes. The bit of a write follows from its dot: replica, incarnation, counter.
type mask uint32

const (
	bitsPerIncarnation = 4
	incarnations       = 2
)

func bitOf(d Dot) int {
	return (int(d.Actor.Node[0]-1)*incarnations+int(d.Actor.Incarnation-1))*bitsPerIncarnation + int(d.Counter-1)
}

func dotOf(bit int) Dot {
	k := bit / bitsPerIncarnation
	return Dot{Actor{NodeID{byte(k/incarnations + 1)}, uint32(k%incarnations + 1), 1}, uint64(bit%bitsPerIncarnation + 1)}
}

// replicaState is an object with its causal history: the known and the superseded writes.
type replicaState struct {
	object      Object
	known, gone mask
}

// clientState is a client's basis, with the writes that it may claim by context and by single dots.
type clientState struct {
	basis          Basis
	claims, single mask
}

// state is one state of the system. It holds indexes of replica and client states, or -1 for none.
type state struct {
	now, synced [3]int32
	clients     [2]int32
	inFlight    int32
	boots       [3]uint8
	writes      uint8
}

type explorer struct {
	bound
	t           *testing.T
	objects     []replicaState
	clientState []clientState
	index       map[string]int32
	joins       map[[2]int32]int32
	puts        map[[4]int32][2]int32
	// pruneCases records the cases that have been checked.
	pruneCases map[pruneCase]bool
	buf        []byte
}

func (e *explorer) object(h replicaState) int32 {
	e.buf = AppendObject(append(e.buf[:0], 'o'), h.object)
	e.buf = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(e.buf, uint32(h.known)), uint32(h.gone))
	i, ok := e.index[string(e.buf)]
	if !ok {
		i = int32(len(e.objects))
		e.index[string(e.buf)] = i
		e.objects = append(e.objects, h)
		e.check(h)
		if e.join(i, i) != i {
			e.t.Fatalf("not idempotent: %+v", h.object)
		}
	}
	return i
}

func (e *explorer) client(a clientState) int32 {
	e.buf = AppendContext(append(e.buf[:0], 'c'), a.basis.Context)
	e.buf = appendLooseDots(e.buf, a.basis.Dots)
	e.buf = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(e.buf, uint32(a.claims)), uint32(a.single))
	i, ok := e.index[string(e.buf)]
	if !ok {
		i = int32(len(e.clientState))
		e.index[string(e.buf)] = i
		e.clientState = append(e.clientState, a)
		for bit := range 32 {
			d := dotOf(bit)
			if (a.basis.Context.Contains(d) && a.claims>>bit&1 == 0) || a.basis.Dots.Contains(d) != (a.single>>bit&1 == 1) {
				e.t.Fatalf("token %+v claims %v, but its client saw %b and %b", a.basis, d, a.claims, a.single)
			}
		}
	}
	return i
}

// join is Object.Join and the union of histories, memoised.
func (e *explorer) join(i, j int32) int32 {
	if k, ok := e.joins[[2]int32{i, j}]; ok {
		return k
	}
	a, b := e.objects[i], e.objects[j]
	k := e.object(replicaState{a.object.Join(b.object), a.known | b.known, a.gone | b.gone})
	e.joins[[2]int32{i, j}] = k
	return k
}

// check verifies that exactly the unsuperseded writes are live and visible.
func (e *explorer) check(h replicaState) {
	var shown, live, seen mask
	for _, v := range h.object.Versions {
		for _, bit := range v.Bytes {
			shown |= 1 << bit
		}
		for _, d := range v.Live.List(32) {
			live |= 1 << bitOf(d)
		}
	}
	for bit := range 32 {
		if h.object.Context.Contains(dotOf(bit)) {
			seen |= 1 << bit
		}
	}
	want := h.known &^ h.gone
	if live != want || seen != h.known || shown&want != want || (!e.collapses && shown != want) {
		e.t.Fatalf("live %b, seen %b, shown %b; want live %b, seen %b\n%+v", live, seen, shown, want, h.known, h.object)
	}
	if w := findNestedLabels(h.object); w != "" {
		e.t.Fatalf("%s: %+v", w, h.object)
	}
	if p, err := DecodeObject(AppendObject(nil, h.object)); err != nil || !p.Equal(h.object) {
		e.t.Fatalf("%+v is not canonical: %v", h.object, err)
	}
}

// put is a write of client c (-1 for a blind one) at a replica; it returns the object and the client.
func (e *explorer) put(replica, boots, at, c int32) (object, client int32) {
	k := [4]int32{replica, boots, at, c}
	if r, ok := e.puts[k]; ok {
		return r[0], r[1]
	}
	old, by := e.objects[at], clientState{}
	if c >= 0 {
		by = e.clientState[c]
	}
	own := Actor{NodeID{byte(replica + 1)}, uint32(boots + 1), 1}
	next := Dot{own, old.object.Context.Join(by.basis.Context).Counter(own) + 1}
	bit := mask(1) << bitOf(next)
	put := Object.PutOver
	if e.keepsAncestors {
		put = Object.PutWithHistory
	}
	o, d := put(old.object, by.basis, own, Value{Bytes: []byte{byte(bitOf(next))}})
	if d != next || (old.known|by.claims)&bit != 0 {
		e.t.Fatalf("got dot %v, want the unused dot %v; known writes: %b", d, next, old.known|by.claims)
	}
	arrived := by.single & (old.known | by.claims)
	object = e.object(replicaState{o, old.known | by.claims | bit, old.gone | by.claims | arrived})
	after := clientState{by.basis.After(d, o), by.claims, by.single}
	if after.basis.Context.Contains(d) {
		after.claims |= bit
	} else {
		after.single |= bit
	}
	client = e.client(after)
	e.puts[k] = [2]int32{object, client}
	return object, client
}

// next calls fn with every state one step from s.
func (e *explorer) next(s state, fn func(state)) {
	for i := range e.replicas {
		n := s
		if e.crashes && s.synced[i] != s.now[i] {
			n.synced[i] = s.now[i]
			fn(n)
			if s.boots[i] < incarnations-1 {
				n = s
				n.now[i] = s.synced[i]
				n.boots[i]++
				fn(n)
			}
		}
		for c := -1; c < e.clients && s.writes < uint8(e.writes); c++ {
			if c >= 0 && s.clients[c] < 0 {
				continue
			}
			by := int32(-1)
			if c >= 0 {
				by = s.clients[c]
			}
			n = s
			var token int32
			n.now[i], token = e.put(int32(i), int32(s.boots[i]), s.now[i], by)
			n.writes++
			e.giveToken(n, c, token, fn)
		}
		for j := range e.replicas {
			if k := e.join(s.now[i], s.now[j]); i != j && k != s.now[i] {
				n = s
				n.now[i] = k
				fn(n)
			}
		}
		if o := e.objects[s.now[i]]; o.known != 0 {
			e.giveToken(s, -1, e.client(clientState{basis: Basis{Context: o.object.Context}, claims: o.known}), fn)
		}
		if e.inFlight {
			n = s
			n.inFlight = s.now[i]
			fn(n)
			n = s
			n.now[i] = e.join(s.now[i], s.inFlight)
			fn(n)
		}
		if e.collapses {
			n = s
			n.now[i] = e.collapse(i, s.now[i])
			fn(n)
		}
	}
}

// giveToken gives a token to its original client, or to any client that can take it.
func (e *explorer) giveToken(s state, c int, token int32, fn func(state)) {
	for k := range e.clients {
		if c < 0 || c == k {
			n := s
			n.clients[k] = token
			slices.Sort(n.clients[:])
			fn(n)
		}
	}
	if c < 0 && s.writes > 0 {
		fn(s) // the response was lost
	}
}

// collapse merges a replica's siblings with a resolver that differs between replicas.
func (e *explorer) collapse(i int, at int32) int32 {
	h := e.objects[at]
	if len(h.object.Versions) < 2 {
		return at
	}
	v := Value{ContentType: string(rune('a' + i))}
	for _, w := range h.object.Versions {
		v.Bytes = append(v.Bytes, w.Bytes...)
	}
	slices.Sort(v.Bytes)
	o, err := h.object.Collapse(v, Provenance{Epoch: 1})
	assert.OK(e.t, err)
	return e.object(replicaState{o, h.known, h.gone})
}

// laws checks the join laws on the replicas of a state. They imply convergence in any order.
func (e *explorer) laws(s state) {
	a, b, c := s.now[0], s.now[1], s.now[2]
	ab := e.join(a, b)
	if ab != e.join(b, a) {
		e.t.Fatalf("not commutative:\n%+v\n%+v", e.objects[a], e.objects[b])
	}
	if e.join(ab, b) != ab || e.join(a, ab) != ab {
		e.t.Fatalf("not idempotent:\n%+v\n%+v", e.objects[a], e.objects[b])
	}
	if e.replicas < 3 {
		c = s.inFlight
	}
	if e.join(ab, c) != e.join(a, e.join(b, c)) || e.join(ab, c) != e.join(e.join(a, c), b) {
		e.t.Fatalf("not associative:\n%+v\n%+v\n%+v", e.objects[a], e.objects[b], e.objects[c])
	}
}

// pruneCase is a case in which an object prunes a spent actor before a join or a write.
type pruneCase struct {
	spent         Actor
	at, other     int32
	otherIsClient bool
}

// spent returns the actors that cannot write again and have no live version on disk or in flight.
func (e *explorer) spent(s state) (out []Actor) {
	for i := range e.replicas {
		for boot := range uint32(s.boots[i]) {
			a := Actor{NodeID{byte(i + 1)}, boot + 1, 1}
			hasLiveVersion := func(k int32) bool {
				return slices.ContainsFunc(e.objects[k].object.Live(), func(r Range) bool { return r.Actor == a })
			}
			if !slices.ContainsFunc(s.now[:], hasLiveVersion) && !slices.ContainsFunc(s.synced[:], hasLiveVersion) && !hasLiveVersion(s.inFlight) {
				out = append(out, a)
			}
		}
	}
	return out
}

// checkPruning checks that spent actors stay spent from s to n, and that any replica may prune them at
// any time: pruning must not change the live versions after any following join or write.
func (e *explorer) checkPruning(s, n state) {
	still := e.spent(n)
	for _, a := range e.spent(s) {
		if !slices.Contains(still, a) {
			e.t.Fatalf("spent actor %v has a live version again", a)
		}
		for i := range e.replicas {
			for _, k := range []int32{n.now[0], n.now[1], n.now[2], n.synced[0], n.synced[1], n.synced[2], n.inFlight} {
				e.compare(pruneCase{a, n.now[i], k, false})
			}
			for _, c := range n.clients {
				if c >= 0 {
					e.compare(pruneCase{a, n.now[i], c, true})
				}
			}
		}
	}
}

func (e *explorer) compare(f pruneCase) {
	if e.pruneCases[f] {
		return
	}
	e.pruneCases[f] = true
	whole := e.objects[f.at].object
	var others []Actor
	for _, s := range whole.Context {
		if s.Actor != f.spent {
			others = append(others, s.Actor)
		}
	}
	short := whole.Prune(others)
	var want, got Object
	if f.otherIsClient {
		basis, own := e.clientState[f.other].basis, Actor{NodeID{9}, 1, 1}
		want, _ = whole.PutOver(basis, own, Value{})
		got, _ = short.PutOver(basis, own, Value{})
	} else {
		want, got = whole.Join(e.objects[f.other].object), short.Join(e.objects[f.other].object)
	}
	if want.Live().Compare(got.Live()) != 0 || short.Context.Counter(f.spent) != 0 {
		e.t.Fatalf("got %+v after pruning the spent actor %v, want %+v", got.Versions, f.spent, want.Versions)
	}
}

func (e *explorer) run() (states int, depth int) {
	e.pruneCases = map[pruneCase]bool{}
	e.index, e.joins, e.puts = map[string]int32{}, map[[2]int32]int32{}, map[[4]int32][2]int32{}
	e.object(replicaState{}) // index 0 is the empty object
	start := state{clients: [2]int32{-1, -1}}
	visited := map[state]bool{start: true}
	level := []state{start}
	for depth = 0; depth < e.depth && len(level) > 0; depth++ {
		var deeper []state
		for _, s := range level {
			e.next(s, func(n state) {
				e.checkPruning(s, n)
				if len(visited) < e.maxStates && !visited[n] {
					visited[n] = true
					e.laws(n)
					deeper = append(deeper, n)
				}
			})
		}
		level = deeper
	}
	return len(visited), depth
}

// In every reachable state up to a depth, replicas match their causal histories, tokens claim the
// writes that their clients have seen, and the join laws hold.
func TestExhaustive(t *testing.T) {
	for _, b := range []bound{
		{replicas: 2, writes: 4, clients: 2, inFlight: true, depth: 10, minStates: 60_000},
		{replicas: 3, writes: 4, clients: 1, depth: 8, minStates: 60_000},
		{replicas: 2, writes: 3, clients: 1, crashes: true, inFlight: true, depth: 9, minStates: 60_000},
		{replicas: 3, writes: 3, clients: 1, collapses: true, depth: 8, minStates: 60_000},
		{replicas: 2, writes: 4, clients: 1, keepsAncestors: true, depth: 8, minStates: 10_000},
	} {
		b.maxStates = scale(600_000)
		t.Run(fmt.Sprintf("%d replicas, %d writes, crashes %v, collapses %v, ancestors %v", b.replicas, b.writes, b.crashes, b.collapses, b.keepsAncestors), func(t *testing.T) {
			t.Parallel()
			e := &explorer{bound: b, t: t}
			states, depth := e.run()
			t.Logf("%d states of %d objects to depth %d; %d pruning cases", states, len(e.objects), depth, len(e.pruneCases))
			if b.crashes && len(e.pruneCases) < 1000 {
				t.Errorf("got %d pruning cases, want at least 1000", len(e.pruneCases))
			}
			if states < b.minStates {
				t.Fatalf("only %d states, want %d", states, b.minStates)
			}
		})
	}
}
