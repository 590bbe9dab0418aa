package sim

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
)

const zoneRTT = 100 * time.Millisecond

// inZones returns options with one node for each letter, which names its zone.
func inZones(zones string) Options {
	o := newOptions(len(zones), 0, keyspace("notes", config.PolicySiblings))
	for i := range o.Config.Nodes {
		o.Config.Nodes[i].Zone = zones[i : i+1]
	}
	o.Way = func(from, to string) time.Duration {
		a, _ := o.Config.Node(from)
		if b, _ := o.Config.Node(to); a.Zone == b.Zone {
			return 0
		}
		return zoneRTT / 2
	}
	return o
}

// expectQuorum sends "NODE METHOD PATH [BODY]" and checks "STATUS [X-Dynamo-Quorum]". A local quorum
// must not wait for another zone. It returns the body.
func expectQuorum(h *Harness, request, want string) string {
	h.Helper()
	parts := append(strings.SplitN(request, " ", 4), "")
	req, err := http.NewRequestWithContext(h.Ctx, parts[1], "http://"+parts[0]+"/v1/"+parts[2], strings.NewReader(parts[3]))
	h.Must(err)
	start := time.Now()
	resp, err := h.RoundTrip(req)
	h.Must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	scope := resp.Header.Get(client.HeaderQuorum)
	if got := strings.TrimSpace(fmt.Sprint(resp.StatusCode, " ", scope)); got != want || err != nil {
		h.Fatalf("%s: got %s, want %s: %s, %v", request, got, want, body, err)
	}
	if took := time.Since(start); scope == "local" && took >= zoneRTT/2 {
		h.Errorf("%s took %v, want less than %v", request, took, zoneRTT/2)
	}
	return string(body)
}

func TestLocalReadsSeeLocalWrites(t *testing.T) {
	simulateFilled(t, inZones("aaaabbb"), func(t *testing.T, h *Harness) {
		expectQuorum(h, `n1 PUT keyspaces/six {"n":6,"r":"local","w":"local"}`, "201")
		time.Sleep(5 * time.Second)
		// n4 gets the writes of n1 and n2 late, so its own copy is stale.
		for _, from := range []string{"n1", "n2"} {
			h.Network.SetLink(from, "n4", peer.Faults{MinDelay: 15 * time.Millisecond, MaxDelay: 16 * time.Millisecond})
		}
		var puts, gets strings.Builder
		for i := range 24 {
			expectQuorum(h, fmt.Sprintf("n1 PUT kv/six/k%d v", i), "204 local")
			expectQuorum(h, fmt.Sprintf("n4 GET kv/six/k%d", i), "200 local")
			fmt.Fprintf(&puts, `{"op":"put","key":"b%d","value_base64":"QQ=="}`+"\n", i)
			fmt.Fprintf(&gets, `{"op":"get","key":"b%d"}`+"\n", i)
		}
		h.Network.ClearLinks()
		expectQuorum(h, "n1 POST kv/six "+puts.String(), "200 local")
		if body := expectQuorum(h, "n2 POST kv/six "+gets.String(), "200 local"); strings.Count(body, `"status":200`) != 24 {
			t.Errorf("a batch misses local writes: %s", body)
		}
		expectQuorum(h, "n2 DELETE kv/six/k0", "204 local")
		expectQuorum(h, "n3 GET kv/six/k0", "404 local")
		time.Sleep(zoneRTT)
		expectQuorum(h, "n5 GET kv/six/k1", "200 local") // writes reach all zones
		expectQuorum(h, "n5 GET kv/six/k1?r=quorum", "200")
		expectQuorum(h, "n5 GET kv/six?r=local", "200")

		for _, id := range []string{"n6", "n7"} {
			h.Stop(id)
		}
		expectQuorum(h, "n5 PUT kv/six/x v", "204 global")
		expectQuorum(h, "n5 GET kv/six/x", "200 global")
		expectQuorum(h, "n5 POST kv/six "+gets.String(), "200 global")
		expectQuorum(h, "n5 PUT kv/six/x?sloppy=false v", "503")
		expectQuorum(h, "n5 GET kv/six/x?sloppy=false", "503")

		expectQuorum(h, `n1 PUT keyspaces/six {"w":4}`, "200")
		expectQuorum(h, "n1 PUT kv/six/y v", "204")
		expectQuorum(h, "n1 GET kv/six/y", "200 local")
	})
}

// The node that coordinates a forwarded write must count the client's zone, not its own.
func TestLocalQuorumInZoneWithoutReplica(t *testing.T) {
	simulateFilled(t, inZones("abcd"), func(t *testing.T, h *Harness) {
		location, err := h.Node("n1").Requests().Locate("notes", []byte("k"))
		assert.OK(t, err)
		outside := location.PreferenceList[3]
		expectQuorum(h, outside+" PUT kv/notes/k?w=local&sloppy=false v", "503")
		expectQuorum(h, outside+" GET kv/notes/k?r=local", "404 global")
		expectQuorum(h, outside+" PUT kv/notes/k?w=local v", "204 global")
		expectQuorum(h, outside+" GET kv/notes/k?r=local&sloppy=false", "503")

		expectQuorum(h, `n1 PUT keyspaces/notes {"w":"near"}`, "400")
		if body := expectQuorum(h, `n1 PUT keyspaces/notes {"w":"local"}`, "200"); !strings.Contains(body, "one disk") {
			t.Errorf("no warning in %s", body)
		}
	})
}
