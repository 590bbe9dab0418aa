package history

import "strings"

// The guarantees that several checkers share, as they are named in violations.
const (
	// NotLost: a write acknowledged by W replicas remains until a causally later write supersedes
	// it.
	NotLost = "acknowledged writes are not lost"
	// StaysAway: superseded and deleted values do not reappear.
	StaysAway = "what a context covered does not come back"
	// Strict: with R + W > N and primaries alone, a read sees what was acknowledged before it began.
	Strict = "strict reads see strict writes"
	// Fresh: the same for all reads and writes while a quorum of primaries can be reached.
	Fresh = "reads see acknowledged writes while a quorum of primaries can be reached"
	// Accepted: the context of a read or write is good for the next write, through any node.
	Accepted = "contexts are accepted until they expire"
	// Collected: a healthy cluster removes tombstones and other garbage soon after settle_after.
	Collected = "what may be forgotten is forgotten"
	// Expires: a value is shown until its deadline and dropped after it, and no other value is affected.
	Expires = "values expire at their deadlines"
	// DropsAll: a dropped keyspace leaves no data behind.
	DropsAll = "what is dropped is gone"
)

// Promise returns the guarantee that a finding of Judge violates.
func Promise(finding string) string {
	switch {
	case strings.HasPrefix(finding, "acknowledged"):
		return NotLost
	case strings.Contains(finding, "came back"):
		return StaysAway
	}
	return "reads show what was written"
}
