package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// Every coordinator skips a node whose disk is full, including that node itself. A fallback stores
// its hints.
func TestFullDisk(t *testing.T) {
	simulate(t, newOptions(5, 7, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		ids := []string{"n1", "n2", "n3", "n4", "n5"}
		for _, id := range ids { // free space is only monitored if the disk reports it when opened
			h.Stop(id)
			h.SetFree(id, 500<<20)
		}
		h.StartAll()
		h.SetFree("n1", 10<<20)
		time.Sleep(time.Second)
		all := coordinator.Options{W: coordinator.QuorumAll}
		for i := range 20 {
			h.Put(Call{Via: ids[i%5], Keyspace: "notes", Key: fmt.Sprint(i), Value: "v", Options: all})
		}
		if _, err := h.TryPut(Call{Via: "n2", Keyspace: "notes", Key: "strict", Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}}); err == nil {
			loc, lerr := h.Node("n2").Requests().Locate("notes", []byte("strict"))
			if lerr != nil || strings.Contains(fmt.Sprint(loc.PreferenceList[:3]), "n1") {
				t.Errorf("a primary with a full disk acknowledged a write (Locate error: %v)", lerr)
			}
		}
		for _, id := range ids {
			h.SetFree(id, 10<<20)
		}
		time.Sleep(time.Second)
		for _, id := range ids {
			if _, err := h.TryPut(Call{Via: id, Keyspace: "notes", Key: "none", Value: "v"}); !isCode(err, problem.DiskFull) {
				t.Errorf("write via %s with all disks full: got %v, want disk_full", id, err)
			}
			if a := h.Get(Call{Via: id, Keyspace: "notes", Key: "3"}); a.Value == nil || string(a.Value.Bytes) != "v" {
				t.Errorf("read via %s: got %+v, want v", id, a)
			}
		}
		for _, id := range ids {
			h.SetFree(id, 500<<20)
		}
		eventually(t, 10*time.Second, "every node accepts writes", func() error {
			for _, id := range ids {
				if _, err := h.TryPut(Call{Via: id, Keyspace: "notes", Key: "back", Value: "v", Options: all}); err != nil {
					return err
				}
			}
			return nil
		})
	})
}
