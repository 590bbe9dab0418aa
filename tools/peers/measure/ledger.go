package measure

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

var (
	// errConflict means that a write has changed nothing, because its version was outdated.
	errConflict = errors.New("the key has changed since it was read")
	// errWrong marks an answer that makes the measurement worthless. It fails the round.
	errWrong = errors.New("wrong result")
)

// version identifies the state of a key for a later write. The zero value is an absent key.
type version struct {
	revision uint64 // etcd and NATS
	etag     string // dynamo
}

// versionedConn is a connection whose writes can name the version that they are based on.
type versionedConn interface {
	// read returns an empty value for an absent key.
	read(ctx context.Context, key string) ([]byte, version, error)
	// replace returns the new version, or errConflict.
	replace(ctx context.Context, e entry, old version) (version, error)
}

// change computes a key's new value from the current one.
type change func(old []byte) ([]byte, error)

// updater is a connection that updates a key by other means than compare-and-set.
type updater interface {
	tryUpdate(ctx context.Context, key string, apply change) (merged bool, err error)
}

// tryUpdate reads a key and writes the changed value. It reports whether the value that it read was a
// merge.
func tryUpdate(ctx context.Context, c conn, key string, apply change) (merged bool, err error) {
	if u, ok := c.(updater); ok {
		return u.tryUpdate(ctx, key, apply)
	}
	old, v, err := c.(versionedConn).read(ctx, key)
	if err != nil {
		return false, err
	}
	value, err := apply(old)
	if err != nil {
		return false, err
	}
	_, err = c.(versionedConn).replace(ctx, entry{key: key, value: value}, v)
	return false, err
}

// ledger counts the increments that clients send to the fields of numbered keys, to check afterwards
// that none was lost or doubled.
type ledger struct {
	document
	// read returns a key's value for the check.
	read         func(ctx context.Context, c conn, key string) ([]byte, error)
	acknowledged []atomic.Int64 // by key, then by field
	undecided    []atomic.Int64 // failed, but may have taken effect

	updates, attempts, merges atomic.Int64
}

func newLedger(d document, keys int) *ledger {
	return &ledger{
		document:     d,
		read:         readValue,
		acknowledged: make([]atomic.Int64, keys*d.fields),
		undecided:    make([]atomic.Int64, keys*d.fields),
	}
}

// record notes the outcome of one increment, and returns it.
func (l *ledger) record(n, field int, err error) error {
	switch {
	case err == nil:
		l.acknowledged[n*l.fields+field].Add(1)
	case !errors.Is(err, errConflict):
		l.undecided[n*l.fields+field].Add(1)
	}
	return err
}

// update increments a random field of key n. After a conflict it starts again, without backoff.
func (l *ledger) update(ctx context.Context, c *client, n int) error {
	field := c.rnd.IntN(l.fields)
	apply := func(old []byte) ([]byte, error) {
		l.attempts.Add(1) // counted here, because dynamo's client may start again by itself
		return l.increment(old, field, c.rnd)
	}
	l.updates.Add(1)
	for {
		merged, err := tryUpdate(ctx, c.conn, l.key(n), apply)
		if merged {
			l.merges.Add(1)
		}
		if !errors.Is(err, errConflict) || ctx.Err() != nil {
			return l.record(n, field, err)
		}
	}
}

// measure measures a load that increments through l, and checks its result.
func (l *ledger) measure(ctx context.Context, s *session, do step) (figures, error) {
	updates, attempts, merges := l.updates.Load(), l.attempts.Load(), l.merges.Load()
	waitForProfile := s.startProfile(ctx, s.mode, s.Duration)
	f, err := s.measureSteps(ctx, do)
	waitForProfile()
	if err != nil {
		return nil, err
	}
	updates, attempts, merges = l.updates.Load()-updates, l.attempts.Load()-attempts, l.merges.Load()-merges
	f.divide(attemptsPerOp, float64(attempts), float64(updates))
	switch s.store.(type) {
	case *dynamoStore:
		f.divide(mergedPercent, 100*float64(merges), float64(updates))
	case *natsStore:
		pause(ctx, time.Second) // any replica answers a read, and may be stale
	}
	return f, l.check(ctx, s.clients)
}

// check reads every key that clients have changed, and compares it with their increments.
func (l *ledger) check(ctx context.Context, clients []*client) error {
	return forEach(clients, len(l.acknowledged)/l.fields, func(c *client, n int) error {
		acknowledged, undecided := l.acknowledged[n*l.fields:], l.undecided[n*l.fields:]
		changed := false
		for field := range l.fields {
			changed = changed || acknowledged[field].Load()+undecided[field].Load() > 0
		}
		if !changed {
			return nil
		}
		value, err := l.read(ctx, c.conn, l.key(n))
		if err != nil {
			return fmt.Errorf("failed to check %s: %w", l.key(n), err)
		}
		counts, err := l.counts(value)
		if err != nil {
			return fmt.Errorf("%s: %w", l.key(n), err)
		}
		for field, count := range counts {
			if sure, unsure := acknowledged[field].Load(), undecided[field].Load(); count < sure || count > sure+unsure {
				return fmt.Errorf("%w: field %d of %s is %d after %d acknowledged and %d failed increments", errWrong, field, l.key(n), count, sure, unsure)
			}
		}
		return nil
	})
}

// readValue returns an empty value for an absent key.
func readValue(ctx context.Context, c conn, key string) ([]byte, error) {
	if r, ok := c.(redisConn); ok {
		return r.value(ctx, key)
	}
	value, _, err := c.(versionedConn).read(ctx, key)
	return value, err
}
