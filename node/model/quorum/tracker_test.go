package quorum

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// down lists the unreachable nodes. Each node's name is one letter.
type down string

func (d down) Reachable(node string) bool { return !strings.Contains(string(d), node) }

func set(nodes string, need int) Set { return Set{strings.Split(nodes, ""), need} }

func plan(primaries string, need int, options ...func(*Plan)) Plan {
	p := Plan{Primaries: set(primaries, 0).Nodes, Fallbacks: []string{"x", "y"}, Need: need, Sloppy: true, Detector: down("")}
	for _, option := range options {
		option(&p)
	}
	return p
}

func strict(p *Plan)                 { p.Sloppy = false }
func read(p *Plan)                   { p.Read = true }
func noFallbacks(p *Plan)            { p.Fallbacks = nil }
func unreachable(d down) func(*Plan) { return func(p *Plan) { p.Detector = d } }
func moving(s ...Set) func(*Plan)    { return func(p *Plan) { p.Sets = s } }
func local(s ...Set) func(*Plan)     { return func(p *Plan) { p.Local = s } }

var errTest = errors.New("test failure")

// step applies an event. It returns the new requests, with "x/b" for a hint, and the verdict.
func step(t *Tracker, event string) string {
	name, node, _ := strings.Cut(event, " ")
	map[string]func(){
		"all":     t.AskAll,
		"quorum":  t.AskQuorum,
		"self":    func() { t.Expect(Target{node[:1], strings.TrimPrefix(node[1:], "/")}) },
		"ack":     func() { t.Ack(node) },
		"again":   func() { t.AskAgain(node) },
		"fail":    func() { t.Fail(node, errTest) },
		"exclude": func() { t.Exclude(node, errTest) },
		"slow":    func() { t.Slow(node) },
		"lost":    func() { t.Unreachable(node) },
		"expire":  func() { t.Expire(errTest) },
	}[name]()
	var out []string
	for to, ok := t.Next(); ok; to, ok = t.Next() {
		out = append(out, strings.TrimSuffix(to.Node+"/"+to.HintFor, "/"))
	}
	switch {
	case t.Met() && t.Local():
		out = append(out, "LOCAL")
	case t.Met() && t.plan.Read && !t.Authoritative():
		out = append(out, "PARTIAL")
	case t.Met():
		out = append(out, "MET")
	case t.Done():
		out = append(out, "UNMET")
	}
	return strings.Join(out, " ")
}

func TestScripts(t *testing.T) {
	twoRings, growingN := moving(set("abc", 2), set("ade", 2)), moving(set("a", 1), set("abc", 2))
	for _, c := range []struct {
		name string
		plan Plan
		// script has steps of the form "event: expected output".
		script string
	}{
		{"a node counts once", plan("abc", 2), "self a, all: b c, ack b, ack b, ack c: MET"},
		{"a repeated request does not count", plan("abc", 2), "all: a b c, ack a, again a: a, ack b, ack a: MET"},
		{"too few primaries", plan("ab", 3, noFallbacks), "all: a b, ack a, ack b: UNMET"},
		{"deadline", plan("abc", 2), "quorum: a b, ack a, expire: UNMET, ack b: UNMET"},
		{"a failure widens a read", plan("abc", 2), "quorum: a b, fail a: c x/a"},
		{"a recovering node needs no fallback", plan("abc", 2), "quorum: a b, exclude a: c, ack b, ack c: MET"},
		{"a read skips an unreachable node", plan("abc", 2, unreachable("a")), "quorum: b c"},

		{"a hint does not count for a slow primary", plan("abc", 2), "all: a b c, ack a, slow b: x/b, slow b, ack x, lost b, lost c: MET"},
		{"a hint does not count while two primaries are left", plan("abc", 2), "all: a b c, ack a, fail b: x/b, ack x, ack c: MET"},
		{"the last primary is awaited", plan("abc", 2, unreachable("bc")), "all: a x/b y/c, ack x, ack y, fail a: MET"},
		{"fallbacks cannot prove absence", plan("abc", 2, read, unreachable("abc")), "quorum: c x/a y/b, ack x, ack y: PARTIAL, ack c: MET"},
		{"strict", plan("abc", 3, strict, unreachable("c")), "all: a b c, ack a, ack b, fail c: x/c, ack x: UNMET"},
		{"unreachable nodes are the last resort", plan("ab", 2, unreachable("bx")), "all: a y/b, fail y: x/b, fail x: b"},
		{"one hint suffices", plan("ab", 2), "all: a b, slow b: x/b, ack b, slow x"},
		{"a fallback coordinates", plan("abc", 2, unreachable("ab")), "self x/a, all: c y/b, ack x, ack c: MET"},
		{"a fallback coordinates for a reachable primary", plan("abc", 2), "self x/a, all: a b c"},

		{"both rings need a quorum", plan("abcde", 2, twoRings), "all: a b c d e, ack b, ack c, ack d, ack e: MET"},
		{"shared owners are preferred", plan("bcdea", 2, twoRings), "quorum: b d a"},
		{"a write does not wait for slow owners", plan("abcde", 2, twoRings), "all: a b c d e, ack b, ack d, slow a: x/a MET"},
		{"a strict write does", plan("abcde", 2, twoRings, strict), "all: a b c d e, ack b, ack d, slow a: x/a"},
		{"a read needs the old owners", plan("abcde", 2, twoRings, read), "all: a b c d e, ack d, ack e, slow a: x/a, ack b, ack c: MET"},
		{"a read does not wait for slow new owners", plan("abcde", 2, twoRings, read), "all: a b c d e, ack b, ack c, slow d: x/d MET"},
		{"both N need a quorum", plan("abc", 2, growingN), "all: a b c, ack b, ack c, ack a: MET"},
		{"new owners are the last resort", plan("abc", 2, growingN, read, noFallbacks), "all: a b c, fail a, ack b, ack c: PARTIAL"},
		{"but not for a strict read", plan("abc", 2, growingN, read, noFallbacks, strict), "all: a b c, fail a, ack b, ack c: UNMET"},

		{"a local write waits for its zone", plan("abcde", 3, local(set("ab", 2))), "all: a b c d e, ack a, ack c, ack d, slow b: x/b, ack x, ack b: LOCAL"},
		{"a local read stays in its zone", plan("abcde", 3, local(set("cde", 2))), "quorum: c d, ack c, ack d: LOCAL"},
		{"local falls back", plan("abc", 2, local(set("a", 1))), "quorum: a, exclude a: b c, ack b, ack c: MET"},
		{"a zone without primaries", plan("abc", 2, local(set("", 1))), "quorum: a b, ack a, ack b: MET"},
		{"strict local fails", plan("abc", 2, strict, local(set("a", 1))), "all: a b c, fail a: x/a, ack b, ack c, ack x: UNMET"},
		{"local in both rings", plan("abcde", 2, twoRings, local(set("b", 1), set("d", 1))), "quorum: b d, ack b, ack d: LOCAL"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tracker := New(c.plan)
			for line := range strings.SplitSeq(c.script, ", ") {
				event, want, _ := strings.Cut(line, ": ")
				if got := step(&tracker, event); got != want {
					t.Fatalf("%s: got %q, want %q", event, got, want)
				}
			}
		})
	}
}

// TestRandomEvents compares the tracker with a plain count of acknowledgements.
func TestRandomEvents(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := plan("abcde", 2, unreachable(down(rapid.StringMatching("[a-exy]{0,3}").Draw(t, "down"))))
		p.Sloppy, p.Read = rapid.Bool().Draw(t, "sloppy"), rapid.Bool().Draw(t, "read")
		for range rapid.IntRange(1, 3).Draw(t, "sets") {
			nodes := rapid.SliceOfNDistinct(rapid.SampledFrom(p.Primaries), 2, 5, rapid.ID).Draw(t, "nodes")
			p.Sets = append(p.Sets, Set{nodes, rapid.IntRange(2, len(nodes)).Draw(t, "need")})
		}
		tracker := New(p)
		tracker.AskQuorum()
		var asked, open, acks []string
		for {
			for to, ok := tracker.Next(); ok; to, ok = tracker.Next() {
				if slices.Contains(asked, to.Node) {
					t.Fatalf("%s is asked twice", to.Node)
				}
				asked, open = append(asked, to.Node), append(open, to.Node)
			}
			full := !slices.ContainsFunc(p.Sets, func(s Set) bool {
				return len(slices.DeleteFunc(slices.Clone(acks), func(n string) bool { return !slices.Contains(s.Nodes, n) })) < s.Need
			})
			if met := tracker.Met(); (full && !met) || (met && (len(acks) < 2 || (!full && !p.Sloppy))) || tracker.Done() != (len(open) == 0) {
				t.Fatalf("acks %v, open %v: Met = %t, Done = %t", acks, open, met, tracker.Done())
			}
			if len(open) == 0 {
				break
			}
			i := rapid.IntRange(0, len(open)-1).Draw(t, "node")
			switch rapid.IntRange(0, 3).Draw(t, "event") {
			case 2:
				tracker.Fail(open[i], errTest)
			case 3:
				tracker.Slow(open[i])
				continue
			default:
				tracker.Ack(open[i])
				acks = append(acks, open[i])
			}
			open = slices.Delete(open, i, i+1)
		}
		if len(acks) == len(asked) && !tracker.Met() {
			t.Fatalf("all of %v have acknowledged, but are no quorum", asked)
		}
	})
}
