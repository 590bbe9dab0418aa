package node

import "dynamo/node/config"

const (
	// maxOpenTables limits the open table files of the database.
	maxOpenTables = 1000
	// otherFiles is the reserve for logs, listeners, peer connections and rejected connections.
	otherFiles = 450
)

// shareFiles divides the file descriptor limit between tables and client connections, so that
// clients cannot starve the database. files is 0 if the limit is unknown.
func shareFiles(files, connections int) (tables, clients int) {
	if files <= 0 {
		return maxOpenTables, connections
	}
	tables = min(maxOpenTables, files/4)
	return tables, max(1, min(connections, files-tables-min(otherFiles, files/4)))
}

// fitFiles returns the configured limits, with max_connections lowered to fit the file descriptor
// limit.
func (n *Node) fitFiles() config.Limits {
	l := n.o.Cluster.Limits
	_, clients := shareFiles(n.o.Files, l.MaxConnections)
	if clients == l.MaxConnections {
		return l
	}
	level := n.log.Warn
	if l.MaxConnections == config.DefaultLimits().MaxConnections {
		level = n.log.Info
	}
	level("max_connections lowered: this process may not open more files; raise its limit (ulimit -n, LimitNOFILE)",
		"max_connections", l.MaxConnections, "lowered_to", clients, "files", n.o.Files)
	l.MaxConnections = clients
	return l
}
