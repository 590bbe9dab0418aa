// Package budget divides the memory and file descriptors of a process among the database, client
// requests and resolvers. Start reading at [Memory]. In all functions, an amount of 0 means that it is unknown.
package budget

import (
	"log/slog"

	"dynamo/node/config"
)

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

// OpenTables returns how many table files the database may keep open.
func OpenTables(files int) int {
	tables, _ := shareFiles(files, 0)
	return tables
}

// FitFiles returns l with max_connections lowered to fit the file descriptor limit.
func FitFiles(l config.Limits, files int, log *slog.Logger) config.Limits {
	_, clients := shareFiles(files, l.MaxConnections)
	if clients == l.MaxConnections {
		return l
	}
	level := log.Warn
	if l.MaxConnections == config.DefaultLimits().MaxConnections {
		level = log.Info
	}
	level("max_connections lowered: this process may not open more files; raise its limit (ulimit -n, LimitNOFILE)",
		"max_connections", l.MaxConnections, "lowered_to", clients, "files", files)
	l.MaxConnections = clients
	return l
}
