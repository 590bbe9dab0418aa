package plan

import (
	"slices"
	"testing"
	"time"
)

func TestAgedPlans(t *testing.T) {
	const seeds = 400
	aged, drawn := 0, map[Kind]int{}
	for seed := range uint64(seeds) {
		p := Draw(seed, 0, 8*time.Second)
		if !p.Aged() {
			continue
		}
		aged++
		for _, f := range p.Faults {
			drawn[f.Kind]++
			if f.At >= p.Length {
				t.Errorf("seed %d: %v begins after the end", seed, f)
			}
		}
		if p.Faults[0].Kind != Age {
			t.Errorf("seed %d begins with %v", seed, p.Faults[0])
		}
		if p.Has(LateBoot) || (p.Has(ReplaceNodes) && p.Has(Join, Leave, Replace, Remove)) {
			t.Errorf("seed %d has faults that exclude each other: %v", seed, p.Faults)
		}
	}
	if aged < seeds*2/5 || aged > seeds*3/5 {
		t.Errorf("%d of %d plans are aged, want about half", aged, seeds)
	}
	for _, k := range AgedKinds() {
		if drawn[k] < aged/20 {
			t.Errorf("%d of %d aged plans have %s", drawn[k], aged, k)
		}
	}
}

func TestDrawOfAgesOnlyOnRequest(t *testing.T) {
	for seed := range uint64(20) {
		if DrawOf(seed, 0, 8*time.Second, []Kind{Cut}).Aged() {
			t.Errorf("seed %d is aged without Age", seed)
		}
		if !DrawOf(seed, 0, 8*time.Second, []Kind{Age}).Aged() {
			t.Errorf("seed %d is not aged despite Age", seed)
		}
	}
}

func TestWithSuccessors(t *testing.T) {
	kill := Fault{Kind: Kill, Nodes: []string{"n1", "n3"}}
	p := Plan{Nodes: 3, Faults: []Fault{kill, {Kind: ReplaceNodes}, kill}}
	got := p.WithSuccessors().Faults
	if !slices.Equal(got[0].Nodes, []string{"n1", "n3"}) || !slices.Equal(got[2].Nodes, []string{"n4", "n6"}) {
		t.Errorf("got %v", got)
	}
	if p.Faults[2].Nodes[0] != "n1" {
		t.Errorf("the original plan has changed: %v", p.Faults)
	}
}
