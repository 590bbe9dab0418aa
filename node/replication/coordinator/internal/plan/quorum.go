package plan

import (
	"fmt"

	"dynamo/node/model/quorum"
	"dynamo/node/problem"
)

// Quorum is a client's R or W: a number of replicas, or one of the words below. The zero value takes
// the keyspace's default.
type Quorum int

// Named quorums. Numbers of replicas are positive.
const (
	QuorumDefault  Quorum = 0
	QuorumMajority Quorum = -1
	QuorumAll      Quorum = -2
	// QuorumLocal is a quorum of the primaries in the zone of the node that receives the request.
	QuorumLocal Quorum = -3
)

// overlapsMajority returns the smallest number of n replicas that overlaps every majority of them.
func overlapsMajority(n int) int { return n - quorum.Majority(n) + 1 }

// global returns QuorumMajority for QuorumLocal, and any other quorum unchanged.
func (q Quorum) global() Quorum {
	if q == QuorumLocal {
		return QuorumMajority
	}
	return q
}

// resolveQuorum resolves a client's R or W against the keyspace's default and N.
func resolveQuorum(name string, q Quorum, def, n int) (int, error) {
	if q < QuorumAll || int(q) > n {
		return 0, &problem.Error{Code: problem.BadRequest, Detail: fmt.Sprintf("%s=%d must be from 1 to N=%d", name, q, n)}
	}
	return q.of(def, n, n), nil
}

// of returns the number of replicas that q stands for, at most owners. def is the default.
func (q Quorum) of(def, n, owners int) int {
	switch q {
	case QuorumDefault:
		return min(def, owners)
	case QuorumMajority:
		return min(quorum.Majority(n), owners)
	case QuorumAll:
		return min(n, owners)
	}
	return min(int(q), owners)
}
