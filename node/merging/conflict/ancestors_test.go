package conflict

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/resolver"
)

// putWithHistory writes a value and records seen as its history.
func putWithHistory(o causal.Object, by byte, seen causal.Basis, value string) causal.Object {
	o, _ = o.PutWithHistory(seen, actor(by), causal.Value{Bytes: []byte(value), TimeMs: uint64(by)})
	return o
}

// unreachableLog is the version log of a node that cannot reach its peers.
type unreachableLog struct{}

func (unreachableLog) Summaries(causal.Dots) []causal.Summary { return nil }
func (unreachableLog) Versions(causal.Dots) []causal.Version  { return nil }
func (unreachableLog) Incomplete() bool                       { return true }
func (unreachableLog) Reachable(causal.Actor) bool            { return true }
func (unreachableLog) RetryWindow() time.Duration             { return time.Hour }

// With ancestors, the module receives two siblings at a time and their common ancestor.
func TestMergeByAncestors(t *testing.T) {
	f := newFixtureOf(t, countingModule(), resolver.DefaultLimits())
	p := f.policy(config.PolicyResolver)
	f.opts.History = func(context.Context, string, []byte) replay.Log { return unreachableLog{} }
	o := putWithHistory(causal.Object{}, 1, causal.Basis{}, "o")
	x, y, z := putWithHistory(o, 1, o.Basis(), "x"), putWithHistory(o, 2, o.Basis(), "y"), putWithHistory(o, 3, o.Basis(), "z")
	noAncestor := x.Join(y)
	noAncestor.Past = nil
	plain := blindWrites("a", "b", "c")
	for name, c := range map[string]struct {
		o     causal.Object
		value string
		lack  causal.MissingAncestor
	}{
		"two":                              {x.Join(y), "3", causal.MissingNone},
		"three, two at a time":             {x.Join(y).Join(z), "3", causal.MissingNone},
		"equal changes stay separate":      {x.Join(putWithHistory(o, 2, o.Basis(), "y")), "3", causal.MissingNone},
		"no common ancestor":               {putWithHistory(putWithHistory(causal.Object{}, 1, causal.Basis{}, "a"), 2, causal.Basis{}, "b"), "2", causal.MissingNone},
		"ancestor unreachable":             {noAncestor, "2", causal.MissingUnreachable},
		"no histories, merged in one call": {plain, "3", causal.MissingNone},
	} {
		res := f.Merge(t.Context(), PathRead, p, []byte("k"), c.o)
		if res.Kind != Single || string(res.Value.Bytes) != c.value || res.Lack != c.lack || res.Count != len(c.o.Versions) {
			t.Errorf("%s: %+v", name, res)
		}
	}
	if l := f.Totals().Lacks; l["none"] != 4 || l["away"] != 1 {
		t.Errorf("counted %v", l)
	}
	before := f.Module(f.sha).Calls
	f.Merge(t.Context(), PathRead, p, []byte("k"), x.Join(y).Join(z))
	if f.Module(f.sha).Calls != before {
		t.Error("the merge result was not cached")
	}
	if c, ok := f.Collapse(t.Context(), p, []byte("k"), x.Join(y)); !ok || len(c.Versions) != 1 || string(c.Versions[0].Bytes) != "3" {
		t.Errorf("not collapsed: %+v", c)
	}
	if c, ok := f.Collapse(t.Context(), p, []byte("k"), noAncestor); ok {
		t.Errorf("collapsed though the ancestor may arrive: %+v", c)
	}
	p.Quiet = true
	if c, ok := f.Collapse(t.Context(), p, []byte("k"), noAncestor); !ok || len(c.Versions) != 1 || string(c.Versions[0].Bytes) != "2" {
		t.Errorf("not collapsed though nothing can arrive: %+v", c)
	}
	shown, err := f.Try(t.Context(), p, []byte("k"), causal.Ancestor{Value: &o.Versions[0].Value, Known: true}, []causal.Value{x.Versions[0].Value, x.Versions[0].Value})
	if err != nil || string(shown.Value.Bytes) != "3" {
		t.Errorf("unexpected result: %+v, %v", shown, err)
	}
}

// A failed merge keeps the siblings.
func TestFailureWithAncestors(t *testing.T) {
	f := newFixtureOf(t, trappingModule(), resolver.DefaultLimits())
	o := putWithHistory(causal.Object{}, 1, causal.Basis{}, "o")
	both := putWithHistory(o, 1, o.Basis(), "x").Join(putWithHistory(o, 2, o.Basis(), "y"))
	res := f.Merge(t.Context(), PathRead, f.policy(config.PolicyResolver), []byte("k"), both)
	if res.Kind != Conflict || res.Code != string(resolver.CodeTrap) || len(res.Siblings) != 2 || len(res.Dots) != 2 {
		t.Errorf("unexpected result: %+v", res)
	}
}

// BenchmarkAncestors merges two 200-byte carts with a common ancestor, under a new key each time.
// It reports the object size with and without ancestors.
func BenchmarkAncestors(b *testing.B) {
	cart := func(changed, quantity int) string {
		var items []string
		for i := range 12 {
			n := 1
			if i == changed {
				n = quantity
			}
			items = append(items, fmt.Sprintf(`"sku-%07d":%d`, i, n))
		}
		return `{"items":{` + strings.Join(items, ",") + `}}`
	}
	plain := func(o causal.Object, by byte, _ causal.Basis, value string) causal.Object {
		o, _ = o.Put(o.Context, actor(by), causal.Value{Bytes: []byte(value), TimeMs: uint64(by)})
		return o
	}
	for name, write := range map[string]func(causal.Object, byte, causal.Basis, string) causal.Object{"with": putWithHistory, "without": plain} {
		o := write(causal.Object{}, 1, causal.Basis{}, cart(-1, 0))
		o = write(o, 1, o.Basis(), cart(3, 5)).Join(write(o, 2, o.Basis(), cart(7, 2)))
		b.Run(name, func(b *testing.B) {
			f := newFixture(b)
			p := f.policy(config.PolicyResolver)
			for i := 0; b.Loop(); i++ {
				if res := f.Merge(b.Context(), PathRead, p, strconv.AppendInt(nil, int64(i), 10), o); res.Kind != Single {
					b.Fatalf("unexpected result: %+v", res)
				}
			}
			b.ReportMetric(float64(len(causal.AppendObject(nil, o))), "bytes")
		})
	}
}
