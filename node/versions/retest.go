package versions

import (
	"context"
	"encoding/hex"
	"errors"
	"sync"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/internal/backoff"
	"dynamo/node/replica"
	"dynamo/node/schema"
)

// RetestEvery is how often a node looks for versions to test again. One that could not pass although there were values to test
// it on is left alone for twice as long each time, up to retestMost: a check takes seconds of a processor.
const (
	RetestEvery = 10 * time.Second
	retestMost  = time.Hour
)

// retests are the versions that could not pass the law check again.
type retests struct {
	// mu guards byKeyspace.
	mu struct {
		sync.Mutex
		byKeyspace map[string]retest
	}
}

type retest struct {
	epoch uint64
	pause time.Duration
	next  time.Time
}

func (t *retests) due(b cluster.Binding, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.mu.byKeyspace[b.Keyspace]
	return !ok || r.epoch != b.Epoch || !now.Before(r.next)
}

func (t *retests) putOff(b cluster.Binding, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.byKeyspace == nil {
		t.mu.byKeyspace = make(map[string]retest)
	}
	r := t.mu.byKeyspace[b.Keyspace]
	if r.epoch != b.Epoch {
		r = retest{epoch: b.Epoch, pause: RetestEvery}
	}
	r.pause = backoff.Policy{Min: RetestEvery, Max: retestMost}.Next(r.pause)
	r.next = now.Add(r.pause)
	t.mu.byKeyspace[b.Keyspace] = r
}

// Retest tests the active version of a keyspace again if no law check could say anything of it: a resolver mostly comes before
// the data, and only a lawful one may collapse siblings. What comes of it is the version's from then on, on all nodes. One that
// breaks a law goes on merging for readers, and is never tested again.
func (r *Resolvers) Retest(ctx context.Context, keyspace string) {
	v := r.s.Catalog.View()
	ks, ok := v.Keyspace(keyspace)
	b, bound := v.Active(keyspace)
	if !ok || !bound || !open(b) || replica.PolicyOf(v, ks).Module != b.SHA256 || !r.s.Merger.Loaded(b.SHA256) || !r.retests.due(b, r.s.Now()) {
		return
	}
	check, err := r.Check(ctx, keyspace, "", nil)
	if err != nil {
		r.s.Logger.Debug("resolver not tested again", "keyspace", keyspace, "err", err)
		return
	}
	if check.Tested+check.Failed > 0 {
		r.retests.putOff(b, r.s.Now())
	}
	if !check.Sound() && (check.Outcome == b.Outcome || check.Outcome == schema.OutcomeUntested) {
		return
	}
	b.Outcome, b.Lawful = check.Outcome, check.Sound()
	if err := r.s.Bindings.Certify(ctx, b); err != nil {
		if !errors.Is(err, cluster.ErrUnknown) { // another version is active by now
			r.s.Logger.Warn("failed to record the law check of a resolver", "keyspace", keyspace, "err", err)
		}
		return
	}
	r.s.Logger.Info("resolver tested again", "keyspace", keyspace, "version", b.Version, "sha256", hex.EncodeToString(b.SHA256[:]),
		"check", check.Outcome, "detail", check.Detail)
}

// open reports whether nothing is known yet of a version that speaks for or against it.
func open(b cluster.Binding) bool {
	return !b.Lawful && (b.Outcome == "" || b.Outcome == schema.OutcomeUntested || b.Outcome == schema.OutcomeInconclusive)
}
