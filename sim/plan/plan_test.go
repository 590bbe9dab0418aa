package plan

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// Every declared Kind must be listed in Kinds, or it would never be injected.
func TestEveryKindIsDrawn(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "plan.go", nil, 0)
	assert.OK(t, err)
	declared := 0
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || len(spec.Values) != 1 {
			return true
		}
		if of, ok := spec.Type.(*ast.Ident); !ok || of.Name != "Kind" {
			return true
		}
		name, err := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
		assert.OK(t, err)
		declared++
		if !slices.Contains(Kinds(), Kind(name)) {
			t.Errorf("%s is never drawn", name)
		}
		return true
	})
	if distinct := slices.Compact(slices.Sorted(slices.Values(Kinds()))); declared != len(distinct) {
		t.Errorf("%d kinds are declared, %d drawn", declared, len(distinct))
	}
}

// The clock of an unreachable or removed node does not count toward the majority.
func TestOutvoted(t *testing.T) {
	jump, remove := Fault{Kind: ClockJump, Nodes: []string{"n4", "n5"}}, Fault{Kind: Remove, Nodes: []string{"n1"}}
	for _, c := range []struct {
		faults []Fault
		want   bool
	}{{nil, true}, {[]Fault{remove}, true}, {[]Fault{jump}, true}, {[]Fault{jump, remove}, false}} {
		if p := (Plan{Nodes: 5, Faults: c.faults}); p.MajorityClocksCorrect() != c.want {
			t.Errorf("%v: %t", c.faults, !c.want)
		}
	}
}

func TestSeedsHaveLargeClustersAndFullDisksInMoves(t *testing.T) {
	var nineNodes, fullInMove []uint64
	for seed := uint64(1000); seed < 1250; seed++ {
		p := Draw(seed, 0, 8*time.Second)
		if p.Nodes == 9 {
			nineNodes = append(nineNodes, seed)
		}
		var fullUntil time.Duration
		for _, f := range p.Faults {
			if f.Kind == DiskFull {
				fullUntil = max(fullUntil, f.At+f.For)
			}
			if slices.Contains([]Kind{Join, Leave, Replace}, f.Kind) && f.At < fullUntil {
				fullInMove = append(fullInMove, seed)
				break
			}
		}
	}
	t.Logf("nine nodes: %v; full disks during a move: %v", nineNodes, fullInMove)
	if len(nineNodes) < 10 || len(fullInMove) < 10 {
		t.Error("want at least 10 seeds of each kind")
	}
}
