package sim

import (
	"fmt"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
)

// Each node independently quarantines a module that runs out of fuel on five keys, and the
// quarantine survives restarts. A release through any node applies to all members, including those
// that are down at the time.
func TestQuarantineReleaseReachesAllNodes(t *testing.T) {
	o := newOptions(4, 61, keyspace("notes", config.PolicySiblings))
	o.Config.Limits.ResolverFuel = 100_000
	simulate(t, o, func(t *testing.T, h *Harness) {
		if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: endlessModule(), Check: schema.CheckOff}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		for i := range 8 {
			for _, id := range []string{"n1", "n2"} {
				h.Put(Call{Via: id, Keyspace: "notes", Key: fmt.Sprint("k", i), Value: "by " + id, Options: writeAll()})
			}
		}
		resolverError := func(id string, key int) string {
			t.Helper()
			a := h.Get(Call{Via: id, Keyspace: "notes", Key: fmt.Sprint("k", key)})
			if len(a.Siblings) != 2 {
				t.Fatalf("%s: got %+v, want 2 siblings", id, a)
			}
			return a.ResolverError
		}
		triggerQuarantine := func(id string) {
			t.Helper()
			for i := range 5 {
				if got := resolverError(id, i); got != "fuel" {
					t.Fatalf("%s, conflict %d: got %q, want fuel", id, i, got)
				}
			}
			if got := resolverError(id, 5); got != conflict.CodeQuarantined {
				t.Fatalf("%s after running out of fuel 5 times: got %q, want quarantined", id, got)
			}
		}
		triggerQuarantine("n1")
		triggerQuarantine("n2")
		if got := resolverError("n3", 6); got != "fuel" {
			t.Fatalf("first conflict on n3: got %q, want fuel", got)
		}
		// Failed merges during listings do not count toward a quarantine.
		if page, err := h.Node("n3").Requests().List(h.Ctx, listing.Request{Keyspace: "notes", Limit: 8, Meta: true}); err != nil || len(page.Entries) != 8 || page.Entries[0].Answer.ResolverError != "fuel" {
			t.Fatalf("List = %+v, %v; want 8 entries with fuel errors", page, err)
		}
		time.Sleep(10 * time.Second) // until the cached failures expire
		if page, err := h.Node("n3").Requests().Conflicts(h.Ctx, listing.ConflictRequest{Keyspace: "notes", Limit: 8}); err != nil || len(page.Entries) != 8 || page.Entries[0].Why != "fuel" {
			t.Fatalf("Conflicts = %+v, %v; want 8 entries with fuel errors", page, err)
		}
		time.Sleep(10 * time.Second)
		if got := resolverError("n3", 7); got != "fuel" {
			t.Fatalf("n3 after the listings: got %q, want fuel", got)
		}
		for _, id := range []string{"n1", "n2"} {
			st, err := h.Node(id).Resolvers().Status("notes")
			if err != nil || st.Quarantine == nil || st.Quarantine.Code != "fuel" || st.Errors["fuel"] != 5 {
				t.Fatalf("%s: got %+v, %v; want a quarantine after 5 fuel errors", id, st, err)
			}
			h.Stop(id)
			h.Start(id)
		}
		time.Sleep(10 * time.Second)
		for _, id := range []string{"n1", "n2"} {
			if got := resolverError(id, 7); got != conflict.CodeQuarantined {
				t.Fatalf("%s after a restart: got %q, want quarantined", id, got)
			}
		}
		h.Stop("n2")
		time.Sleep(5 * time.Second)
		res, err := h.Node("n4").Resolvers().Release(h.Ctx, "notes")
		if err != nil || fmt.Sprint(res.Released) != "[n1]" || fmt.Sprint(res.Unheard) != "[n2]" {
			t.Fatalf("Release = %+v, %v; want n1 released and n2 unreachable", res, err)
		}
		if got := resolverError("n1", 7); got != "fuel" {
			t.Fatalf("n1 after the release: got %q, want fuel", got)
		}
		h.Start("n2")
		within(t, time.Minute, "n2 has not applied the release", func() bool {
			st, err := h.Node("n2").Resolvers().Status("notes")
			return err == nil && st.Quarantine == nil
		})
		triggerQuarantine("n2") // the release does not cover later failures
		for _, id := range []string{"n1", "n2"} {
			if st, err := h.Node(id).Resolvers().Status("notes"); err != nil || (st.Quarantine != nil) != (id == "n2") {
				t.Fatalf("%s: got %+v, %v; want a quarantine on n2 only", id, st, err)
			}
		}
		time.Sleep(5 * time.Minute)
		if got := resolverError("n2", 7); got != conflict.CodeQuarantined {
			t.Fatalf("got %q, want the new quarantine to outlast the old release", got)
		}
	})
}
