package coordinator

// A client's update under lww writes without a condition only if no node reaches a majority of the key's primaries. It
// asks each node with a read that has ReadRequest.ChecksMajority, and takes quorum_unmet for "no". An ordinary read would
// be too slow for that, because it waits for silent primaries until its deadline. And a short deadline would take slow
// primaries for missing ones. The failure detector can tell them apart, because it has probed them before the request.
//
// Example: n2 and n4 are switched off. In the first two seconds, n1 waits for them as in any read. From then on it
// refuses at once, but only for keys that need one of them. A key whose primaries are n1, n2 and a slow n3 is read.

import (
	"slices"
	"strings"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/coordinator/internal/calls"
	"dynamo/node/coordinator/internal/replicas"
	"dynamo/node/problem"
)

const (
	// missingAfter is the silence after which a check does not ask a primary. It is the timeout of the clients' checks.
	missingAfter = 2 * time.Second
	// missingAfterRead is the silence that suffices once a read has waited in vain. It is shorter than that read,
	// because the primary may have become suspect only during it.
	missingAfterRead = time.Second
)

func (c *Coordinator) isMissing(node string, silence time.Duration) bool {
	return c.settings.Missing != nil && c.settings.Missing(node, silence)
}

// refuseWithoutMajority returns quorum_unmet if so many primaries are missing that the others cannot vote.
func (c *Coordinator) refuseWithoutMajority(p *requestPlan) error {
	missing := slicesx.Filter(p.Primaries(), func(node string) bool { return c.isMissing(node, missingAfter) })
	if p.Voters().Majority(func(node string) bool { return !slices.Contains(missing, node) }) {
		return nil
	}
	detail := "no majority of the key's primaries is reachable; missing: " + strings.Join(missing, ", ")
	return &problem.Error{Code: problem.QuorumUnmet, Detail: detail, Retryable: true}
}

// reportSlowMajority returns the error of a check whose read has ended with f and err. If the read has missed its
// quorum only because primaries are slow or overloaded, that is overloaded.
func (c *Coordinator) reportSlowMajority(p *requestPlan, f replicas.Findings, err error) error {
	mayVote := func(node string) bool {
		return !c.isMissing(node, missingAfterRead) && !slices.Contains(f.NotReady, node)
	}
	if !calls.LacksQuorum(err) || !p.Voters().Majority(mayVote) {
		return err
	}
	detail := "a majority of the key's primaries is reachable, but has not answered in time; retry later"
	return &problem.Error{Code: problem.Overloaded, Detail: detail, Retryable: true}
}
