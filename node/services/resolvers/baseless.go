package resolvers

import (
	"context"
	"fmt"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
)

// countTimeout limits how long an upload counts the keys that it leaves unmerged.
const countTimeout = 3 * time.Second

// requiresBase reports whether the active resolver of a keyspace leaves siblings without a base unmerged.
func (r *Resolvers) requiresBase(v *cluster.View, keyspace string) bool {
	ks, _ := v.Keyspace(keyspace)
	return r.settings.Merger.RequiresBase(replica.PolicyOf(v, ks))
}

// reportBaseless adds to up the number of keys whose siblings the new resolver cannot merge for lack of a base.
func (r *Resolvers) reportBaseless(ctx context.Context, keyspace string, up *schema.ResolverUpload) {
	if r.settings.CountHistoryMissing == nil || !r.requiresBase(r.settings.Catalog.View(), keyspace) {
		return
	}
	timeout := countTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	counts := r.settings.CountHistoryMissing(ctx, keyspace)
	up.UnmergedKeys = counts.Keys
	if counts.Keys > 0 {
		up.Warnings = append(up.Warnings, fmt.Sprintf(`the earlier siblings of %s stay unmerged, because their base is unknown: `+
			`readers get status 300 with history_missing until a client writes with its context; "dynamo resolver conflicts %s" lists them`,
			counts.Describe(counts.Keys), keyspace))
	}
}
