package conflict

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"dynamo/node/model/causal"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// CheckValue returns a *Failure if the resolver cannot read a value.
// Failures do not count toward a quarantine, because any client can send such a value.
//
// It accepts all values if there is no resolver, or while the resolver is quarantined: a broken resolver
// must not stop writes.
func (s *Merger) CheckValue(ctx context.Context, p Policy, key []byte, v causal.Value) error {
	m, failure := s.callable(ctx, p)
	if failure != nil {
		if failure.Code == CodeNoResolver || failure.Code == CodeQuarantined {
			return nil
		}
		return &Failure{CodePending, failure.Detail} // the module is not loaded, which says nothing about the value
	}
	if !m.Validates() {
		return checkByMerging(ctx, p, m, key, v)
	}
	resp, _, err := m.Validate(resolver.WithPurpose(ctx, resolver.PurposeValidate), p.Keyspace, key, SiblingOf(v))
	return valueFailure(m, v, resp, err)
}

// checkByMerging is CheckValue for a module without a validate function. It merges the value with itself.
// Both copies have the time 0, by which merge rules know that they must test every field. A merge3 resolver
// must also keep the data of the value, and pass [laws.Refusal], because it may return early for equal values.
func checkByMerging(ctx context.Context, p Policy, m *resolver.Module, key []byte, v causal.Value) error {
	v.TimeMs = 0
	twice := siblings{versions: []causal.Version{{Value: v}, {Value: v}}}
	if m.IsMerge3() {
		twice.ancestor = causal.Ancestor{Known: true, Value: &v} // makes the adapter return the function's result
	}
	resp, _, err := m.Merge(resolver.WithPurpose(ctx, resolver.PurposeValidate), request(p.Keyspace, key, twice), p.MaxValueBytes)
	if err != nil || resp.Status != resolver.StatusValue {
		return valueFailure(m, v, resp, err)
	}
	if !checksLoss(p, m, v) {
		return nil
	}
	if loss := laws.LossOfPut(ctx, m, p.Keyspace, key, p.MaxValueBytes, SiblingOf(v), resolver.Sibling{Value: resp.Payload}); loss != "" {
		return lossFailure(loss)
	}
	if err := interruption(ctx); err != nil {
		return err
	}
	return probeValue(ctx, p, m, key, v)
}

// valueFailure returns the *Failure for a call that has tested v, or nil if the call has succeeded.
func valueFailure(m *resolver.Module, v causal.Value, resp resolver.Response, err error) error {
	switch {
	case err == nil:
		return nil
	case isRefusal(err):
		return &Failure{codeOf(err), refusalOf(m, v, string(resp.Payload))}
	}
	return failureOf(err)
}

// checksLoss reports whether a write must show that the resolver keeps the data of v.
func checksLoss(p Policy, m *resolver.Module, v causal.Value) bool {
	return m.IsMerge3() && !p.Waived && !v.Deleted
}

// deliberateLossAdvice ends a message about lost data, because the check cannot recognize every intention.
const deliberateLossAdvice = `; if it removes the data on purpose, upload it with "--check off" (in the API, check=off)`

func lossFailure(loss string) error {
	return &Failure{CodeUnlawful, "the resolver would lose data (" + loss + "); correct the value or the resolver" + deliberateLossAdvice}
}

// probeValue returns a *Failure if a merge3 resolver would refuse v in a conflict.
func probeValue(ctx context.Context, p Policy, m *resolver.Module, key []byte, v causal.Value) error {
	err := laws.Refusal(ctx, m, p.Keyspace, key, p.MaxValueBytes, SiblingOf(v))
	refusal, isRefused := errors.AsType[*resolver.Error](err)
	switch {
	case !isRefused || ctx.Err() != nil:
		return interruption(ctx)
	case refusal.Code == resolver.CodeGuestError:
		return &Failure{string(refusal.Code), refusalOf(m, v, refusal.Message)}
	}
	return failureOf(refusal)
}

// interruption returns a *Failure if ctx has ended, because a check that has found nothing may then be incomplete.
func interruption(ctx context.Context) error {
	if ctx.Err() != nil {
		return &Failure{CodePending, "the check of the value was interrupted"}
	}
	return nil
}

// refusalOf turns a resolver's message about a value into one for the client that sent the value.
func refusalOf(m *resolver.Module, v causal.Value, message string) string {
	message = strings.TrimPrefix(message, "sibling 0, ")         // built-in resolvers name their input
	message = strings.TrimPrefix(message, "ancestor: ")          // so do scripts
	if rest, ok := strings.CutPrefix(message, "ancestor:"); ok { // a line and a column follow
		message = "value:" + rest
	}
	takesJSON := m.Description().Features&resolver.FeatureFieldByField != 0
	meantAsJSON := takesJSON || bytes.HasPrefix(v.Bytes, []byte("{"))
	if meantAsJSON && !json.Valid(v.Bytes) {
		return "it is not valid JSON (" + message + ")"
	}
	return message
}
