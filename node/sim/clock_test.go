package sim

import (
	"context"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
)

// One node's clock is two days behind. Contexts remain valid between that node and the others in
// both directions, they still expire, and every node reports which clock is wrong.
func TestWrongClockIsOutvoted(t *testing.T) {
	short := func(l *config.Limits) { l.ContextLifetime, l.SettleAfter = 10*time.Minute, 20*time.Minute }
	inTunedBubble(t, 3, 77, short, func(t *testing.T, ctx context.Context, c *Cluster) {
		ids := []string{"n1", "n2", "n3"}
		value := "v"
		checkAllPairs := func(when string) {
			t.Helper()
			for _, from := range ids {
				for _, to := range ids {
					value += "+"
					read := get(t, ctx, c, from, "notes", "k", coordinator.Options{})
					written, err := write(ctx, c, to, "notes", "k", value, read.Token, coordinator.Options{})
					if err != nil {
						t.Fatalf("%s: read via %s, written via %s: %v", when, from, to, err)
					}
					value += "-"
					if _, err := write(ctx, c, from, "notes", "k", value, written.Token, coordinator.Options{}); err != nil {
						t.Fatalf("%s: written via %s, and again via %s: %v", when, to, from, err)
					}
				}
			}
		}
		put(t, ctx, c, "n1", "notes", "k", value, "", coordinator.Options{W: coordinator.QuorumAll})
		checkAllPairs("all clocks are right")
		if w := c.Node("n1").Cluster().Info().Warnings; len(w) > 0 {
			t.Errorf("got warnings %q with correct clocks, want none", w)
		}
		c.SetClock("n2", -48*time.Hour, 0)
		checkAllPairs("right after a clock was set back")
		time.Sleep(time.Minute)
		checkAllPairs("later")
		old := get(t, ctx, c, "n2", "notes", "k", coordinator.Options{}).Token
		for _, id := range ids {
			w := strings.Join(c.Node(id).Cluster().Info().Warnings, "; ")
			if !strings.Contains(w, "clock of node n2 is 48 hours behind") || strings.Contains(w, "n1") || strings.Contains(w, "n3") {
				t.Errorf("%s: got warnings %q, want one about the clock of n2 only", id, w)
			}
		}
		for _, n := range c.Node("n3").Cluster().Health(ctx).Nodes {
			want := 0.0
			if n.ID == "n2" {
				want = -48 * 3600
			}
			if n.HealthReport == nil || n.ClockSeconds-want > 1 || want-n.ClockSeconds > 1 {
				t.Errorf("%s reports %+v, want its clock off by %v s", n.ID, n.HealthReport, want)
			}
		}
		assert.OK(t, c.Stop(ctx, "n2"))
		assert.OK(t, c.Start(ctx, "n2"))
		checkAllPairs("after a restart with the wrong clock")
		time.Sleep(11 * time.Minute)
		for _, id := range ids {
			if _, err := write(ctx, c, id, "notes", "k", "late", old, coordinator.Options{}); !isCode(err, problem.BadContext) {
				t.Errorf("expired context via %s: got %v, want bad_context", id, err)
			}
		}
		c.SetClock("n2", 0, 0)
		checkAllPairs("right after the clock was corrected")
	}, keyspace("notes", config.PolicySiblings))
}
