package backup

import (
	"cmp"
	"context"
	"fmt"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/node/model/causal"
	"dynamo/node/schema"
)

// checkFormat fails if a selected object needs a storage format that is not available in the cluster.
//
// A node refuses such an object too, but only after the restore has closed the keyspaces and loaded other objects. A
// manifest does not name the formats of its objects, so checkFormat reads them, unless the latest format is available.
func (r *restoreRun) checkFormat(ctx context.Context, keyspaces []*source) error {
	var info schema.ClusterInfo
	if err := r.Client.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("cluster")}, nil, &info); err != nil {
		return err
	}
	available := info.Format.Available
	if available >= schema.LatestFormat {
		return nil
	}
	remedy := cmp.Or(info.Format.Reason, "upgrade all nodes, and run them without --max-format")
	check := func(entries []archive.Entry) error {
		for _, e := range entries {
			// An invalid object is reported where it is stored.
			if o, err := causal.DecodeObject(e.Object); err == nil && o.Format() > available {
				return fmt.Errorf("key %.100q needs storage format %d, so nothing was restored: %s", e.Key, o.Format(), remedy)
			}
		}
		return nil
	}
	for _, k := range keyspaces {
		first, end := r.partitionRange(k)
		if err := forEachPartition(ctx, first, end, func(ctx context.Context, p int) error {
			_, err := k.snapshot.Objects(ctx, archive.TreeID{Keyspace: k.Name, Partition: p}, r.filter(), check)
			return err
		}); err != nil {
			return fmt.Errorf("keyspace %s: %w", k.Name, err)
		}
	}
	return nil
}
