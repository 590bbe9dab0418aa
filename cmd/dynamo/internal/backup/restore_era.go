package backup

import (
	"context"
	"slices"

	"dynamo/node/schema"
)

// originsOf returns what offline devices must learn about the restore of a keyspace, or nil if it is only a repair of
// some values. See node/cluster/era.go.
func (r *restoreRun) originsOf(k *source, catalog schema.BackupCatalog) []schema.EraOrigin {
	isByWrites := r.opts.Missing || r.opts.Replace
	if (isByWrites && r.filter() != nil) || r.writesIntoOrigin(k, catalog) {
		return nil
	}
	origin := schema.EraOrigin{Era: k.Era.ID, BeganMs: k.Era.BeganMs, Started: k.point.Manifest.Time, IsRollback: k.point.IsOf(catalog)}
	return append([]schema.EraOrigin{origin}, k.Era.Origins...)
}

// finish runs the last step of either kind of restore.
func (r *restoreRun) finish(ctx context.Context, k *source, step schema.RestoreStep) error {
	_, err := r.step(ctx, k, schema.RestoreRequest{Step: step, Origins: k.origins})
	return err
}

// reportDevices tells the operator what offline devices do after the restore. They need a resolver.
func (r *restoreRun) reportDevices(keyspaces []*source) {
	has := func(isRollback bool) bool {
		return slices.ContainsFunc(keyspaces, func(k *source) bool {
			return k.Resolver != nil && r.target(k) == k.Name && len(k.origins) > 0 && k.origins[0].IsRollback == isRollback
		})
	}
	if has(false) {
		r.Meter.Printf("offline devices will send their edits since the backup again, so do not enter those by hand")
	}
	if has(true) {
		r.Meter.Printf("the backup is of this cluster, so offline devices will not send their later edits again")
	}
}
