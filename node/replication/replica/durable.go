package replica

import (
	"context"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/model/wire"
)

// A write is visible on its coordinator before any disk has it. If a client reads such a version and a
// crash then loses it, the client's context names a version that no node has. With exact merges, its next
// write could be acknowledged and never be merged, because its base is gone. So in a keyspace with
// ancestors, a reader gets only versions that are on at least one disk.

// ReadsAwaitSync reports whether reads of a keyspace wait until their versions are on disk. They do not
// with the durability "buffered", which accepts the loss of recent writes in a crash.
func ReadsAwaitSync(ks cluster.Keyspace) bool {
	return ks.Remembers && ks.Conflict != config.PolicyLWW && ks.Durability != config.DurabilityBuffered
}

// AwaitDurable waits until the result of a preceding [Replica.Read] is on disk, if the keyspace
// requires that.
func (r *Replica) AwaitDurable(ctx context.Context, t wire.Target, hints bool) error {
	v := r.opts.View()
	if !ReadsAwaitSync(keyspaceOf(v, t)) {
		return nil
	}
	var err error
	if hints {
		err = r.opts.Store.Flush(ctx)
	} else {
		err = r.opts.Store.AwaitDurable(ctx, Ref(v, t, ""))
	}
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	return nil
}
