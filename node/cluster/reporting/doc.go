// Package reporting collects what the members report about themselves.
//
// [CollectHealth] asks each member for its health. From those reports, [WaitsFor] derives which members
// are synced, and [Shortfall] whether the cluster can do without one.
//
// A [Counter] counts the keys of each keyspace on one node, and [CollectCounts] combines the members'
// counts into cluster totals.
package reporting
