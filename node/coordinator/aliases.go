package coordinator

import (
	"dynamo/node/config"
	"dynamo/node/internal/requests/keyspaces"
)

// Programs that embed a node cannot import package keyspaces, and use these names.
type (
	// Keyspaces administers keyspaces.
	Keyspaces = keyspaces.Keyspaces
	// Catalog is the cluster's shared metadata.
	Catalog = keyspaces.Catalog
	// TrashCatalog is the part of the cluster metadata that drops and undeletes keyspaces.
	TrashCatalog = keyspaces.TrashCatalog
	// Formats tells whether the members can store the data that a keyspace option needs.
	Formats = keyspaces.Formats
)

// NewKeyspaces returns a Keyspaces that takes its defaults and limits from the cluster file.
func NewKeyspaces(c Catalog, file *config.Cluster, formats Formats) *Keyspaces {
	return keyspaces.New(c, file, formats)
}
