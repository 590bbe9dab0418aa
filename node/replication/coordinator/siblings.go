package coordinator

import (
	"context"
	"errors"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/problems"
)

// Siblings is a key whose versions lww would reduce to one, and what a read shows of it.
type Siblings struct {
	c     *Coordinator
	req   WriteRequest
	shown Response
	// hasDefaultTTL is true if the keyspace has the option ttl.
	hasDefaultTTL bool
}

// ReadSiblings reads a key from all its primaries. It returns nil if the key has a single version, or no value.
func (c *Coordinator) ReadSiblings(ctx context.Context, keyspace string, key []byte) (*Siblings, error) {
	all := Options{R: QuorumAll, W: QuorumAll, PrimariesOnly: true}
	p, err := c.open(keyspace, key, all)
	if err != nil {
		return nil, err
	}
	defer c.end(p.Generation)
	found, err := c.readCopy(ctx, &p, nil)
	if err != nil {
		return nil, problems.AsError(err)
	}
	// The marker of an expired value counts as a sibling, because lww prefers it to an older value.
	if !found.Object.NeedsMerge() || !p.HasValue(found.Object) {
		return nil, nil
	}
	shown, err := c.viewer.Respond(ctx, conflict.PathConflicts, p, found.Object, false)
	switch {
	case err != nil:
		return nil, problems.AsError(err)
	case (&conflict.Failure{Code: shown.ResolverError}).Transient():
		return nil, problems.ResolverNotReady(errors.New(shown.ResolverMessage))
	}
	req := WriteRequest{Keyspace: keyspace, Key: key, Options: all, Token: shown.Token, HasDeadline: true, ReplacesSiblings: true}
	return &Siblings{c: c, req: req, shown: shown, hasDefaultTTL: p.Keyspace.TTL > 0}, nil
}

// AreMerged reports whether a read shows one value or none, and not the siblings.
func (s *Siblings) AreMerged() bool { return len(s.shown.Siblings) == 0 }

// Replace stores what the read has shown in place of the siblings. Of unmerged ones, it stores the newest. It fails
// with problem.PreconditionFailed or problem.StaleContext if the key must be read again.
func (s *Siblings) Replace(ctx context.Context) error {
	req := s.req
	req.Value = causal.Value{Deleted: true}
	if s.shown.Found() {
		req.Value = s.shown.Newest()
	}
	switch isExact := s.shown.Private; {
	case !isExact && s.shown.Found():
		req.IfMatch = s.shown.ETag // united with a concurrent write, the value would bring back what that removes
	case isExact && s.shown.Value != nil:
		// The write changes nothing, so it must not overrule a concurrent one that sets the attributes.
		req.Keep = Keep{TTL: !s.hasDefaultTTL || req.Value.OwnTTL, ExpiresMs: req.Value.ExpiresMs, Metadata: true, IsSent: true}
	}
	_, err := s.c.Write(ctx, req)
	return err
}
