package conflict

import (
	"context"
	"time"

	"dynamo/node/causal"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// Update runs the resolver's update function on value and returns the new value. If the key has no
// value, the caller passes a tombstone. Errors are of type *Failure. They do not count toward a
// quarantine, because any client can send an operation that fails.
func (s *Merger) Update(ctx context.Context, p Policy, key []byte, value, operation causal.Value, id string) (causal.Value, error) {
	m, failure := s.callable(ctx, p)
	if failure != nil {
		return causal.Value{}, failure
	}
	s.stats.paths[PathUpdate].Add(1)
	resp, _, err := m.Update(resolver.WithPurpose(ctx, resolver.PurposeUpdate), resolver.UpdateRequest{
		Keyspace: p.Keyspace, Key: key, Value: SiblingOf(value),
		Operation: operation.Bytes, ContentType: operation.ContentType, TimeMs: operation.TimeMs, ID: id,
	}, p.MaxValueBytes)
	switch {
	case isRefusal(err):
		return causal.Value{}, &Failure{codeOf(err), string(resp.Payload)}
	case err != nil:
		return causal.Value{}, failureOf(err)
	case resp.Status == resolver.StatusKeep:
		return value, nil
	case resp.Status == resolver.StatusDeleted:
		return value.Tombstone(), nil
	}
	if err := checkLoss(ctx, p, m, key, value, resp.Payload, laws.Loss); err != nil {
		return causal.Value{}, err
	}
	return value.Merged(resp.Payload, resp.ContentType), nil
}

// ExpectedWait estimates how long Update would wait for other merges of the same user.
func (s *Merger) ExpectedWait(ctx context.Context, p Policy) time.Duration {
	if s.opts.Runtime == nil {
		return 0
	}
	return s.opts.Runtime.ExpectedWait(ctx, p.Keyspace)
}
