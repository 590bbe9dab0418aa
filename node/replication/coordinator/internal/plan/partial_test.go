package plan

import (
	"strings"
	"testing"

	"dynamo/node/model/quorum"
)

// answersOf parses a list such as "n1 n2:full n3:recovering".
func answersOf(list string) (answers []Answer) {
	for field := range strings.FieldsSeq(list) {
		node, state, _ := strings.Cut(field, ":")
		answers = append(answers, Answer{Node: node, Full: state == "full", Recovering: state == "recovering"})
	}
	return answers
}

// stablePlan has the primaries n1 to n3, and the fallbacks n4 and n5.
func stablePlan(r int, sloppy bool) Plan {
	p := Plan{List: []string{"n1", "n2", "n3", "n4", "n5"}, Owners: 3, R: r, Options: Options{Sloppy: sloppy}}
	p.Keyspace.N = 3
	return p
}

func TestIsPartial(t *testing.T) {
	withoutFallbacks := stablePlan(2, true)
	withoutFallbacks.List = withoutFallbacks.List[:3]
	moving := stablePlan(2, true)
	moving.Owners = 4
	moving.moving = &movingQuorums{}
	moving.moving.read = []quorum.Set{{Nodes: []string{"n1", "n2", "n3"}, Need: 2}, {Nodes: []string{"n2", "n3", "n4"}, Need: 2}}
	for name, c := range map[string]struct {
		p               Plan
		answers         string
		byR, byMajority bool
	}{
		"two primaries":                  {stablePlan(2, true), "n1 n3", false, false},
		"a fallback completes R":         {stablePlan(2, true), "n1 n4", true, true},
		"R is a minority":                {stablePlan(1, true), "n2", false, true},
		"R is all":                       {stablePlan(3, true), "n1 n2 n4", true, false},
		"a new disk":                     {stablePlan(2, true), "n1 n2:recovering", true, true},
		"no primary could know more":     {stablePlan(2, true), "n1 n2:recovering n3:recovering", true, false},
		"the same with sloppy=false":     {stablePlan(2, false), "n1 n2:recovering n3:recovering", true, true},
		"one of two is full":             {stablePlan(2, true), "n1 n2:full", true, true},
		"most have space":                {stablePlan(2, true), "n1 n2:full n3", false, false},
		"most are full":                  {stablePlan(2, false), "n1 n2:full n3:full", true, true},
		"a fallback is full":             {stablePlan(1, true), "n1 n4:full", false, true},
		"no write can bypass full disks": {withoutFallbacks, "n1:full n2:full", false, false},
		"the old owners":                 {moving, "n1 n2", false, true},
		"the new owners":                 {moving, "n3 n4", true, true},
		"old and new owners":             {moving, "n2 n3", false, false},
	} {
		answers := answersOf(c.answers)
		if byR, byMajority := c.p.IsPartial(ByR, answers), c.p.IsPartial(ByMajority, answers); byR != c.byR || byMajority != c.byMajority {
			t.Errorf("%s: partial by R is %t and by a majority %t, want %t and %t", name, byR, byMajority, c.byR, c.byMajority)
		}
	}
}

// Whatever the primaries answer, sloppy=false and a larger R never remove a mark.
func TestStricterPlanKeepsMark(t *testing.T) {
	states := []string{"", "%", "%:full", "%:recovering"}
	for i := range 4 * 4 * 4 {
		var fields []string
		for j, node := range []string{"n1", "n2", "n3"} {
			fields = append(fields, strings.Replace(states[i>>(2*j)&3], "%", node, 1))
		}
		list := strings.Join(fields, " ")
		for _, s := range []Standard{ByR, ByMajority} {
			plain := stablePlan(2, true)
			for _, stricter := range []Plan{stablePlan(2, false), stablePlan(3, true), stablePlan(3, false)} {
				if plain.IsPartial(s, answersOf(list)) && !stricter.IsPartial(s, answersOf(list)) {
					t.Errorf("answers %s, standard %d: R=%d with sloppy=%t has no mark", list, s, stricter.R, stricter.Sloppy)
				}
			}
		}
	}
}
