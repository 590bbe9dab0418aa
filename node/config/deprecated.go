package config

// BirthKeyspaces is the former name of BootstrapKeyspaces.
//
// Deprecated: Use [Cluster.BootstrapKeyspaces].
func (c *Cluster) BirthKeyspaces() []Keyspace { return c.BootstrapKeyspaces() }
