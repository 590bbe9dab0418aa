package sim

import (
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/problem"
)

// One node's clock is two days behind. Contexts remain valid between that node and the others in
// both directions, they still expire, and every node reports which clock is wrong.
func TestWrongClockIsOutvoted(t *testing.T) {
	o := newOptions(3, 77, keyspace("notes", config.PolicySiblings))
	o.Config.Limits.ContextLifetime = 10 * time.Minute
	o.Config.Limits.SettleAfter = 20 * time.Minute
	simulate(t, o, func(t *testing.T, h *Harness) {
		ids := []string{"n1", "n2", "n3"}
		value := "v"
		checkAllPairs := func(when string) {
			t.Helper()
			for _, from := range ids {
				for _, to := range ids {
					value += "+"
					read := h.Get(Call{Via: from, Keyspace: "notes", Key: "k"})
					written, err := h.TryPut(Call{Via: to, Keyspace: "notes", Key: "k", Value: value, Token: read.Token})
					if err != nil {
						t.Fatalf("%s: read via %s, written via %s: %v", when, from, to, err)
					}
					value += "-"
					if _, err := h.TryPut(Call{Via: from, Keyspace: "notes", Key: "k", Value: value, Token: written.Token}); err != nil {
						t.Fatalf("%s: written via %s, and again via %s: %v", when, to, from, err)
					}
				}
			}
		}
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: value, Options: writeAll()})
		checkAllPairs("all clocks are right")
		if w := h.Node("n1").Cluster().Info().Warnings; len(w) > 0 {
			t.Errorf("got warnings %q with correct clocks, want none", w)
		}
		h.SetClock("n2", -48*time.Hour, 0)
		checkAllPairs("right after a clock was set back")
		time.Sleep(time.Minute)
		checkAllPairs("later")
		old := h.Get(Call{Via: "n2", Keyspace: "notes", Key: "k"}).Token
		for _, id := range ids {
			w := strings.Join(h.Node(id).Cluster().Info().Warnings, "; ")
			if !strings.Contains(w, "clock of node n2 is 48 hours behind") || strings.Contains(w, "n1") || strings.Contains(w, "n3") {
				t.Errorf("%s: got warnings %q, want one about the clock of n2 only", id, w)
			}
		}
		for _, n := range h.Node("n3").Cluster().Health(h.Ctx).Nodes {
			want := 0.0
			if n.ID == "n2" {
				want = -48 * 3600
			}
			if n.HealthReport == nil || n.ClockSeconds-want > 1 || want-n.ClockSeconds > 1 {
				t.Errorf("%s reports %+v, want its clock off by %v s", n.ID, n.HealthReport, want)
			}
		}
		h.Stop("n2")
		h.Start("n2")
		checkAllPairs("after a restart with the wrong clock")
		time.Sleep(11 * time.Minute)
		for _, id := range ids {
			if _, err := h.TryPut(Call{Via: id, Keyspace: "notes", Key: "k", Value: "late", Token: old}); !isCode(err, problem.BadContext) {
				t.Errorf("expired context via %s: got %v, want bad_context", id, err)
			}
		}
		h.SetClock("n2", 0, 0)
		checkAllPairs("right after the clock was corrected")
	})
}
