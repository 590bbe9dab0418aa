package api

import (
	"strings"
	"testing"

	"dynamo/node/schema"
)

const n4JSON = `{"id":"n4","zone":"b","weight":2,"http":"127.0.0.1:7104","peer":"127.0.0.1:7204","gossip":"127.0.0.1:7304","data":"../data/n4"}`

func TestMembershipOverHTTP(t *testing.T) {
	h := start(t)
	brief := `{"id":"n4","http":"127.0.0.1:7104","peer":"127.0.0.1:7204","gossip":"127.0.0.1:7304"}`
	for _, c := range []struct {
		target, body string
		status       int
		called       string
	}{
		{"join", `{"node":` + n4JSON + `}`, 202, `join n4 b 2 127.0.0.1:7104 127.0.0.1:7204 127.0.0.1:7304 for "" false`},
		{"join?preview=true", `{"node":` + brief + `}`, 200, `join n4  0 127.0.0.1:7104 127.0.0.1:7204 127.0.0.1:7304 for "" true`},
		{"join?preview=false&timeout=5s", `{"node":` + brief + `}`, 202, `join n4  0 127.0.0.1:7104 127.0.0.1:7204 127.0.0.1:7304 for "" false`},
		{"replace", `{"old":"n1","node":` + brief + `}`, 202, `join n4  0 127.0.0.1:7104 127.0.0.1:7204 127.0.0.1:7304 for "n1" false`},
		{"leave", `{"id":"n1"}`, 202, "leave n1 false"},
		{"leave?preview=true", `{"id":"n1"}`, 200, "leave n1 true"},
		{"remove", `{"id":"n1"}`, 202, "remove n1 false"},
		{"remove?accept_data_loss=true", `{"id":"n1"}`, 202, "remove n1, accepting data loss"},
		{"cancel", `{"id":"n1"}`, 202, "cancel n1 false"},
	} {
		var p schema.MembershipPlan
		h.do(t, "POST", "/v1/cluster/"+c.target, c.body).want(t, c.status).json(t, &p)
		if got := h.admin.last(); got != c.called || p.Preview != (c.status == 200) {
			t.Errorf("%s: %s, want %s; %+v", c.target, got, c.called, p)
		}
	}
	var moving schema.Transfers
	h.do(t, "GET", "/v1/cluster/transfers", "").want(t, 200).json(t, &moving)
	if !moving.Moving || len(moving.Transfers) != 1 {
		t.Errorf("unexpected result: %+v", moving)
	}
	for _, verb := range []string{"leave", "remove"} {
		h.do(t, "POST", "/v1/cluster/"+verb, `{"id":"n9"}`).problem(t, 404, "not_found")
	}
	h.do(t, "GET", "/v1/cluster/join", "").problem(t, 405, "method_not_allowed")
	h.do(t, "POST", "/v1/cluster/transfers", "").problem(t, 405, "method_not_allowed")
}

func TestMembershipRejectsInvalidRequests(t *testing.T) {
	h := start(t)
	without := func(old, replacement string) string {
		return `{"node":` + strings.Replace(n4JSON, old, replacement, 1) + `}`
	}
	for _, c := range []struct{ target, body, detail string }{
		{"join", ``, "the input is empty"},
		{"join", `null`, `join requires {"node":`},
		{"join", `{}`, `join requires {"node":`},
		{"join", `{"node":null}`, `join requires {"node":`},
		{"join", n4JSON, `unknown field "id"`},
		{"join", `{"node":[]}`, "cannot unmarshal"},
		{"join", without(`"id":"n4",`, ``), `node.id: "" is not allowed`},
		{"join", without(`"n4"`, `"n 4"`), `node.id: "n 4" is not allowed`},
		{"join", without(`"n4"`, `4`), "cannot unmarshal number"},
		{"join", without(`"zone":"b"`, `"zone":"/"`), `node.zone: "/" is not allowed`},
		{"join", without(`"weight":2`, `"weight":0`), "node.weight: 0 is out of the range 1 to 1000"},
		{"join", without(`"weight":2`, `"weight":1.5`), "cannot unmarshal number"},
		{"join", without(`"weight":2`, `"wieght":2`), `unknown field "wieght"`},
		{"join", without(`127.0.0.1:7104`, `7104`), `node.http: "7104" is not host:port`},
		{"join", without(`7204`, `7104`), "node.peer:"},
		{"join", without(`"gossip":"127.0.0.1:7304",`, ``), "node.gossip: the address is missing"},
		{"join?preview=perhaps", `{"node":` + n4JSON + `}`, "must be true or false"},
		{"join?dry=true", `{"node":` + n4JSON + `}`, "dry"},
		{"replace", `{"node":` + n4JSON + `}`, "replace requires"},
		{"replace", `{"old":"n1"}`, "replace requires"},
		{"replace", `{"old":"n4","node":` + n4JSON + `}`, "cannot replace itself"},
		{"replace", `{"old":"?","node":` + n4JSON + `}`, `old: "?" is not a node ID`},
		{"leave", `{}`, `leave requires {"id":ID}`},
		{"leave", `{"id":"n1\n"}`, "is not a node ID"},
		{"leave", `{"node":"n1"}`, `unknown field "node"`},
		{"remove", `{"id":""}`, `remove requires {"id":ID}`},
	} {
		p := h.do(t, "POST", "/v1/cluster/"+c.target, c.body).problem(t, 400, "bad_request")
		if detail, _ := p["detail"].(string); !strings.Contains(detail, c.detail) {
			t.Errorf("%s %s: %s, want %s", c.target, c.body, detail, c.detail)
		}
	}
	if len(h.admin.calls) > 0 {
		t.Errorf("invalid requests were executed: %q", h.admin.calls)
	}
}
