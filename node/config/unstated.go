package config

import "slices"

// replicationKey is n, r or w of a keyspace, or of the section replication if keyspace is empty.
type replicationKey struct{ keyspace, option string }

// noteUnstated records which of n, r and w a mapping neither has nor inherits from the section replication. f is nil
// if the file has no such mapping.
func (c *Cluster) noteUnstated(keyspace string, f *fields) {
	for _, option := range []string{"n", "r", "w"} {
		isInherited := keyspace != "" && !c.IsUnstated("", option)
		if !isInherited && (f == nil || f.value[option] == nil) {
			c.unstated = append(c.unstated, replicationKey{keyspace, option})
		}
	}
}

// IsUnstated reports whether an option is n, r or w, and the file gives it neither for the keyspace nor under
// replication. Its value then only reflects the number of nodes in the file. It is false for a Cluster that was not
// parsed from a file.
func (c *Cluster) IsUnstated(keyspace, option string) bool {
	return slices.Contains(c.unstated, replicationKey{keyspace, option})
}

// ReplicationFor returns the defaults for new keyspaces in a running cluster with this many members. They are
// c.Replication if the file states n. Otherwise the file may list fewer nodes than have joined since, and all
// members must still give a keyspace the same N.
func (c *Cluster) ReplicationFor(members int) Replication {
	if !c.IsUnstated("", "n") {
		return c.Replication
	}
	r := Majority(min(DefaultN, members))
	if !c.IsUnstated("", "r") {
		r.R = c.Replication.R
	}
	if !c.IsUnstated("", "w") {
		r.W = c.Replication.W
	}
	return r
}
