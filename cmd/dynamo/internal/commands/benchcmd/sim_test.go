package benchcmd_test

import (
	"path/filepath"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/cmd/dynamo/internal/commands/benchcmd"
	"dynamo/internal/assert"
	"dynamo/resolver/laws"
	"dynamo/sim/campaign"
)

// The command printed for a violation must reproduce the run in a shell.
func TestSimCommand(t *testing.T) {
	for _, c := range []struct {
		file    string
		nodes   int
		seconds float64
		want    string
	}{
		{"", 0, 30, "dynamo sim --seconds 30"},
		{"my cart.wasm", 7, 2.5, "dynamo sim --resolver 'my cart.wasm' --nodes 7 --seconds 2.5"},
		{"it's.wasm", 0, 1, `dynamo sim --resolver 'it'\''s.wasm' --seconds 1`},
	} {
		if got := benchcmd.SimCommand(c.file, "", c.nodes, c.seconds); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// Sample files are added to the module's embedded samples.
func TestSimSamples(t *testing.T) {
	dir := filepath.Dir(clitest.WriteFile(t, "a", "mine"))
	var plain, extended campaign.Options
	c := benchcmd.NewSim()
	c.SetContext(t.Context())
	assert.OK(t, benchcmd.SetSimResolver(c, &plain, "builtin:lww", ""))
	assert.OK(t, benchcmd.SetSimResolver(c, &extended, "builtin:lww", dir))
	was, err1 := laws.Samples(plain.Resolver)
	now, err2 := laws.Samples(extended.Resolver)
	if err1 != nil || err2 != nil || len(now) != len(was)+1 || string(now[len(was)]) != "mine" {
		t.Errorf("%d samples, then %d (%v, %v)", len(was), len(now), err1, err2)
	}
	if got := benchcmd.SimCommand("m.wasm", "it's", 0, 8); got != `dynamo sim --resolver 'm.wasm' --samples 'it'\''s' --seconds 8` {
		t.Errorf("--samples is not quoted correctly: %s", got)
	}
}
