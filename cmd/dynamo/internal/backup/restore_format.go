package backup

import (
	"cmp"
	"context"
	"fmt"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/node/causal"
)

// restoreFormat is the storage format that every restore needs. Nodes check it in the first step.
const restoreFormat = 3

// maxObjectFormat is the highest storage format that an object can need.
const maxObjectFormat = 7

// checkFormat fails if a selected object needs a storage format that is not available in the cluster.
//
// A node rejects such an object too, but only after the restore has closed the keyspaces and loaded
// other objects, and release 0.3 does not recognize it. A manifest does not name the formats of its
// objects, so checkFormat has to read them, unless maxObjectFormat is available.
func (r *restoreRun) checkFormat(ctx context.Context, keyspaces []*source) error {
	info := r.cluster
	available := info.Format.Available
	if available < restoreFormat || available >= maxObjectFormat {
		return nil
	}
	reason := cmp.Or(info.Format.Reason, fmt.Sprintf("node %s runs an older release; upgrade it", info.Node))
	for _, k := range keyspaces {
		check := func(entries []archive.Entry) error {
			for _, e := range entries {
				o, err := causal.DecodeObject(e.Object)
				if err != nil {
					return fmt.Errorf("key %.100q: %w", e.Key, err)
				}
				if o.Format() > available {
					return fmt.Errorf("key %.100q needs storage format %d, so nothing was restored: %s", e.Key, o.Format(), reason)
				}
			}
			return nil
		}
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
