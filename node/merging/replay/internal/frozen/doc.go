// Package frozen has the merge rules of releases 0.16 and earlier, behind the function [Merge]. They stay as they are, because
// a stored fork must keep the value that clients have read: their contexts name that value.
//
// Forks of storage format 8 are merged in time order (timeorder.go), and earlier ones largest history first (combine.go).
// Deadlines and metadata have rules of their own here (attributes.go). Package replay also falls back on these rules for a fork
// that it cannot replay, because they need fewer versions.
package frozen

import "dynamo/node/merging/replay/internal/fork"

type (
	version = fork.Version
	// State is a value together with the dots that it covers.
	State = fork.State
)
