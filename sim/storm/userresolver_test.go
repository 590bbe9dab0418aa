package storm

import (
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/plugins"
	"dynamo/plugins/js"
	"dynamo/resolver/laws"
	"dynamo/sim/oracle"
	"dynamo/sim/plan"
)

// echo returns a resolver whose result is the whole request, so it is not idempotent.
func echo(t *testing.T) []byte {
	merge := []byte{
		0x41, 0x0c, 0x20, 1, 0x36, 2, 0, // store the payload length at 12, just before the request
		0x42, 0x80, 0x80, 0x80, 0x80, 0xc0, 0, // the response address: 4 << 32
		0x20, 1, 0x41, 0x0c, 0x6a, 0xad, 0x84, // the response length
	}
	m, err := laws.WithSamples(wasm.Resolver(16, merge).Encode(), [][]byte{[]byte("a"), []byte("b"), []byte("c")})
	assert.OK(t, err)
	return m
}

func TestUserResolver(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: simulates many cluster runs")
	}
	lawful, _ := plugins.Module("json-merge")
	for name, c := range map[string]struct {
		module []byte
		config string
		want   string
	}{
		"lawful":   {lawful, "", ""},
		"rules":    {lawful, `{"tags":"set"}`, ""},
		"unlawful": {echo(t), "", "the resolver is lawful"},
	} {
		r := runRequest(t, Request{Plan: plan.Draw(7, 3, 10*time.Second), Resolver: c.module, ResolverConfig: []byte(c.config)})
		if w := r.Workloads[user]; w.Acked == 0 || w.Reads == 0 {
			t.Errorf("%s: no client used the resolver: %+v", name, w)
		}
		var all strings.Builder
		for _, v := range r.Violations {
			all.WriteString(v.Promise + ": " + v.Detail + "\n")
		}
		if (c.want == "") != (all.String() == "") || !strings.Contains(all.String(), c.want) {
			t.Errorf("%s: %s", name, all.String())
		}
	}
}

func TestResolverWithoutSamples(t *testing.T) {
	if _, err := samplesOf([]byte("\x00asm\x01\x00\x00\x00")); err == nil {
		t.Error("a module without samples was accepted")
	}
}

func TestUserResolverWithLateNode(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: simulates a cluster run")
	}
	module, _ := plugins.Module("json-merge")
	p := plan.Draw(7, 3, 4*time.Second)
	p.Faults = []plan.Fault{{Kind: plan.LateBoot, At: 2 * time.Second, Nodes: []string{"n1"}}}
	r := runRequest(t, Request{Plan: p, Resolver: module, ResolverConfig: []byte(`{"tags":"set"}`)})
	if r.Acked == 0 || len(r.Violations) > 0 {
		t.Errorf("%d writes acknowledged, violations: %+v", r.Acked, r.Violations)
	}
}

func TestUserMerge3(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: simulates a cluster run")
	}
	engine, err := js.Engine()
	if err != nil {
		t.Skip("SKIPPED: ", err)
	}
	module, err := laws.WithSamples(engine, [][]byte{[]byte(`{"count":1,"items":[1,2]}`), []byte(`{"count":5,"items":[3,4]}`), []byte(`{"note":7}`)})
	assert.OK(t, err)
	r := runRequest(t, Request{Plan: plan.Draw(*first, 3, 8*time.Second), Resolver: module, ResolverConfig: []byte(oracle.Merge3Script), ResolverIsMerge3: true})
	if acked := r.Workloads[user].Acked; acked == 0 || len(r.Violations) > 0 {
		t.Errorf("%d writes acknowledged, violations: %+v", acked, r.Violations)
	}
}
