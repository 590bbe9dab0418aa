package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// MaxRedos bounds the redos of one key, whose ids are recognized by enumeration.
const MaxRedos = 64

// Correction names a revert or a redo. Corrections with the same name count once.
type Correction struct {
	// name is the idempotency key.
	name string
	kind wire.Correction
}

// Revert names the revert to a time.
func Revert(toMs uint64) Correction {
	return Correction{fmt.Sprint("revert/", toMs), wire.Correction{Revert: true, ToMs: toMs}}
}

// Redo names a redo since a resolver version. The redos of a key are numbered from 1 to MaxRedos.
func Redo(since cluster.Binding, number int) Correction {
	return Correction{name: fmt.Sprintf("redo/%d/%d", since.Epoch, number)}
}

// ID returns the id of the correction's write. That of a revert has its time, which a later redo needs.
func (c Correction) ID() causal.WriteID {
	if c.kind.Revert {
		return replay.RevertID(c.kind.ToMs)
	}
	return CorrectionID(c.name)
}

// IDs returns ID, and the ids that release 0.4 may have given the correction.
func (c Correction) IDs() []causal.WriteID {
	afterMissingHistory := causal.Token{Kind: causal.TokenSiblings, HistoryMissing: true}.WithMarkInNonce()
	return slices.Compact([]causal.WriteID{c.ID(), CorrectionID(c.name), afterMissingHistory.WriteID(c.name, causal.Value{})})
}

// CorrectionID returns the id that release 0.4 gives the correction with an idempotency key. The contexts
// of clients have a random nonce, so their writes have other ids.
func CorrectionID(name string) causal.WriteID {
	return causal.Token{Kind: causal.TokenVersion}.WriteID(name, causal.Value{})
}

// writeID returns the id of a put or delete with the context t.
func (r WriteRequest) writeID(t causal.Token) causal.WriteID {
	if r.correction != nil {
		return Correction{r.IdempotencyKey, *r.correction}.ID()
	}
	return t.WriteID(r.IdempotencyKey, r.Value)
}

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
	return checkConditions(s.p, req, withoutIdleTombstones(s.p, req, s.Object, current.Value), current)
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
		Keyspace: req.Keyspace, Key: req.Key, Options: req.Options, Value: v, hasDeadline: true,
		Token:          c.encodeToken(s.p, exactToken(s.p.Visible(s.stored), current), s.stored),
		IdempotencyKey: correction.name, correction: &correction.kind,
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
	f, err := s.c.gather(ctx, &p, needs{receipts: correction.IDs()}, 0)
	for _, r := range f.Receipts {
		if s.stored.Context.Contains(r.Dot) {
			return true, err
		}
	}
	return false, err
}

// mergeCorrection plans a correction as a change from the state that was read for it, and merges that with
// the writes since. If it returns false and no error, the correction is a revert that must replace them.
func (g *commitGroup) mergeCorrection(e *queueEntry) (merged bool, err error) {
	ch := e.change
	if !g.planner.Deferred().Empty() {
		return false, g.refuseUnreachable() // the deferred siblings may include a correction
	}
	err = replay.ErrUnmerged // the result without exact merges
	if ch.exact && g.c.settings.Merger.Exact(g.p.Policy) {
		mayMerge := !ch.correction.Revert || !g.hasVotedWriteSince(ch.clientContext)
		e.plannerInput.GrowthErr = g.checkPutQuota(e)
		e.planned, err = g.planner.PutCorrection(e.plannerInput, redosOf(g.p), mayMerge)
	}
	switch {
	case err == nil:
		g.closed = true
		return true, nil
	case conflict.IsTransient(err) || g.planner.Unreachable(err) || isOverQuota(err):
		return false, g.refusal(ch, err)
	case ch.correction.Revert && !errors.Is(err, replay.ErrCorrected):
		return false, nil
	}
	// Snapshot.Store turns this into ErrSnapshotOutdated, and the correction is computed again.
	return false, &problem.Error{Code: problem.PreconditionFailed, Detail: err.Error()}
}

// hasVotedWriteSince reports whether the snapshot has a conditional write that the holder of t has not seen.
// Their dots come from actors that belong to no disk; see replica.Voter.ProposalActor.
func (g *commitGroup) hasVotedWriteSince(t causal.Token) bool {
	unseen := g.snapshot.Basis().All().Minus(t.Seen.All())
	return slices.ContainsFunc(unseen, func(r causal.Range) bool { return g.p.View.OwnerOf(r.Actor.Node) == "" })
}

// redosOf returns a function that recognizes the ids of the redos in a keyspace.
func redosOf(p requestPlan) func(causal.WriteID) bool {
	ids := sync.OnceValue(func() map[causal.WriteID]bool {
		ids := make(map[causal.WriteID]bool)
		for _, since := range p.View.Bindings(p.Keyspace.Name) {
			for number := 1; number <= MaxRedos; number++ {
				ids[Redo(since, number).ID()] = true
			}
		}
		return ids
	})
	return func(id causal.WriteID) bool { return ids()[id] }
}
