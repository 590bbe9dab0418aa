// Package protocol defines the request to the simulator and its report. The dynamo binary runs the
// simulator as a WebAssembly module. It imports this package instead of storm, so that a build of the
// binary need not compile the simulator's packages too.
package protocol

import (
	"errors"
	"time"

	"dynamo/node/sim/plan"
)

// Request holds the inputs that determine a run.
type Request struct {
	Plan plan.Plan
	// Resolver is an optional user module, which is tested in a separate keyspace.
	Resolver []byte `json:",omitempty"`
	// ResolverConfig is its configuration, such as a script or merge rules.
	ResolverConfig []byte `json:",omitempty"`
	// ResolverIsMerge3 gives its keyspace ancestors, without which the nodes would refuse it.
	ResolverIsMerge3 bool `json:",omitempty"`
}

// ErrRequest means that a Request is invalid.
var ErrRequest = errors.New("storm")

// ExitRequest is the simulator's exit status for ErrRequest.
const ExitRequest = 3

// Violation describes a violated guarantee.
type Violation struct {
	// Promise is the short name of the guarantee.
	Promise string
	// Key is keyspace/key, or empty if the violation does not concern one key.
	Key    string `json:",omitempty"`
	Detail string
	// Story is the key's history, as lines of text.
	Story []string `json:",omitempty"`
}

// Counts holds the statistics of a workload.
type Counts struct {
	// Keys counts the keys used, and Reads the read requests.
	Keys, Reads int
	// Acked, Unknown and Refused count writes.
	Acked, Unknown, Refused int
	// Verified counts the required values that were checked.
	Verified int
}

// Stats holds the statistics of the scans that check invariants during a run.
type Stats struct {
	// Looks counts the scans, and Objects the changed objects that they checked.
	Looks, Objects int
	// The maximum numbers of versions and context entries in one object, and of hints on one node.
	Siblings, Context, Hints int
}

// InvariantStats holds statistics of the invariant checks during a run and the leak checks after it.
type InvariantStats struct {
	Stats
	// Settled is nonzero if the run waited for garbage collection to finish. Goroutines and
	// HeapBytes are the growth from before the run until after the cluster was closed.
	Settled, Goroutines int
	HeapBytes           int64
}

// Report is the result of a run.
type Report struct {
	Plan plan.Plan
	// Simulated is how long the run took on the cluster's clock.
	Simulated time.Duration
	// Counts are the totals over all workloads.
	Counts
	// Workloads are counted by keyspace.
	Workloads map[string]Counts
	// Watched holds the statistics of the invariant and leak checks.
	Watched InvariantStats
	// Faults counts the injected faults by kind.
	Faults map[plan.Kind]int
	// Coverage counts the writes to keys with one writer, by kind of fault and then by kind of write.
	Coverage map[string]map[string]int
	// EarlierValues counts the values that were checked through the history API.
	EarlierValues int
	// SetAside counts databases that were unusable after damage.
	SetAside   int
	Violations []Violation
	// Digest hashes all client and nemesis events with their times. Identical runs have equal
	// digests.
	Digest string
}

// CoverageSeeds is the size from which a campaign must have tried each kind of write under each of its
// kinds of fault.
const CoverageSeeds = 100
