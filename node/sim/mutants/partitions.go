package mutants

import "dynamo/node/sim/oracle"

// partitions returns a mutant for each rule by which keys stay writable in a network partition, and
// heal afterwards.
func partitions() []Mutant {
	const (
		batch    = "node/internal/replay/batch.go"
		deferred = "node/internal/replay/deferred.go"
		show     = "node/coordinator/show.go"

		once, available = oracle.ExactlyOnce, oracle.Available
	)
	return []Mutant{
		guarded("no-replay", "sides are merged only if their ancestor can be built", available,
			before("node/internal/replay/replay.go", "known, size := len(r.known), uint64(1)", "return causal.Value{}, errTooCostly")),
		guarded("replay-keeps-copies", "a replay applies a write whose retry is on the other side", once,
			unless("node/internal/replay/replay.go", "isCopy && w.kind() != causal.KindNoContext")),
		guarded("step-claims-all", "the checkpoint of a paused replay covers the writes that it has not reached", once,
			before("node/internal/replay/replay.go", "return causal.Value{}, &unfinished{p.state}", "p.state.Seen = p.state.Seen.Union(seen)")),
		guarded("no-rebuilt-base", "a base that is not stored cannot be a merged value", available,
			before("node/internal/replay/base.go", "value, err := r.valueOf(before)", "return rebuiltBase{err: errNoBase}")),
		guarded("reads-do-not-defer", "a sibling whose history is unreachable fails reads", available,
			before(show, "return !p.strict() &&", "return false")),
		guarded("strict-read-defers", "a read with sloppy=false leaves out siblings", once,
			or(show, "!p.strict()")),
		guarded("context-covers-deferred", "the context of a read covers the siblings that it has left out", once,
			before(show, "switch o = o.Without(a.Deferred); {", "a.Deferred = nil")),
		guarded("resolution-unmarked", "a write that replaces siblings without history passes for exact", once,
			before(batch, "return InexactResolved", `return ""`)),
		guarded("siblings-expire-apart", "exactly merged siblings keep their own deadlines", once,
			or("node/causal/expiry.go", "!o.ExpiresApart()")),
		guarded("erased-before-renewal", "a replica erases an expired value although it may have missed a renewal", once,
			before("node/repair.go", "return lag()(id)", "return 0")),
		guarded("isolated-operation-stored", "a node without a quorum stores the operation that it refuses", available,
			unless("node/coordinator/operation.go", "len(b.c.reachable(b.p.list)) < b.p.w")),
		guarded("no-deferred-writes", "a busy key refuses writes from the other side of a partition", available,
			or(deferred, "!b.opts.DeferWrites")),
		guarded("no-bundles", "deferred writes fill the key", available,
			or(deferred, "!b.opts.Checkpoints")),
		guarded("bundle-value-used", "a bundle is merged like any other sibling", once,
			unless("node/internal/replay/merge.go", "slices.ContainsFunc(heads, version.IsBundle)")),
		guarded("operation-on-awaited-write", "an operation runs on a deferred write before its history has arrived", once,
			unless(batch, "r.log.Incomplete() && b.opts.Merge")),
	}
}
