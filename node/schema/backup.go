package schema

import (
	"encoding/json"
	"time"
)

// BackupProtocol is the version of the backup routes. They exchange the JSON documents of this
// file, and objects as messages of package wire.
const BackupProtocol = 1

// BackupCatalog describes a cluster at the start of a backup or restore.
type BackupCatalog struct {
	Protocol   int    `json:"protocol"`
	Cluster    string `json:"cluster"`
	Partitions int    `json:"partitions"`
	// Time is the median of the members' clocks.
	Time      time.Time        `json:"time"`
	Keyspaces []BackupKeyspace `json:"keyspaces"`
	// Hints counts the hints on reachable members.
	Hints int64 `json:"hints"`
	// HintHolders are the members that have these hints.
	HintHolders []string `json:"hint_holders,omitempty"`
	// Unreachable are the members that have not said whether they have hints.
	Unreachable []string `json:"unreachable,omitempty"`
	// WriteCopies has, for each keyspace, the fewest nodes that acknowledge a write with its default W.
	WriteCopies map[string]int `json:"write_copies,omitempty"`
	// RestoreSteps has a number for each keyspace that a restore has written. It changes with each restore by writes.
	RestoreSteps map[string]uint64 `json:"restore_steps,omitempty"`
	// ReceiptSeconds is the longest time for which the nodes keep a receipt.
	ReceiptSeconds int64 `json:"receipt_seconds,omitempty"`
	// Restoring names the keyspaces with an unfinished restore. They are not in Keyspaces.
	Restoring []string `json:"restoring"`

	// ClusterID is ClusterInfo.ID.
	ClusterID string `json:"cluster_id,omitempty"`
	// Disks has the IDs of all disks that the cluster has admitted. Unless the cluster file has chosen the
	// ClusterID, it is one of them, and can change to another while the initial members are meeting each other.
	Disks []string `json:"disks,omitempty"`
	// Restored maps each keyspace that an exact restore has filled to the RestoreRequest.ID.
	Restored map[string]string `json:"restored,omitempty"`
	// HasEras is always true. The command refuses an endpoint without it, which is of a release before 0.16.
	HasEras bool `json:"has_eras,omitempty"`
}

// BackupKeyspace is the definition of a keyspace. It is also stored in manifests, so its fields and
// those of BackupResolver must keep their meaning.
type BackupKeyspace struct {
	Name string `json:"name"`
	ID   uint64 `json:"id,string"`
	// Options is a KeyspaceInfo. It stays encoded, so that a backup also keeps options that
	// the command does not know.
	Options       json.RawMessage `json:"options"`
	AutoAncestors bool            `json:"auto_ancestors,omitempty"`
	RequiresBase  bool            `json:"requires_base,omitempty"` // siblings whose base is unknown stay unmerged
	Resolver      *BackupResolver `json:"resolver,omitempty"`
	// History has the resolver's versions other than the active one, oldest first.
	History []BackupResolverVersion `json:"history,omitempty"`
	// Keys includes tombstones. In a BackupCatalog it is an estimate.
	Keys uint64 `json:"keys"`
	Era  Era    `json:"era,omitzero"`
}

// Era is the life of a keyspace between two restores.
type Era struct {
	ID string `json:"id"`
	// BeganMs is the end of its restore, or 0.
	BeganMs int64 `json:"began_ms,omitempty"`
	// Origins has the backup from which the era was restored, then that from which the backup's era was, and so on.
	Origins []EraOrigin `json:"origins,omitempty"`
}

// EraOrigin is a backup that has been restored.
type EraOrigin struct {
	// Era is the ID of the era that it has copied. It is empty for a backup from before release 0.16.
	Era     string    `json:"era,omitempty"`
	Started time.Time `json:"started"`
	// BeganMs is that of the era.
	BeganMs int64 `json:"began_ms,omitempty"`
	// IsRollback means that it was restored into its own cluster, so that the later writes were given up on purpose.
	IsRollback bool `json:"rollback,omitempty"`
}

// BackupNote tells an offline device which of its acknowledged changes a restore can lose, or has lost.
type BackupNote struct {
	Era
	// Now is the cluster's time, and LastBackup the start of the last complete backup.
	Now, LastBackup time.Time
	// RestorePoint is the time of the latest write that a restore may have brought.
	RestorePoint time.Time
	// Format is the active storage format.
	Format int
}

// BackupResolver is the active resolver of a keyspace, with the limits under which it runs.
type BackupResolver struct {
	SHA256      string `json:"sha256"`
	Builtin     string `json:"builtin,omitempty"`
	Lawful      bool   `json:"lawful"`
	Outcome     string `json:"outcome"`
	Fuel        uint64 `json:"fuel"`
	MemoryBytes uint64 `json:"memory_bytes"`
	CallDepth   int    `json:"call_depth"`
}

// BackupResolverVersion is an inactive entry of a keyspace's resolver history.
type BackupResolverVersion struct {
	SHA256  string    `json:"sha256"`
	Builtin string    `json:"builtin,omitempty"`
	Size    int       `json:"size"`
	ABI     string    `json:"abi"`
	Time    time.Time `json:"time"`
	Lawful  bool      `json:"lawful"`
	Outcome string    `json:"outcome"`
}

// BackupModule is the code and configuration of a resolver.
type BackupModule struct {
	Code   []byte `json:"code"`
	Config []byte `json:"config,omitempty"`
}

// BackupCompletion reports a complete restore point.
type BackupCompletion struct {
	// Time is the BackupCatalog.Time from the start of this backup.
	Time        time.Time `json:"time"`
	KeyspaceIDs []uint64  `json:"keyspace_ids"`
}

// RestoreStep is a step of a restore. All steps are idempotent.
type RestoreStep string

// The steps of an exact restore, and of a restore by ordinary writes.
const (
	// RestoreCheck fails if RestoreBegin would. It changes nothing.
	RestoreCheck RestoreStep = "check"
	// RestoreModule stores RestoreRequest.Module on the members without activating it. It precedes
	// RestoreBegin for each module of the keyspace's history.
	RestoreModule RestoreStep = "module"
	// RestoreBegin creates or claims an empty keyspace and closes it to clients.
	RestoreBegin RestoreStep = "begin"
	// RestoreProgress records RestoreRequest.NextPartition.
	RestoreProgress RestoreStep = "progress"
	// RestoreFinish opens the keyspace to clients.
	RestoreFinish RestoreStep = "finish"

	// RestoreBeginWrites and RestoreFinishWrites record the start and end of a restore by ordinary
	// writes. They have no other effect.
	RestoreBeginWrites  RestoreStep = "begin-writes"
	RestoreFinishWrites RestoreStep = "finish-writes"

	// RestoreHorizon records that the keyspace may get writes up to RestoreRequest.Horizon without their history. It
	// precedes those writes in both kinds of restore.
	RestoreHorizon RestoreStep = "horizon"
)

// RestoreRequest runs a step of a restore.
type RestoreRequest struct {
	Step RestoreStep `json:"step"`
	// ID identifies the restore point and the selection of keys.
	ID string `json:"id"`
	// Keyspace and Module are for RestoreBegin; Module is also for RestoreModule.
	Keyspace      *BackupKeyspace `json:"keyspace,omitempty"`
	Module        *BackupModule   `json:"module,omitempty"`
	NextPartition int             `json:"next_partition,omitempty"`
	Horizon       time.Time       `json:"horizon,omitzero"`
	// Origins, in one of the two steps that finish a restore, become those of the keyspace's era.
	Origins []EraOrigin `json:"origins,omitempty"`
	// OwnModulesOnly is set by the node for a caller who must not get the resolvers of other keyspaces.
	OwnModulesOnly bool `json:"-"`
}

// RestoreStatus is the response to a RestoreRequest.
type RestoreStatus struct {
	KeyspaceID uint64 `json:"keyspace_id,string"`
	// InProgress is true if this restore has begun and not finished.
	InProgress bool `json:"in_progress"`
	// Finished is true if the keyspace is not empty and this restore has filled it.
	Finished bool `json:"finished"`
	// NextPartition is the first partition of the backup that may still be missing.
	NextPartition int `json:"next_partition"`
	// InterruptedRun is the start time of an earlier, unfinished attempt at the same restore by
	// ordinary writes, or zero.
	InterruptedRun time.Time `json:"interrupted_run,omitzero"`
	Warning        string    `json:"warning,omitempty"`
}
