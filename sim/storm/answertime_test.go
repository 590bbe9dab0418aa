package storm

import (
	"testing"
	"time"

	"dynamo/sim/plan"
)

// The run has no cluster, so the limit cannot come from a node.
func TestDefaultTimeoutNeedsItsCause(t *testing.T) {
	const began, usual, longest = 10 * time.Second, 2 * time.Second, 5 * time.Second
	withFault := func(kind plan.Kind, percent int, active period) func(*run) {
		return func(r *run) {
			r.plan.Faults = []plan.Fault{{Kind: kind, Percent: percent}}
			r.uptime.faults[0] = active
		}
	}
	withNode := func(n nodeUptime) func(*run) { return func(r *run) { r.uptime.nodes["n1"] = &n } }
	hungAt := func(t time.Duration) period { return period{isOpen: true, began: t} }
	for _, c := range []struct {
		name, keyspace string
		prepare        func(*run)
		want           time.Duration
	}{
		{"healthy", carts, func(*run) {}, usual},
		{"near zones", carts, func(r *run) { r.longestRoundTrip = 150 * time.Millisecond }, usual},
		{"distant zones", carts, func(r *run) { r.longestRoundTrip = 298 * time.Millisecond }, 3600 * time.Millisecond},
		{"slow node", carts, withFault(plan.Slow, 50, period{isOpen: true}), 2400 * time.Millisecond},
		{"very slow node", carts, withFault(plan.Slow, 500, period{isOpen: true}), longest},
		{"slow until just now", carts, withFault(plan.Slow, 50, period{ended: began - time.Second}), 2400 * time.Millisecond},
		{"slow long ago", carts, withFault(plan.Slow, 50, period{ended: began / 2}), usual},
		{"slow later", carts, withFault(plan.Slow, 50, period{}), usual},
		{"fault that delays nothing", carts, withFault(plan.Clock, 500, period{isOpen: true}), usual},
		{"changed resolver", carts, func(r *run) { r.noteResolverChange(carts) }, longest},
		{"other changed resolver", carts, func(r *run) { r.noteResolverChange(sets) }, usual},
		{"first start", carts, withNode(nodeUptime{boots: 1, hung: hungAt(time.Second)}), usual},
		{"hang during a restart", carts, withNode(nodeUptime{boots: 2, bootedAt: time.Second, hung: hungAt(2 * time.Second)}), longest},
		{"hang after a restart", carts, withNode(nodeUptime{boots: 2, bootedAt: time.Second, hung: hungAt(9 * time.Second)}), usual},
		{"new disk", carts, withNode(nodeUptime{boots: 2, isReplaced: true, hung: hungAt(9 * time.Second)}), longest},
		{"new disk, and no resolver", "plain", withNode(nodeUptime{boots: 2, isReplaced: true}), usual},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &run{uptime: newUptime(), workloads: []workload{{keyspace: carts, resolver: "cart"}, {keyspace: "plain"}}}
			r.limits.RequestTimeout, r.limits.MaxTimeout = usual, longest
			c.prepare(r)
			if got := r.defaultTimeout(call{via: "n1", name: keyName{c.keyspace, "k"}, began: began}); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}
