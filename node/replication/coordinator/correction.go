package coordinator

import (
	"context"
	"errors"

	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/view"
)

// ReadForCorrection is like ReadSnapshot, but reads at least a majority of the primaries. Fewer could miss
// the damage, or an earlier correction.
func (c *Coordinator) ReadForCorrection(ctx context.Context, req ReadRequest) (*Snapshot, error) {
	_, ks, err := c.HistoryKeyspace(req.Keyspace)
	if err != nil {
		return nil, err
	}
	isNumber := req.R > QuorumDefault
	if req.R != QuorumAll && (!isNumber || int(req.R) < quorum.Majority(ks.N)) {
		req.R = QuorumMajority
	}
	if req.W == QuorumLocal {
		req.W = QuorumMajority
	}
	req.PrimariesOnly = true
	return c.ReadSnapshot(ctx, req)
}

// Condition is the If-Match or If-None-Match of a revert. Its fields are those of a WriteRequest, and its zero value
// always holds.
type Condition struct {
	IfMatch     string
	IfMatchAny  []string
	IfNoneMatch bool
}

func (c Condition) request() WriteRequest {
	return WriteRequest{IfMatch: c.IfMatch, IfMatchAny: c.IfMatchAny, IfNoneMatch: c.IfNoneMatch}
}

// Require checks a condition on the snapshot, of which current is the result of Current. The vote of Store
// checks it again.
func (s *Snapshot) Require(cond Condition, current Response) error {
	s.condition = cond
	req := cond.request()
	return view.CheckConditions(s.p, req, view.WithoutIdleTombstones(s.p, req, s.Object, current.Value), current)
}

// Errors of Snapshot.Store. After them, nothing new is stored.
var (
	// ErrSnapshotOutdated means that the correction must be computed again, from a new snapshot.
	ErrSnapshotOutdated = errors.New("the key has changed since it was read")
	// ErrAlreadyCorrected means that the key has the correction with this name.
	ErrAlreadyCorrected = errors.New("the key already has the correction")
)

// Store writes the value of a correction, as a change from current. The snapshot must come from
// ReadForCorrection.
func (s *Snapshot) Store(ctx context.Context, correction Correction, current Response, v causal.Value) error {
	c, req := s.c, s.request
	ctx, cancel := context.WithTimeout(ctx, c.settings.Limits.MaxTimeout)
	defer cancel()
	resp, err := c.Write(ctx, WriteRequest{
		Keyspace: req.Keyspace, Key: req.Key, Options: req.Options, Value: v, HasDeadline: true,
		Token:          c.tokens.Encode(s.p, view.ExactToken(s.p.Visible(s.stored), current), s.stored),
		IdempotencyKey: correction.Name, Correction: &correction.Kind,
		IfMatch: s.condition.IfMatch, IfMatchAny: s.condition.IfMatchAny, IfNoneMatch: s.condition.IfNoneMatch,
	})
	var code problem.Code
	if e, ok := errors.AsType[*problem.Error](err); ok {
		code = e.Code
	}
	switch {
	case resp.Replayed, code == problem.IdempotencyKeyReused:
		return ErrAlreadyCorrected
	case code == problem.PreconditionFailed:
		return ErrSnapshotOutdated
	}
	return err
}

// Includes reports whether a receipt shows that the snapshot includes a correction. Receipts outlast expiry
// and trimmed logs, and exist under lww too.
func (s *Snapshot) Includes(ctx context.Context, correction Correction) (bool, error) {
	p, err := s.c.open(s.request.Keyspace, s.request.Key, s.request.Options)
	if err != nil {
		return false, err
	}
	defer s.c.end(p.Generation)
	f, err := s.c.learner.Gather(ctx, &p, learn.Needs{Receipts: correction.IDs()}, 0)
	for _, r := range f.Receipts {
		if s.stored.Context.Contains(r.Dot) {
			return true, err
		}
	}
	return false, err
}
