package coordinator

import (
	"dynamo/node/config"
	"dynamo/node/internal/requests/keyspaces"
)

// Programs that embed a node cannot import package keyspaces, and use these names.
type (
	// Keyspaces administers keyspaces.
	Keyspaces struct{ administration }
	// Catalog is the cluster's shared metadata.
	Catalog interface{ keyspaces.Catalog }
	// TrashCatalog is the part of the cluster metadata that drops and undeletes keyspaces.
	TrashCatalog interface{ keyspaces.TrashCatalog }
	// Formats tells whether the members can store the data that a keyspace option needs.
	Formats interface{ keyspaces.Formats }
)

// administration names the embedded field, which would otherwise hide the method Keyspaces.
type administration = keyspaces.Keyspaces

// NewKeyspaces returns a Keyspaces that takes its defaults and limits from the cluster file.
func NewKeyspaces(c Catalog, file *config.Cluster, formats Formats) *Keyspaces {
	return &Keyspaces{*keyspaces.New(c, file, formats)}
}
