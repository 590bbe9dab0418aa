package mutants

import (
	"fmt"
	"strings"

	"dynamo/node/sim/oracle"
)

// exactMerges returns a mutant for each rule of exact merges and operations.
func exactMerges() []Mutant {
	const (
		batch   = "node/internal/replay/batch.go"
		history = "node/internal/replay/history.go"
		merge   = "node/internal/replay/merge.go"
		combine = "node/internal/replay/combine.go"
		change  = "node/coordinator/change.go"
		fetch   = "node/coordinator/history.go"
		queue   = "node/coordinator/queuebatch.go"

		once, available = oracle.ExactlyOnce, oracle.Available
		cheap           = "a change costs about one merge"
	)
	return []Mutant{
		guarded("no-nonce", "equal reads get equal contexts, so equal changes count once", once,
			before("node/coordinator/token.go", "t.Activated = c.settings.Format.Active()", "clear(t.Nonce[:])")),
		guarded("no-write-ids", "a retry gets a new write id", once,
			before(change, "return ch, c.settings.Format.Activate(ctx)", "ch.id = t.WriteID(fmt.Sprint(c.settings.RandN(1<<62)), req.Value)")),
		guarded("retry-not-replicated", "a retry is acknowledged before W replicas have a copy", lost,
			or(queue, "!hasWrites")),
		guarded("no-stored-base", "a write that is based on a merged value has no base", available,
			before("node/internal/replay/token.go", "return r.mergedValueOf(t, seen)", "return causal.Value{}, errNoBase")),
		guarded("no-version-log", "versions that have left the object are not found", available,
			before(fetch, "dots = l.fetchFrom(l.c.settings.Self,", "return")),
		guarded("own-log-only", "missing versions are not fetched from other nodes", available,
			before(fetch, "for _, node := range l.sources(dots)", "return")),
		guarded("no-shared-ids", "a write that reached both sides of a fork is not added to their ancestor", once,
			before(combine, "ancestor, err := r.applyFew(", "copies = nil")),
		guarded("dependent-retry", "a retried operation is applied to an ancestor on which it has another effect", once,
			unless(merge, "!r.sameChange(s.Value, value, w)")),
		guarded("gaps-ignored", "a missing version is assumed not to be a copy of the write", once,
			unless(history, "page.Exceeds(uint64(len(found)))")),
		guarded("ancestor-guessed", "an older version replaces a missing ancestor", lost,
			before(combine, "threeWay := func(", "return r.mergeThreeWay(r.largestWithin(a.Seen.Intersect(b.seen)).Value, a, b)"),
			before("node/internal/replay/base.go", "b, ok := r.rebuilt[w.Dot()]", "return r.largestWithin(before).Value, nil")),
		guarded("two-way-fallback", "siblings whose history is missing are merged without an ancestor", once,
			or(merge, "!heads[0].HasChange()")),
		guarded("no-refusal", "a write that cannot be merged becomes a sibling despite stale_writes: refuse", available,
			or(batch, "b.opts.KeepStale")),
		guarded("no-queue", "contended writes are stored as siblings", cheap,
			before("node/internal/replay/contention.go", "t := w.Token", "return w.Token.Kind == causal.TokenDetached")),
		guarded("queue-at-any-primary", "every primary runs its own queue", cheap,
			or("node/coordinator/queue.go", "node == c.settings.Self")),
		guarded("endless-checkpoints", "every read stores a checkpoint", oracle.CheckpointsStop,
			unless("node/coordinator/show.go", "!o.NeedsMerge()"),
			unless("node/coordinator/checkpoint.go", "!replay.NeedsLog(o)"),
			before(batch, "b.siblings, b.seen = slices.Clone(", "_, err := b.Current(); b.needsCheckpoint = err == nil")),
		guarded("wide-put-context", "the context of a PUT stands for the merged value, which its client has not seen", once,
			before("node/internal/replay/token.go", "t.Written = dot", "return NewToken(causal.TokenVersion, stored)")),
		guarded("blind-write-adds", "a write without a context is a change from nothing", once,
			before(batch, "return causal.Change{ID: w.ID, Kind: causal.KindNoContext}, nil",
				"return causal.ChangeFrom(w.ID, causal.Value{Deleted: true}, w.Value), nil")),
		guarded("value-beats-delete", "a concurrent change undoes a delete", once,
			before(merge, "value, tombstone := a.Value, b.Value", "r.resolver.MergesDeletes = false")),
		guarded("ancestors-stay-off", "the first resolver does not switch ancestors on", once,
			unless("node/cluster/change.go", "ancestors && k.AutoAncestors")),
		guarded("operation-keys-dropped", "a PUT does not inherit the idempotency keys of operations", once,
			before("node/causal/batch.go", "v.Operations = operations.trimmed()", "if len(b.Seen) > 0 { continue }")),
		guarded("operation-runs-again", "the idempotency key of an operation is not recorded", once,
			unless(batch, "op.Idempotent")),
		guarded("operation-context-serves-put", "the answer to an operation has the context of a read", once,
			before("node/internal/replay/token.go", "return NewToken(causal.TokenOperation, stored)",
				"return NewToken(causal.TokenVersion, stored)")),
	}
}

// enabled is a placeholder in edits. guarded replaces it with the mutant's condition.
const enabled = "$enabled"

func guarded(name, rule, promise string, edits ...Edit) Mutant {
	for i := range edits {
		edits[i].New = strings.ReplaceAll(edits[i].New, enabled, fmt.Sprintf("mutant.On(%q)", name))
	}
	return Mutant{name, rule, promise, edits}
}

// before returns an edit that runs code ahead of a statement while the mutant is active.
func before(file, statement, code string) Edit {
	return Edit{file, statement, "if " + enabled + " { " + code + " }; " + statement}
}

// or returns an edit that makes a condition true while the mutant is active.
func or(file, condition string) Edit {
	return Edit{file, condition, "(" + condition + " || " + enabled + ")"}
}

// unless returns an edit that makes a condition false while the mutant is active.
func unless(file, condition string) Edit {
	return Edit{file, condition, "(" + condition + " && !" + enabled + ")"}
}
