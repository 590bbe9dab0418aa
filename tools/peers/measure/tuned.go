package measure

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// tunedAttemptTimeout leaves time for an attempt on another node before a call is late.
	tunedAttemptTimeout = 250 * time.Millisecond
	// tunedAvoidTime is how long a node comes last after a failure. It exceeds the default length of a fault.
	tunedAvoidTime = 15 * time.Second
	// The pause after a failed attempt begins at zero, and grows by tunedPauseStep up to tunedMaxPause.
	tunedPauseStep = 20 * time.Millisecond
	tunedMaxPause  = 200 * time.Millisecond
	// tunedRetryTime is how long a call is repeated.
	tunedRetryTime = 15 * time.Second
)

// tunedCaller calls etcd or NATS as an application would that is written to avoid late calls. It has a connection
// to each node, gives up an attempt early, and avoids nodes that have failed. Unlike dynamo's clients, it also
// repeats plain writes.
type tunedCaller struct {
	conns          []conn
	attemptTimeout time.Duration
	mu             struct {
		sync.Mutex
		turn       int
		avoidUntil []time.Time
	}
}

func newTunedCaller(conns []conn, attemptTimeout time.Duration) *tunedCaller {
	t := &tunedCaller{conns: conns, attemptTimeout: attemptTimeout}
	t.mu.avoidUntil = make([]time.Time, len(conns))
	return t
}

func (t *tunedCaller) close() { closeAll(t.conns) }

func (t *tunedCaller) call(ctx context.Context, c call) (reply, error) {
	switch c.Kind {
	case getCall:
		return t.retry(ctx, func(ctx context.Context, node conn) (reply, error) {
			value, v, err := node.(versionedConn).read(ctx, c.Key)
			return reply{version: v, found: len(value) > 0}, err
		})
	case putCall:
		return t.retry(ctx, func(ctx context.Context, node conn) (reply, error) {
			return reply{}, node.put(ctx, entry{key: c.Key, value: []byte(c.Value)})
		})
	case conditionalCall:
		return t.retry(ctx, replaceOnce(entry{key: c.Key, value: []byte(c.Value)}, c.version))
	}
	return t.retry(ctx, addAppleOnce(c.Key)) // these stores have no operations
}

// attempt is one try of a call. An attempt that has timed out may have been stored, so the next one looks for it.
type attempt func(ctx context.Context, node conn) (reply, error)

func replaceOnce(e entry, old version) attempt {
	return func(ctx context.Context, node conn) (reply, error) {
		v, err := node.(versionedConn).replace(ctx, e, old)
		if !errors.Is(err, errConflict) {
			return reply{version: v}, err
		}
		current, v, err := node.(versionedConn).read(ctx, e.key)
		if err == nil && !bytes.Equal(current, e.value) {
			err = errConflict // the read may be stale, so this is tried again
		}
		return reply{version: v}, err
	}
}

func addAppleOnce(key string) attempt {
	writeID := rand.Text()
	return func(ctx context.Context, node conn) (reply, error) {
		current, v, err := node.(versionedConn).read(ctx, key)
		if err != nil || bytes.Contains(current, []byte(writeID)) {
			return reply{}, err
		}
		value, err := addApple(current, writeID)
		if err != nil {
			return reply{}, err
		}
		_, err = node.(versionedConn).replace(ctx, entry{key: key, value: value}, v)
		return reply{}, err
	}
}

func (t *tunedCaller) retry(ctx context.Context, try attempt) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, tunedRetryTime)
	defer cancel()
	for wait := time.Duration(0); ; wait = min(wait+tunedPauseStep, tunedMaxPause) {
		node := t.nextNode()
		limited, cancel := context.WithTimeout(ctx, t.attemptTimeout)
		r, err := try(limited, t.conns[node])
		cancel()
		t.record(node, err)
		if err == nil {
			return r, nil
		}
		pause(ctx, wait)
		if ctx.Err() != nil {
			// The last error is not wrapped, because errConflict would claim that no attempt was stored.
			return reply{}, fmt.Errorf("%w; last attempt: %v", ctx.Err(), err)
		}
	}
}

// nextNode returns the nodes that are not avoided in turn, or else the one whose failure is the oldest.
func (t *tunedCaller) nextNode() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest := 0
	for range t.conns {
		t.mu.turn = (t.mu.turn + 1) % len(t.conns)
		until := t.mu.avoidUntil[t.mu.turn]
		if time.Now().After(until) {
			return t.mu.turn
		}
		if until.Before(t.mu.avoidUntil[oldest]) {
			oldest = t.mu.turn
		}
	}
	return oldest
}

func (t *tunedCaller) record(node int, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.mu.avoidUntil[node] = time.Time{}
	} else if !errors.Is(err, errConflict) {
		t.mu.avoidUntil[node] = time.Now().Add(tunedAvoidTime)
	}
}
