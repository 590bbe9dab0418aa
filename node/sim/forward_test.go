package sim

import (
	"testing"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// The sender of a forwarded write has validated it, so a receiver that lacks the keyspace or its
// resolver is behind, for example after its disk was wiped.
func TestForwardedWriteToNodeWithStaleMetadata(t *testing.T) {
	unbound := keyspace("ks", config.PolicySiblings)
	unbound.Ancestors = true
	simulate(t, newOptions(3, 1, unbound), func(t *testing.T, h *Harness) {
		for _, name := range []string{"unknown", "ks"} {
			target := wire.Target{Keyspace: name, KeyspaceID: cluster.KeyspaceID(name, 1), Key: []byte("k")}
			_, err := h.Node("n1").Requests().HandleChange(h.Ctx, "n2", &wire.Change{Write: wire.Write{Target: target}, Operation: true})
			if !isCode(err, problem.NotReady) {
				t.Errorf("keyspace %s: got %v, want not_ready", name, err)
			}
		}
	})
}
