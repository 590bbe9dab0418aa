package accept

import (
	"errors"
	"fmt"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
)

// checkValue refuses a value that the resolver cannot read, if the keyspace, the request or the resolver asks for that.
func (a *Gate) checkValue(w *learn.State) error {
	always := w.Plan.Keyspace.Strict || w.CheckValue
	mayBeValidated := !w.Plan.Policy.LacksValidate && w.Correction == nil // the value of a correction stems from accepted writes
	if !w.HoldsValue() || w.Value.Deleted || w.ReplacesSiblings || (!always && !mayBeValidated) {
		return nil
	}
	if isChecked, refusal := a.checkElsewhere(w, always); isChecked {
		return refusal
	}
	err := a.checkValueHere(w, always)
	if err != nil && a.AwaitModule(w, err) {
		return a.checkValueHere(w, always)
	}
	return err
}

// checkValueHere checks the value with this node's module. Unless always is set, only a validate function does that.
func (a *Gate) checkValueHere(w *learn.State, always bool) error {
	p := &w.Plan
	if !always {
		if validates, err := a.Merger.Validates(w.Ctx, p.Policy); err != nil {
			return problems.ResolverNotReady(err)
		} else if !validates {
			return nil
		}
	}
	err := a.Merger.CheckValue(w.Ctx, p.Policy, w.Key, w.Value)
	failure, failed := errors.AsType[*conflict.Failure](err)
	switch {
	case !failed:
		return err
	case failure.Transient():
		return problems.ResolverNotReady(err)
	}
	subject := "the resolver of keyspace " + p.Keyspace.Name
	if p.Keyspace.Strict {
		subject = fmt.Sprintf("keyspace %s is strict, and its resolver", p.Keyspace.Name)
	}
	reason := "cannot read the value"
	if failure.ExceedsLimit() {
		reason = fmt.Sprintf("reached a limit of the cluster when it tried to validate a value of %d bytes, which may be valid", len(w.Value.Bytes))
	}
	return &problem.Error{Code: problem.ValueRefused, Detail: fmt.Sprintf("%s %s: %s", subject, reason, failure.Detail)}
}

// NeedsContext reports whether a keyspace with exact merges refuses a put without a context over a value. That is
// unknown until this node has loaded the resolver.
func (a *Gate) NeedsContext(p *plan.Request) (needsContext, isKnown bool) {
	if p.Keyspace.Strict {
		return true, true
	}
	return a.Merger.NeedsBase(p.Policy)
}

// checkOperation returns an error if the keyspace cannot run an operation.
func (a *Gate) checkOperation(w *learn.State) error {
	p := w.Plan
	switch {
	case p.Policy.Module == [32]byte{}:
		return noOperations(p, "it has no resolver")
	case !p.Policy.Remembers:
		return noOperations(p, "the option ancestors is off")
	case w.ClientContext.Expired && !w.Late: // such a retry does not run, and so needs no context
		return problems.BadContext(causal.ErrTokenExpired)
	}
	if w.Base != nil {
		return nil
	}
	if isChecked, refusal := a.checkElsewhere(w, false); isChecked {
		return refusal
	}
	return a.checkUpdateFunction(w)
}

// checkUpdateFunction waits for the resolver, and returns an error if it has no update function.
func (a *Gate) checkUpdateFunction(w *learn.State) error {
	m, err := a.Merger.Load(w.Ctx, w.Plan.Policy.Module)
	if err != nil {
		return problems.ResolverNotReady(err)
	}
	w.LacksModule = false
	if !m.HasUpdate() {
		return noOperations(w.Plan, "its resolver has no update function")
	}
	return nil
}

func noOperations(p plan.Request, reason string) error {
	return &problem.Error{Code: problem.MethodNotAllowed, Detail: fmt.Sprintf("keyspace %s takes no operations: %s", p.Keyspace.Name, reason)}
}
