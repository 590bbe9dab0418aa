package schema

import "time"

// Trash is the answer to GET /v1/trash.
type Trash struct {
	// Keyspaces are ordered by the time of the drop, oldest first.
	Keyspaces        []TrashedKeyspace `json:"keyspaces"`
	RetentionSeconds float64           `json:"retention_seconds"` // how long a keyspace stays in the trash
	// Disabled is the reason why drops are final at present. It is empty if they go to the trash.
	Disabled string `json:"disabled,omitempty"`
}

// TrashedKeyspace is a dropped keyspace that can be undeleted.
type TrashedKeyspace struct {
	Name       string    `json:"name"`       // its name
	Generation uint64    `json:"generation"` // selects it among those with this name
	DroppedAt  time.Time `json:"dropped_at"` // when it was deleted
	// Restoring means that an undelete was interrupted and finishes once all members are reachable.
	Restoring bool `json:"restoring,omitempty"`
	// Held means that the keyspace was created concurrently with its drop, and does not expire.
	Held bool `json:"held,omitempty"`
}
