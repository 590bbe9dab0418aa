package accept

import (
	"cmp"
	"context"
	"fmt"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/tokens"
	"dynamo/node/schema"
)

// Accept validates a client's write, plans it, and sets its timestamp, expiry deadline and class.
func (a *Gate) Accept(ctx context.Context, generation uint64, req kv.Write) (learn.State, error) {
	p, err := a.Planner.PlanRequest(ctx, generation, req.Keyspace, req.Key, req.Options)
	if err != nil {
		return learn.State{}, err
	}
	chooseQueue(&p, &req)
	if err := cmp.Or(checkSize(p, req), p.CheckLocalWrite()); err != nil {
		return learn.State{}, err
	}

	w := learn.State{Ctx: ctx, Plan: p, Change: classify.Change{Write: req}}
	w.IfUnchanged = classify.IsContextCondition(&w.Write, &w.Plan)
	w.RefuseIfExpired = refusesIfExpired(&w.Write, &w.Plan)
	w.AttributesHash = classify.HashAttributes(&w.Write, &w.Plan)
	if err := a.checkShortage(&w); err != nil {
		return learn.State{}, err
	}
	w.LacksModule = a.isModulePending(&w.Plan)
	w.Late = a.isLate(&w)
	w.SeemsFirstAttempt = req.RetryAge == 0
	w.Value.TimeMs = uint64(a.Timestamp().UnixMilli())
	if w.Base != nil {
		w.Base.TimeMs, w.StoredMs = min(w.Base.TimeMs, w.Value.TimeMs), min(w.StoredMs, w.Value.TimeMs)
	}
	w.FirstAttemptMs = a.earliestAttemptMs(&w)
	a.setDeadline(&w)
	traits, err := a.identify(&w)
	if err != nil {
		return learn.State{}, err
	}
	if err := a.checkValue(&w); err != nil {
		return learn.State{}, err
	}
	if w.Keep != (kv.Keep{}) {
		if err := a.keepAttributes(&w); err != nil {
			return learn.State{}, err
		}
		// The flags, and the need for a receipt, depend on the attributes.
		if w.Class, err = classify.Classify(&w.Write, &w.ClientContext, &w.Plan, traits); err != nil {
			return learn.State{}, err
		}
	}
	return w, nil
}

// identify decodes the request's context, classifies the write, and gives it its id. It returns the traits on which
// the class is based.
func (a *Gate) identify(w *learn.State) (traits classify.ResolverTraits, err error) {
	t, err := a.Tokens.Decode(w.Plan, w.Token)
	if err != nil {
		return traits, err
	}
	w.ClientContext = t
	traits = a.resolverTraits(w)
	if w.Class, err = classify.Classify(&w.Write, &t, &w.Plan, traits); err != nil {
		return traits, err
	}

	if w.Operation {
		w.ID = w.OperationKey(w.IdempotencyKey).WriteID()
		return traits, a.checkOperation(w)
	}
	if w.Exact || w.Keyed || w.Conditional() {
		w.ID = w.WriteID(t)
	}
	if w.DeletesAll && !w.Late { // a late retry hopes for a log that reaches beyond the horizon
		w.ForgottenMs = w.Value.TimeMs - min(w.Value.TimeMs, uint64(a.SettleAfter.Milliseconds()))
	}
	if !w.Exact && t.Kind == causal.TokenDetached {
		// The keyspace's ancestors option was turned off after the token was issued. The client has
		// seen only its own write, so it may supersede only that.
		w.ClientContext = tokens.Plain(causal.Basis{Dots: causal.DotsOf(t.Written)})
	}
	return traits, nil
}

// resolverTraits asks the merger what Classify must know.
func (a *Gate) resolverTraits(w *learn.State) classify.ResolverTraits {
	merger := a.Merger
	traits := classify.ResolverTraits{MergesExactly: merger.Exact(w.Plan.Policy)}
	if traits.MergesExactly && classify.PutsBlindly(&w.Write, &w.ClientContext) && merger.StaysExact(w.Plan.Policy) {
		needsContext, isKnown := a.NeedsContext(&w.Plan)
		traits.MayNeedContext = needsContext || !isKnown
	}
	return traits
}

func checkSize(p plan.Request, req kv.Write) error {
	n := len(req.Value.Bytes)
	if req.Base != nil {
		n = max(n, len(req.Base.Bytes))
	}
	switch {
	case req.HoldsValue() && n > p.Keyspace.MaxValueBytes:
		return &problem.Error{Code: problem.TooLarge, Detail: fmt.Sprintf("the value has %d bytes; max_value_bytes of keyspace %s is %d", n, p.Keyspace.Name, p.Keyspace.MaxValueBytes)}
	case !req.HoldsValue() && n > kv.OperationLimit(p.Keyspace.MaxValueBytes):
		return &problem.Error{Code: problem.TooLarge, Detail: fmt.Sprintf("the operation has %d bytes, the limit is %d", n, kv.OperationLimit(p.Keyspace.MaxValueBytes))}
	}
	return nil
}

// AcceptForwarded is like Accept, but for a write that another node has validated.
func (a *Gate) AcceptForwarded(ctx context.Context, generation uint64, m *wire.Change) (learn.State, error) {
	p, err := a.Planner.PlanForwarded(generation, m.Target(), m.Options)
	if err != nil {
		return learn.State{}, err
	}
	if err := a.checkModule(&p); err != nil {
		return learn.State{}, err
	}
	if !m.Plain && !p.Keyspace.Remembers {
		return learn.State{}, &problem.Error{Code: problem.NotReady, Detail: "the nodes disagree about the keyspace's ancestors", Retryable: true}
	}
	p.LocalR, p.LocalW, p.Zone = m.LocalR, m.LocalW, m.Zone
	p.QueuesInZone = queuesInZone(&p, &m.Write)
	w := learn.State{Ctx: ctx, Plan: p, Change: classify.Change{Write: m.Write}}
	w.ReturnValue = !m.Brief // if the write is forwarded again, the sender may need the values
	if _, err := a.identify(&w); err != nil {
		return learn.State{}, plan.StaleMetadata(err)
	}
	w.Flags = m.Flags // see flagsOf
	return w, nil
}

// refusesIfExpired reports whether an exact put is refused if the value of its context has expired. A retry is not, because
// its client would learn nothing about the earlier attempts. A condition on the state of the key decides for itself.
func refusesIfExpired(r *kv.Write, p *plan.Request) bool {
	isChange := r.Token != "" && !r.Operation && !r.Value.Deleted && !r.Replace && !r.HasStateCondition()
	mayBeRetry := r.StatesAge || r.RetryAge > 0 || r.Repeated || r.MarkIfGone
	return isChange && !mayBeRetry && !p.Keyspace.KeepStaleWrites && p.View.Allows(schema.Format9)
}
