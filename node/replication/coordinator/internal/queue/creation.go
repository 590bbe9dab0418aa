package queue

import (
	"errors"
	"fmt"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/problems"
)

// withCreation returns the input for the planner. A put that has passed checkAbsence on a missing key is a creation.
func (g *commitGroup) withCreation(e *Entry) replay.Write {
	w := e.plannerInput
	if e.Kind != classify.KindCreate || !w.Flags.Has(causal.InTimeOrder) || w.Flags.Has(causal.Reset) || e.replayed || g.isLost || g.planner.HasValue() {
		return w
	}
	if needsContext, isKnown := g.qs.Gate.NeedsContext(&g.p); needsContext || !isKnown {
		w.Flags |= causal.Creates
		w.KnowsAbsence = g.knowsValue()
	}
	return w
}

// checkAbsence refuses a write of KindCreate if the key has a value, unless that is from its own first attempt.
func (g *commitGroup) checkAbsence(e *Entry) error {
	if e.Kind != classify.KindCreate {
		return nil
	}
	if !g.planner.HasValue() {
		if g.isLost {
			return nil // no read can succeed, and writing the key again is the remedy
		}
		return g.checkRead(e.Change)
	}
	if e.replayed || e.plannerInput.IsRetry(g.p.Visible(g.snapshot), g.versionLog()) {
		return nil
	}
	// Without a quorum, the value may be one that has been deleted or has expired.
	if err := g.checkRead(e.Change); err != nil {
		return err
	}
	switch needsContext, isKnown := g.qs.Gate.NeedsContext(&g.p); {
	case !isKnown:
		return problems.ResolverNotReady(errors.New("it decides whether a put needs a context"))
	case !needsContext:
		return nil // the resolver has been loaded since the write was classified
	}
	return &problem.Error{
		Code: problem.ContextRequired,
		Detail: fmt.Sprintf("the key has a value, and keyspace %s needs to know what the put changes: "+
			"read the key and send its X-Dynamo-Context with the write, or use If-Match", g.p.Keyspace.Name),
	}
}
