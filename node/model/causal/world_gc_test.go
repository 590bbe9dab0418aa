package causal

import (
	"fmt"
	"slices"
	"strings"
)

// This file has the model's garbage collection, scheduler and checker. See world_test.go.

func (w *world) collapseAt(p place) {
	if o := w.at(p).object; len(o.Versions) > 1 {
		w.log("collapse at %v: %v", p, contents(o).list())
		w.store(p, w.rules.collapse(o, w.merged(o, p.node)))
	}
}

// reap drops a replica's lone tombstone without coordination.
func (w *world) reap(p place) {
	if o := w.at(p).object; len(o.Versions) == 1 && o.Versions[0].Deleted {
		w.log("reap locally at %v", p)
		w.remove(p)
	}
}

// quiet reports whether all primaries are equal, with no messages in flight and no hints.
func (w *world) quiet() bool {
	if len(w.inFlight) > 0 {
		return false
	}
	for i := range w.nodes {
		for pos, s := range w.nodes[i].slots {
			p := place{i, pos}
			if p.isHint() && !w.rules.settleWithHints && !(s.now.object.IsZero() && s.synced.object.IsZero()) {
				return false
			}
			if i == pos && !w.equal(s.now.object, w.at(place{0, 0}).object) {
				return false
			}
		}
	}
	return true
}

// settle garbage collects a key that is quiet, durable and older than every token.
func (w *world) settle() {
	if !w.quiet() {
		return
	}
	o := w.at(place{0, 0}).object
	for i := range primaries {
		w.sync(i)
	}
	if !w.rules.settleWithoutAge {
		w.clients = nil // expired, and every request is past its deadline
		for _, wr := range w.writes {
			wr.late = true
		}
	}
	switch {
	case len(o.Versions) == 1 && o.Versions[0].Deleted:
		w.log("settle: reap")
		for _, wr := range w.writes {
			wr.settled = wr.settled || o.Context.Contains(wr.dot)
		}
		for i := range primaries {
			w.remove(place{i, i})
		}
	case len(o.Versions) > 0:
		w.log("settle: collapse and prune %v", contents(o).list())
		for i := range primaries {
			n := o
			if len(o.Versions) > 1 && !w.rules.lastWins {
				n = w.rules.collapse(o, w.merged(o, 0))
			}
			w.store(place{i, i}, w.prune(n))
			w.sync(i)
		}
	}
}

// prune drops the actors that cannot write again and that no version references.
func (w *world) prune(o Object) Object {
	pruned := o.Prune(w.open(o))
	for _, wr := range w.writes {
		wr.settled = wr.settled || (o.Context.Contains(wr.dot) && !pruned.Context.Contains(wr.dot))
	}
	return pruned
}

// open returns the actors of o's context that can still write.
func (w *world) open(o Object) []Actor {
	var out []Actor
	for i := range w.nodes {
		for pos := range primaries {
			if a := w.at(place{i, pos}).own; w.nodes[i].id == a.Node && w.nodes[i].incarnation == a.Incarnation && o.Context.Counter(a) > 0 {
				out = append(out, a)
			}
		}
	}
	return out
}

// spentObservation records when an actor was first found spent, and its counter at that time.
type spentObservation struct {
	at      int
	counter uint64
}

// pruneSpent garbage collects a key that is not quiet. An actor is spent if it cannot write again
// and has no live version anywhere. A message in flight may still deliver one of its writes, so all
// primaries must report it spent twice, with the same counter, and all messages from before the
// first report must have ended by the second. Tokens may be of any age.
func (w *world) pruneSpent() {
	o := w.at(place{0, 0}).object
	for i := range w.nodes {
		for pos, s := range w.nodes[i].slots {
			if p := (place{i, pos}); p.isHint() && !w.rules.spentWithHints && !(s.now.object.IsZero() && s.synced.object.IsZero()) {
				return
			}
			if i == pos && !w.equal(s.now.object, o) {
				return
			}
		}
	}
	for i := range primaries {
		w.sync(i)
	}
	oldest := w.now + 1
	for _, m := range w.inFlight {
		oldest = min(oldest, m.sentAt)
	}
	pruned := o.Prune(w.open(o))
	for _, s := range o.Context {
		if pruned.Context.Counter(s.Actor) > 0 {
			delete(w.spent, s.Actor) // it may write again, or it has a live version
			continue
		}
		before, ok := w.spent[s.Actor]
		if !ok || before.counter < s.Counter {
			before = spentObservation{w.now, s.Counter}
			w.spent[s.Actor] = before
			ok = w.rules.spentAtOnce
		}
		if !ok || (oldest <= before.at && !w.rules.spentUnfenced && !w.rules.spentAtOnce) {
			pruned.Context = pruned.Context.Join(Context{s})
		}
	}
	if len(pruned.Context) == len(o.Context) {
		return
	}
	w.log("prune spent actors: %v of %v stay", pruned.Context, o.Context)
	// The second round has a fence too. An old message may have reached a fallback after the first round, and
	// a later write of that fallback may be carrying its versions.
	if !w.rules.spentUnfenced && !w.rules.spentAtOnce {
		w.inFlight = nil
	}
	for _, wr := range w.writes {
		wr.settled = wr.settled || (o.Context.Contains(wr.dot) && !pruned.Context.Contains(wr.dot))
	}
	for i := range primaries {
		if w.rng.IntN(4) > 0 { // a replica that has changed since then keeps them
			w.store(place{i, i}, pruned)
			w.sync(i)
		}
	}
}

func (w *world) client() modelClient {
	if len(w.clients) == 0 || w.rng.IntN(4) == 0 {
		return modelClient{}
	}
	return w.clients[w.rng.IntN(len(w.clients))]
}

// step performs one random action.
func (w *world) step() {
	i, j := w.rng.IntN(primaries), w.rng.IntN(primaries)
	switch n := w.rng.IntN(100); {
	case n < 16:
		p, c := w.anyPlace(i), w.client()
		w.fetchMissingDots(p, c)
		w.write(p, c, w.rng.IntN(3) == 0)
	case n < 44 && len(w.inFlight) > 0:
		w.deliver(w.rng.IntN(len(w.inFlight)))
	case n < 62:
		w.sync(w.rng.IntN(nodes))
	case n < 76 && i != j:
		w.read(w.anyPlace(i), w.anyPlace(j))
	case n < 80:
		w.handOff(primaries+w.rng.IntN(fallbacks), i)
	case n < 84:
		w.crash(w.rng.IntN(nodes))
	case n < 85 && !w.wiped:
		w.wipe(w.rng.IntN(nodes))
	case n < 91:
		w.exchangeAll()
		w.settle()
	case n < 94:
		w.compare()
		w.pruneSpent()
	case w.rules.collapseAnywhere && n < 99:
		w.collapseAt(place{i, i})
	case w.rules.reapLocally:
		w.reap(place{i, i})
	}
}

// handOff sends a hint to its primary.
func (w *world) handOff(i, pos int) {
	p := place{i, pos}
	if o := w.at(p).object; !o.IsZero() {
		w.send(message{to: place{pos, pos}, object: o, hint: p, isHint: true})
	}
}

// compare delivers hints and runs anti-entropy, regardless of messages in flight.
func (w *world) compare() {
	for i := primaries; i < nodes && !w.rules.spentWithHints; i++ {
		for pos := range primaries {
			if o := w.at(place{i, pos}).object; !o.IsZero() {
				w.receive(place{pos, pos}, o)
				w.sync(pos)
				w.remove(place{i, pos})
			}
		}
	}
	w.equalise()
}

// equalise joins the primaries until they are equal.
func (w *world) equalise() {
	for _, pair := range [][2]int{{0, 1}, {0, 2}, {1, 0}, {2, 0}} {
		to, from := pair[0], pair[1]
		w.receive(place{to, to}, w.at(place{from, from}).object)
	}
}

// exchangeAll delivers hints and a bounded number of messages, and then joins all primaries.
func (w *world) exchangeAll() {
	for i := primaries; i < nodes && !w.rules.settleWithHints; i++ {
		for pos := range primaries {
			w.handOff(i, pos)
		}
		w.sync(i)
	}
	for n := 0; len(w.inFlight) > 0 && n < 2*maxInFlight; n++ {
		w.deliver(0)
	}
	w.equalise()
	for i := primaries; i < nodes; i++ {
		w.sync(i)
	}
}

// violations maps each kind of violation to its first occurrence.
type violations map[string]string

// runSchedule runs a whole schedule.
func runSchedule(seed uint64, r rules, verbose bool) (violations, *world) {
	w := newWorld(seed, r)
	w.verbose = verbose
	for range 30 + w.rng.IntN(60) {
		w.step()
	}
	v := w.found
	if law := w.brokenLaw(); law != "" {
		v["laws"] = law
	}
	w.countCopies()
	w.lossless, w.rules.settleWithHints, w.minted = true, false, 0
	for n := 0; n < 4 && !(n > 0 && w.quiet()); n++ {
		w.exchangeAll()
	}
	if w.minted > maxMinted {
		v["storm"] = fmt.Sprintf("%d merges minted a dot after the last client was gone", w.minted)
	}
	w.checkFinalState(v)
	return v, w
}

// explain replays a seed and returns its trace.
func explain(seed uint64, r rules) string {
	v, w := runSchedule(seed, r, true)
	return fmt.Sprintf("seed %d: %v\n%s", seed, v, strings.Join(w.trace, "\n"))
}

// maxMinted is the number of new dots from merges above which a quiet system counts as looping.
const maxMinted = 20

// brokenLaw names a law of join that the replicas' objects break.
func (w *world) brokenLaw() string {
	a, b, c := w.at(place{0, 0}).object, w.at(place{1, 1}).object, w.at(place{2, 2}).object
	join := w.rules.join
	ab := join(a, b)
	switch {
	case !w.equal(ab, join(b, a)):
		return fmt.Sprintf("not commutative:\n%+v\n%+v", a, b)
	case !w.equal(join(ab, c), join(a, join(b, c))):
		return fmt.Sprintf("not associative:\n%+v\n%+v\n%+v", a, b, c)
	case !w.equal(join(a, a), a) || !w.equal(join(ab, b), ab):
		return fmt.Sprintf("not idempotent:\n%+v\n%+v", a, b)
	}
	return ""
}

// countCopies reports an acknowledged write that is on fewer than W disks, allowing for a wiped
// disk.
func (w *world) countCopies() {
	minCopies := 2
	if w.wiped {
		minCopies--
	}
	for _, wr := range w.writes {
		if !wr.acked || wr.settled {
			continue
		}
		copies := 0
		for i := range w.nodes {
			if slices.ContainsFunc(w.nodes[i].slots[:], func(s slot) bool { return s.synced.object.Context.Contains(wr.dot) }) {
				copies++
			}
		}
		if copies < minCopies {
			w.found["copies"] = fmt.Sprintf("write %d was acknowledged and is on %d disks", wr.id, copies)
			return
		}
	}
}

func (w *world) checkFinalState(v violations) {
	final := w.at(place{0, 0}).object
	for i := range primaries {
		if o := w.at(place{i, i}).object; !w.equal(o, final) || len(w.inFlight) > 0 {
			v["diverged"] = fmt.Sprintf("%d messages in flight\n%+v\n%+v", len(w.inFlight), final, o)
			break
		}
	}
	present := contents(final)
	var replaced, bound ids // superseded by a write that all replicas know; bound must be gone
	for _, wr := range w.writes {
		known := wr.settled || final.Context.Contains(wr.dot)
		if known {
			replaced = replaced.or(wr.seen)
		}
		if known || wr.acked {
			bound = bound.or(wr.replaces)
		}
	}
	for _, wr := range w.writes {
		switch {
		case w.rules.lastWins: // lww drops the loser of two concurrent writes
		case wr.acked && !wr.settled && !present.has(wr.id) && !replaced.has(wr.id):
			v["lost"] = fmt.Sprintf("write %d was acknowledged, but only %v are present", wr.id, present.list())
		case present.has(wr.id) && bound.has(wr.id):
			v["back"] = fmt.Sprintf("write %d was replaced but is still present", wr.id)
		case present.has(wr.id) && wr.settled && !final.Context.Contains(wr.dot):
			v["back"] = fmt.Sprintf("write %d was reaped but is still present", wr.id)
		}
	}
	if w.rules.lastWins && len(final.Versions) > 1 {
		v["siblings"] = fmt.Sprintf("%+v", final.Versions)
	}
}
