// Package backupapi defines the JSON documents that the backup commands exchange with nodes.
// Objects travel as messages of package wire. Keyspace and Resolver are also stored in manifests,
// so their fields must keep their meaning.
package backupapi

import (
	"encoding/json"
	"time"
)

// Protocol is the version of the backup routes.
const Protocol = 1

// Catalog describes a cluster at the start of a backup or restore.
type Catalog struct {
	Protocol   int    `json:"protocol"`
	Cluster    string `json:"cluster"`
	Partitions int    `json:"partitions"`
	// Time is the median of the members' clocks.
	Time      time.Time  `json:"time"`
	Keyspaces []Keyspace `json:"keyspaces"`
	// Hints counts the hints on reachable members.
	Hints int64 `json:"hints"`
	// Restoring names the keyspaces with an unfinished restore. They are not in Keyspaces.
	Restoring []string `json:"restoring"`
}

// Keyspace is the definition of a keyspace.
type Keyspace struct {
	Name string `json:"name"`
	ID   uint64 `json:"id,string"`
	// Options is a schema.KeyspaceInfo. It stays encoded, so that a backup also keeps options that
	// the command does not know.
	Options       json.RawMessage `json:"options"`
	AutoAncestors bool            `json:"auto_ancestors,omitempty"`
	Resolver      *Resolver       `json:"resolver,omitempty"`
	// Keys includes tombstones. In a Catalog it is an estimate.
	Keys uint64 `json:"keys"`
}

// Resolver is the active resolver of a keyspace, with the limits under which it runs.
type Resolver struct {
	SHA256      string `json:"sha256"`
	Builtin     string `json:"builtin,omitempty"`
	Lawful      bool   `json:"lawful"`
	Outcome     string `json:"outcome"`
	Fuel        uint64 `json:"fuel"`
	MemoryBytes uint64 `json:"memory_bytes"`
	CallDepth   int    `json:"call_depth"`
}

// Module is the code and configuration of a resolver.
type Module struct {
	Code   []byte `json:"code"`
	Config []byte `json:"config,omitempty"`
}

// Completion reports a complete restore point.
type Completion struct {
	// Time is that of the point's Catalog.
	Time        time.Time `json:"time"`
	KeyspaceIDs []uint64  `json:"keyspace_ids"`
}

// Step is a step of a restore. All steps are idempotent.
type Step string

// The steps of an exact restore, and of a restore by ordinary writes.
const (
	// StepCheck fails if StepBegin would. It changes nothing.
	StepCheck Step = "check"
	// StepBegin creates or claims an empty keyspace and closes it to clients.
	StepBegin Step = "begin"
	// StepProgress records RestoreRequest.NextPartition.
	StepProgress Step = "progress"
	// StepFinish opens the keyspace to clients.
	StepFinish Step = "finish"

	// StepBeginWrites and StepFinishWrites only record that a run is in progress.
	StepBeginWrites  Step = "begin-writes"
	StepFinishWrites Step = "finish-writes"
)

// RestoreRequest runs a step of a restore.
type RestoreRequest struct {
	Step Step `json:"step"`
	// ID identifies the restore point and the selection of keys.
	ID string `json:"id"`
	// Keyspace and Module are for StepBegin.
	Keyspace      *Keyspace `json:"keyspace,omitempty"`
	Module        *Module   `json:"module,omitempty"`
	NextPartition int       `json:"next_partition,omitempty"`
}

// RestoreStatus is the response to a RestoreRequest.
type RestoreStatus struct {
	KeyspaceID uint64 `json:"keyspace_id,string"`
	// InProgress reports that this restore has begun and not finished.
	InProgress bool `json:"in_progress"`
	// Finished reports that the keyspace is not empty, and that this restore has filled it.
	Finished bool `json:"finished"`
	// NextPartition is the first partition of the backup that may still be missing.
	NextPartition int `json:"next_partition"`
	// InterruptedRun is the start of an unfinished run of the same restore by writes.
	InterruptedRun time.Time `json:"interrupted_run,omitzero"`
	Warning        string    `json:"warning,omitempty"`
}
