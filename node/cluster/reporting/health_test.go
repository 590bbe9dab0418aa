package reporting

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"dynamo/node/cluster/peer"
	"dynamo/node/problem"
)

func TestMemberWithoutReport(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{context.DeadlineExceeded, `{"id":"n2","reachable":false,"error":"no answer within 1s"}`},
		{&peer.UnreachableError{Node: "n2", Cause: errors.New("refused")}, `{"id":"n2","reachable":false,"error":"node n2 is unreachable: refused"}`},
		{&peer.Refused{Node: "n2", Reason: "why"}, `{"id":"n2","reachable":false,"error":"refused peer n2: why","obstacle":"refused"}`},
		{
			&peer.UnreachableError{Node: "n2", Cause: peer.ErrStarting},
			`{"id":"n2","reachable":false,"error":"node n2 is unreachable: one of the two nodes is starting","obstacle":"starting"}`,
		},
		{&problem.Error{Code: "not_ready", Detail: "the node is starting"}, `{"id":"n2","reachable":true,"error":"the node is starting"}`},
		{&problem.Error{Code: "overloaded", Detail: "too much", Local: true}, `{"id":"n2","reachable":false,"error":"too much"}`},
	} {
		if b, err := json.Marshal(failedReport("n2", c.err)); err != nil || string(b) != c.want {
			t.Errorf("%v:\n got %s, %v\nwant %s", c.err, b, err, c.want)
		}
	}
}
