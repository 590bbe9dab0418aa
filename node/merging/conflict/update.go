package conflict

import (
	"context"
	"errors"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/node/model/causal"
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
	return s.update(ctx, p, m, key, value, operation, id)
}

// errRefusedAgain stands for any failure that an operation would have on every node. It has no details, because the message of
// a resolver may quote the body, which only the operation's own client may see.
var errRefusedAgain = &Failure{string(resolver.CodeGuestError), "the resolver has refused an operation"}

// rerun returns [replay.Resolver.Update] for a module. onResult is called after each success.
func (s *Merger) rerun(ctx context.Context, p Policy, m *resolver.Module, key []byte, onResult func()) func(causal.Value, causal.Request) (causal.Value, error) {
	if !m.HasUpdate() {
		return nil
	}
	return func(value causal.Value, r causal.Request) (causal.Value, error) {
		result, err := s.update(ctx, p, m, key, value, r.Value, r.ID)
		failure, _ := errors.AsType[*Failure](err)
		switch {
		case err == nil:
			onResult()
			return result, nil
		case failure != nil && (failure.Transient() || failure.Code == string(resolver.CodeInternal)):
			return causal.Value{}, &Failure{failure.Code, "an operation could not run again: " + failure.Code}
		}
		return causal.Value{}, errRefusedAgain
	}
}

func (s *Merger) update(ctx context.Context, p Policy, m *resolver.Module, key []byte, value, operation causal.Value, id string) (causal.Value, error) {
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
	if err := s.checkOperation(ctx, p, m, key, value, resp.Payload); err != nil {
		return causal.Value{}, err
	}
	return value.Merged(resp.Payload, resp.ContentType), nil
}

// checkOperation returns a *Failure if the result of an operation lacks data of v that the resolver cannot keep. It only
// logs a loss that may be intended, because a refusal would stop all operations on the values of an old schema.
func (s *Merger) checkOperation(ctx context.Context, p Policy, m *resolver.Module, key []byte, v causal.Value, result []byte) error {
	if !checksLoss(p, m, v) {
		return nil
	}
	loss, isCertain := laws.LossOfOperation(ctx, m, p.Keyspace, key, p.MaxValueBytes, SiblingOf(v), resolver.Sibling{Value: result})
	if isCertain {
		return lossFailure(loss)
	}
	if err := interruption(ctx); err != nil {
		return err
	}
	if loss != "" {
		logrepeat.By(s.opts.Logger, p.Keyspace).Warn("operation dropped a text beside a renamed field; correct the resolver unless that is intended",
			"keyspace", p.Keyspace, "key", string(key), "loss", loss)
	}
	return nil
}

// ExpectedWait estimates how long Update would wait for other merges of the same user.
func (s *Merger) ExpectedWait(ctx context.Context, p Policy) time.Duration {
	if s.opts.Runtime == nil {
		return 0
	}
	return s.opts.Runtime.ExpectedWait(ctx, p.Keyspace)
}
