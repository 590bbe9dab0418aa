// Package fork has what every merge of a key needs, whatever its rules: the versions of the key and of its log (history.go),
// the base and the attempts of a write (base.go, writeindex.go), the time order (order.go, prefix.go, walk.go), and the calls
// of the resolver (merger.go).
//
// Packages replay and frozen both build on it. So a change here must not alter the result of a stored fork, which
// TestRecordedForksKeepTheirResults checks.
package fork
