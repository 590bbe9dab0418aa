package conflict

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"dynamo/node/causal"
	"dynamo/resolver"
)

// CheckValue returns a *Failure if the resolver cannot read a value, which it tests by merging the value
// with itself. Both copies have the time 0, by which merge rules know that they must test every field.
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
	v.TimeMs = 0
	twice := siblings{versions: []causal.Version{{Value: v}, {Value: v}}}
	resp, _, err := m.Merge(ctx, request(p.Keyspace, key, twice), p.MaxValueBytes)
	switch code := resolver.CodeOf(err); {
	case err == nil:
		return nil
	case code == resolver.CodeGuestError:
		return &Failure{string(code), refusalOf(m, v, string(resp.Payload))}
	}
	return failureOf(err)
}

// refusalOf turns a resolver's message about a value into one for the client that sent the value.
func refusalOf(m *resolver.Module, v causal.Value, message string) string {
	message = strings.TrimPrefix(message, "sibling 0, ") // built-in resolvers name their input
	takesJSON := m.Description().Features&resolver.FeatureFieldByField != 0
	meantAsJSON := takesJSON || bytes.HasPrefix(v.Bytes, []byte("{"))
	if meantAsJSON && !json.Valid(v.Bytes) {
		return "it is not valid JSON (" + message + ")"
	}
	return message
}
