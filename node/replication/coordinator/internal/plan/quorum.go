package plan

import (
	"fmt"

	"dynamo/node/model/kv"
	"dynamo/node/model/quorum"
	"dynamo/node/problem"
)

// global returns QuorumMajority for QuorumLocal, and any other quorum unchanged.
func global(q kv.Quorum) kv.Quorum {
	if q == kv.QuorumLocal {
		return kv.QuorumMajority
	}
	return q
}

// resolveQuorum resolves a client's R or W against the keyspace's default and N.
func resolveQuorum(name string, q kv.Quorum, def, n int) (int, error) {
	if q < kv.QuorumAll || int(q) > n {
		return 0, &problem.Error{Code: problem.BadRequest, Detail: fmt.Sprintf("%s=%d must be from 1 to N=%d", name, q, n)}
	}
	return replicasOf(q, def, n, n), nil
}

// replicasOf returns the number of replicas that q stands for, at most owners. def is the default.
func replicasOf(q kv.Quorum, def, n, owners int) int {
	switch q {
	case kv.QuorumDefault:
		return min(def, owners)
	case kv.QuorumMajority:
		return min(quorum.Majority(n), owners)
	case kv.QuorumAll:
		return min(n, owners)
	}
	return min(int(q), owners)
}
