package cluster

import (
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

func TestTrialInStrictKeyspaceWaitsForUpgrade(t *testing.T) {
	s := openIsolated(t, clusterFile(1), &disk{})
	b, err := s.Install(t.Context(), Binding{Keyspace: config.DefaultKeyspace, SHA256: [32]byte{1}}, false)
	assert.OK(t, err)
	_, err = s.UpdateKeyspace(t.Context(), config.DefaultKeyspace, func(_ *View, k *Keyspace) error {
		k.Strict = true
		return nil
	})
	assert.OK(t, err)
	for i, release := range []Release{{}, CurrentRelease()} {
		self := Identity{Node: "n1", Disk: [16]byte{1}, Boot: uint64(i + 1), Nonce: Announce([16]byte{}, Announcement{Release: release})}
		_, err := s.Claim(self, 0, 0)
		assert.OK(t, err)
		assert.OK(t, s.TryAncestors(t.Context(), b, true))
		if got := defaultKeyspace(s).TriesAncestors(); got != (release == CurrentRelease()) {
			t.Errorf("beside release %s: TriesAncestors = %t", release, got)
		}
	}
}

// A trial neither undoes a concurrent change of the option, nor survives it.
func TestOptionWinsOverTrial(t *testing.T) {
	for _, value := range []bool{false, true} {
		for _, ids := range [][2]string{{"n1", "n3"}, {"n3", "n1"}} {
			user, node := openIsolatedAs(t, clusterFile(3), ids[0]), openIsolatedAs(t, clusterFile(3), ids[1])
			b, err := node.Install(t.Context(), Binding{Keyspace: config.DefaultKeyspace, SHA256: [32]byte{1}}, false)
			assert.OK(t, err)
			syncBoth(t, user, node)
			assert.OK(t, node.TryAncestors(t.Context(), b, true))
			_, err = user.UpdateKeyspace(t.Context(), config.DefaultKeyspace, func(_ *View, k *Keyspace) error {
				k.AutoAncestors, k.Ancestors, k.Remembers = false, value, value
				return nil
			})
			assert.OK(t, err)
			for range 2 {
				syncBoth(t, user, node)
			}
			if k := defaultKeyspace(node); k.AutoAncestors || k.Ancestors != value || k.Remembers != value {
				t.Errorf("ancestors=%t through %s: got %+v", value, ids[0], k)
			}
		}
	}
}
