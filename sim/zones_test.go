package sim

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/schema"
)

func callRoute(h *Harness, method, url, body string) (status int, response string) {
	req, err := http.NewRequestWithContext(h.Ctx, method, url, strings.NewReader(body))
	h.Must(err)
	resp, err := h.RoundTrip(req)
	h.Must(err)
	b, err := io.ReadAll(resp.Body)
	h.Must(err)
	return resp.StatusCode, string(b)
}

func TestIsolatedZoneLacksMajority(t *testing.T) {
	simulate(t, newOptions(6, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		h.Wait(5 * time.Second) // gossip reports only the loss of members that it has seen
		h.Cut([]string{"n3", "n6"}, []string{"n1", "n2", "n4", "n5"})
		h.Stop("n5") // exactly half of the members are left on the larger side
		h.Wait(5 * time.Second)
		for url, want := range map[string]int{
			"http://n1/readyz?quorum=majority": http.StatusOK,
			"http://n3/readyz?quorum=majority": http.StatusServiceUnavailable,
			"http://n3/readyz?quorum=true":     http.StatusOK,
			"http://n3/readyz?quorum=most":     http.StatusBadRequest,
		} {
			if got, body := callRoute(h, http.MethodGet, url, ""); got != want {
				t.Errorf("%s: got %d %s, want %d", url, got, body, want)
			}
		}
	})
}

func TestSmallZoneCausesWarning(t *testing.T) {
	o := optionsWithSpares(4, 1, 1, keyspace("notes", config.PolicyLWW))
	for i := range 4 {
		o.Config.Nodes[i].Zone = "a"
	}
	simulate(t, o, func(t *testing.T, h *Harness) {
		const want = "zone b gets a replica of every key"
		h.Boot("n5")
		plan, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n5"), "", false)
		h.Must(err)
		if len(plan.Warnings) != 1 || !strings.HasPrefix(plan.Warnings[0], want) {
			t.Errorf("the plan warns of %q, want %q", plan.Warnings, want)
		}
		h.Until(time.Minute, "the status has the warning", func() bool {
			return strings.Contains(fmt.Sprint(h.Node("n2").Cluster().Info().Warnings), want)
		})
	})
}

func TestPlanNamesFullReceiver(t *testing.T) {
	simulateUnstarted(t, newOptions(4, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		h.SetFree("n4", 500<<20)
		h.StartAll()
		h.SetFree("n4", 10<<20)
		h.Wait(5 * time.Second)
		plan, err := h.Node("n2").Membership().Leave(h.Ctx, "n1", true)
		h.Must(err)
		if len(plan.Warnings) != 1 || !strings.HasPrefix(plan.Warnings[0], "n4 would gain") {
			t.Errorf("got the warnings %q, want one about n4", plan.Warnings)
		}
	})
}

func TestSeveralNodesJoinWithOneRing(t *testing.T) {
	simulate(t, optionsWithSpares(3, 3, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		node := func(id, host string) string {
			return fmt.Sprintf(`{"id":%q,"zone":%q,"http":"%[3]s:1","peer":"%[3]s:2","gossip":"%[3]s:3"}`, id, h.Member(id).Zone, host)
		}
		join := func(want int, nodes ...string) (plan schema.MembershipPlan) {
			t.Helper()
			got, body := callRoute(h, http.MethodPost, "http://n2/v1/cluster/join", `{"nodes":[`+strings.Join(nodes, ",")+`]}`)
			if got != want {
				t.Fatalf("got %d %s, want %d", got, body, want)
			}
			if got == http.StatusAccepted {
				h.Must(json.Unmarshal([]byte(body), &plan))
			}
			return plan
		}
		join(http.StatusBadRequest)
		join(http.StatusBadRequest, node("n4", "n4"), node("n4", "n5"))
		join(http.StatusConflict, node("n4", "n4"), node("n5", "n4"))
		if members := h.Node("n2").Cluster().Info().Members; len(members) != 3 {
			t.Fatalf("refused joins have left the members %+v", members)
		}

		h.Boot("n4")
		h.Boot("n5")
		for range 2 { // the command is idempotent
			if plan := join(http.StatusAccepted, node("n4", "n4"), node("n5", "n5"), node("n6", "n6")); len(plan.Nodes) != 3 {
				t.Errorf("got the plan %+v, want one for three nodes", plan)
			}
		}
		h.Wait(time.Second)
		h.Boot("n6")
		h.Until(time.Minute, "the move begins", func() bool { return h.Node("n1").Cluster().Info().Moving })
		for _, m := range h.Node("n1").Cluster().Info().Members {
			if m.Partitions == 0 {
				t.Errorf("%s is not on the first new ring", m.ID)
			}
		}
	})
}
