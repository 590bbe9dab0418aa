package history

import "strings"

// The guarantees that several checkers share, as they are named in violations.
const (
	// NotLost: a write acknowledged by W replicas remains until a causally later write supersedes
	// it.
	NotLost = "acknowledged writes are not lost"
	// NoResurrection: superseded and deleted values do not reappear.
	NoResurrection = "superseded values do not reappear"
	// Strict: with R + W > N and sloppy=false, a read sees all writes acknowledged before it began.
	Strict = "strict reads see strict writes"
	// Fresh: like Strict, but for all requests while a quorum of primaries is reachable.
	Fresh = "reads see acknowledged writes while a quorum of primaries can be reached"
	// Accepted: the context of a read or write is valid for the next write, through any node.
	Accepted = "contexts are accepted until they expire"
	// Collected: a healthy cluster removes tombstones and other garbage soon after settle_after.
	Collected = "garbage is collected"
	// Expires: a value is shown until its deadline and dropped after it, and no other value is
	// affected.
	Expires = "values expire at their deadlines"
	// Adapts: a member that answers every request counts as reachable within seconds, however far away it is.
	Adapts = "members that answer late count as reachable"
	// Quota: beyond max_bytes a keyspace refuses new values, and nothing else.
	Quota = "a keyspace beyond max_bytes refuses only new values"
	// DropsAll: a dropped keyspace leaves no data behind.
	DropsAll = "dropped keyspaces leave no data"
)

// Promise returns the guarantee that a finding of Judge violates.
func Promise(finding string) string {
	switch {
	case strings.HasPrefix(finding, "acknowledged"):
		return NotLost
	case strings.Contains(finding, "came back"):
		return NoResurrection
	}
	return "reads return only written values"
}
