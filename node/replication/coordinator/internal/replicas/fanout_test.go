package replicas

import (
	"errors"
	"testing"

	"dynamo/node/model/quorum"
	"dynamo/node/problem"
)

// The client gets the code of a refusal only if all failed nodes have refused for the same reason.
func TestRefusals(t *testing.T) {
	full := &problem.Error{Code: "disk_full"}
	busy := &problem.Error{Code: "overloaded"}
	for _, c := range []struct {
		failed []error
		want   problem.Code
	}{
		{nil, problem.QuorumUnmet},
		{[]error{full}, problem.DiskFull},
		{[]error{busy, busy}, problem.Overloaded},
		{[]error{busy, full}, problem.QuorumUnmet},
		{[]error{errors.New("gone"), busy}, problem.QuorumUnmet},
		{[]error{busy, errors.New("gone")}, problem.QuorumUnmet},
		{[]error{&problem.Error{Code: "overloaded", MaybeStored: true}}, problem.QuorumUnmet},
		{[]error{&problem.Error{Code: "keyspace_unknown"}}, problem.QuorumUnmet},
	} {
		var failures []quorum.Failure
		for _, err := range c.failed {
			failures = append(failures, quorum.Failure{Node: "n2", Err: err})
		}
		if got := commonRefusal(failures); got != c.want {
			t.Errorf("%v: %s, want %s", c.failed, got, c.want)
		}
	}
}
