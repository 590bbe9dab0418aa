package sim

import (
	"strings"
	"testing"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/node/storage/disk"
)

// wantFormat checks the storage format that nodes use, and for which their directories are marked.
func wantFormat(h *Harness, format int, reason string, ids ...string) {
	h.Helper()
	for _, id := range ids {
		if got := h.Node(id).Cluster().Info().Format; got.Active != format || !strings.Contains(got.Reason, reason) {
			h.Errorf("%s: got %+v, want format %d and the reason %q", id, got, format, reason)
		}
		node, _ := h.opts.Config.Node(id)
		identity, err := disk.ReadFile(h.Snapshot(id), node.Data+"/"+disk.IdentityName, 999)
		if err != nil || int(identity[0]) != format-1 {
			h.Errorf("%s: got the identity %x, %v; want the mark of format %d", id, identity, err, format)
		}
	}
}

func TestNewClusterHasLatestFormatWhenReady(t *testing.T) {
	for name, cut := range map[string]bool{"connected": false, "two nodes apart": true} {
		t.Run(name, func(t *testing.T) {
			simulateUnstarted(t, newOptions(3, 1), func(t *testing.T, h *Harness) {
				if cut {
					h.Cut([]string{"n2"}, []string{"n3"})
				}
				for _, id := range h.IDs {
					h.Boot(id)
				}
				for _, id := range []string{"n3", "n2", "n1"} {
					h.Start(id)
					wantFormat(h, schema.LatestFormat, "", id)
				}
			})
		})
	}
}

func skipWithoutNewFormat(t *testing.T) {
	if schema.LatestFormat == schema.LowestFormat {
		t.Skip("this release has only one storage format")
	}
}

func TestOneNodeHoldsFormatBack(t *testing.T) {
	skipWithoutNewFormat(t)
	simulateUnstarted(t, newOptions(3, 1, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		const reason = "node n2 runs with --max-format 8"
		h.SetMaxFormat("n2", schema.LowestFormat)
		h.StartAll()
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "a"})
		h.Wait(10 * time.Second)
		wantFormat(h, schema.LowestFormat, reason, h.IDs...)

		// It also does so while it is down, for nodes that have not met it since their start.
		h.Stop("n2", "n1", "n3")
		h.Start("n1", "n3")
		h.Wait(10 * time.Second)
		wantFormat(h, schema.LowestFormat, reason, "n1", "n3")

		// A member that is down and accepts the format does not.
		h.Stop("n3")
		h.SetMaxFormat("n2", schema.LatestFormat)
		h.Start("n2")
		h.Wait(5 * time.Second)
		wantFormat(h, schema.LatestFormat, "", "n1", "n2")
		h.Start("n3")
		wantFormat(h, schema.LatestFormat, "", "n3")
		h.Expect("notes", "k", "a")

		h.Stop("n2")
		h.SetMaxFormat("n2", schema.LowestFormat)
		if err := h.Cluster.Boot(h.Ctx, "n2"); err == nil || !strings.Contains(err.Error(), "without --max-format 8") {
			t.Errorf("got %v, want the advice to remove the flag", err)
		}
	})
}

func TestPreviousReleaseIsRefusedAfterActivation(t *testing.T) {
	skipWithoutNewFormat(t)
	previous := olderRelease{announcement: cluster.Announcement{Release: cluster.Release{Minor: 16}, MaxFormat: schema.LowestFormat}}
	simulateMixed(t, func(t *testing.T, c *mixedCluster) {
		for _, id := range c.IDs {
			c.SetMaxFormat(id, schema.LatestFormat)
		}
		c.restartAs("n3", previous)
		c.restartAs("n1", olderRelease{})
		c.wantReadiness("n1")
		c.restartAs("n2", olderRelease{})
		c.wantReadiness("n3")
		wantFormat(c.Harness, schema.LowestFormat, "node n3 runs release 0.16; upgrade it", "n1", "n2")

		// n3 goes back to 0.16 and meets only n2, while n1 activates the format.
		c.Stop("n1")
		c.SetMaxFormat("n1", schema.LowestFormat)
		c.Start("n1")
		c.restartAs("n3", olderRelease{})
		c.wantReadiness("n3")
		c.Cut([]string{"n1"}, []string{"n2", "n3"})
		c.restartAs("n3", previous)
		c.wantReadiness("n3")
		c.SetMaxFormat("n1", schema.LatestFormat)
		c.restartAs("n1", olderRelease{})
		c.Wait(10 * time.Second)
		wantFormat(c.Harness, schema.LatestFormat, "", "n1")
		c.Heal()
		c.Wait(5 * time.Second)
		c.wantReadiness("n3", "activated storage format 9, but node n3 runs release 0.16; upgrade it")
		c.wantReadiness("n1")
		c.wantReadiness("n2")

		c.restartAs("n3", olderRelease{})
		c.wantReadiness("n3")
		wantFormat(c.Harness, schema.LatestFormat, "", c.IDs...)
	})
}

func TestActivateLatestFormat(t *testing.T) {
	skipWithoutNewFormat(t)
	o := newOptions(3, 1)
	o.MaxFormat = schema.LowestFormat
	simulate(t, o, func(t *testing.T, h *Harness) {
		wantFormat(h, schema.LowestFormat, "--max-format 8", h.IDs...)
		h.ActivateLatestFormat()
		wantFormat(h, schema.LatestFormat, "", h.IDs...)
	})
}
