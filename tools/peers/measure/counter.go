package measure

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/valyala/fasthttp"
)

const counterKey = "counter"

// counterConn is a connection that can increment a shared counter without losing increments.
type counterConn interface {
	// tryIncrement reports false if it has lost a race and changed nothing.
	tryIncrement(ctx context.Context) (bool, error)
	readCounter(ctx context.Context) (int, error)
}

// contendedCounter has all clients increment one key, and checks the sum afterwards.
func contendedCounter(ctx context.Context, s *session) (figures, error) {
	var attempts atomic.Int64
	increment := func(ctx context.Context, c conn, _ *rand.Rand) (read bool, err error) {
		for done := false; !done && err == nil; attempts.Add(1) {
			attempt, cancel := context.WithTimeout(ctx, requestTimeout)
			done, err = c.(counterConn).tryIncrement(attempt)
			cancel()
		}
		return false, err
	}
	if d, ok := s.store.(*dynamoStore); ok {
		if err := d.createCounters(ctx); err != nil {
			return nil, fmt.Errorf("failed to create the keyspace: %w", err)
		}
	}
	warmUp := closedLoop(ctx, s.conns, s.Duration/4, increment)
	attempts.Store(0)
	f := figures{}
	t, err := s.measureLoad(f, cpuPerOp, clientCPUPerOp, func() traffic { return closedLoop(ctx, s.conns, s.Duration, increment) })
	if err != nil {
		return nil, err
	}
	f[opsPerSecond] = t.perSecond()
	f.divide(attemptsPerOp, float64(attempts.Load()), float64(t.ops()))
	f.latencies(t.writes, writeP50, writeP99, writeP999)

	pause(ctx, time.Second) // a read from NATS may be stale
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	sum, err := s.conns[0].(counterConn).readCounter(ctx)
	if acked, failed := warmUp.ops()+t.ops(), warmUp.failed+t.failed; err == nil && (sum < acked || sum > acked+failed) {
		err = fmt.Errorf("the counter is %d after %d acknowledged and %d failed increments", sum, acked, failed)
	}
	return f, err
}

// hasCounter selects the stores that replicate an increment to a majority.
func hasCounter(s store) bool {
	switch s.(type) {
	case *dynamoStore, *etcdStore, *natsStore:
		return true
	}
	return false
}

// parseCounter parses a decimal counter. An empty value counts as 0.
func parseCounter(value []byte) (int, error) {
	return strconv.Atoi(cmp.Or(string(bytes.TrimSpace(value)), "0"))
}

// createCounters creates a keyspace with the merge rule "sum".
func (s *dynamoStore) createCounters(ctx context.Context) error {
	c := dialHTTP(s.http[0])
	defer c.close()
	options := fmt.Appendf(nil, `{"conflict":"resolver","ancestors":true,"durability":%q}`, s.durability)
	err := s.ready(ctx, func(context.Context) error {
		return c.send(fasthttp.MethodPut, "/v1/keyspaces/counters", "application/json", options, fasthttp.StatusCreated)
	})
	if err != nil {
		return err
	}
	rules := filepath.Join(s.dir, "rules.yaml")
	if err := os.WriteFile(rules, []byte("sum\n"), 0o600); err != nil {
		return err
	}
	return command(ctx, s.dir, nil, s.binary, "resolver", "upload", "counters", filepath.Base(rules), "--endpoint", "http://"+s.http[0])
}

func (c *httpConn) tryIncrement(context.Context) (bool, error) {
	return true, c.send(fasthttp.MethodPost, "/v1/kv/counters/"+counterKey, "application/json", []byte(`{"add":1}`), fasthttp.StatusNoContent)
}

func (c *httpConn) readCounter(context.Context) (int, error) {
	if err := c.do(fasthttp.MethodGet, "/v1/kv/counters/"+counterKey, nil, fasthttp.StatusOK); err != nil {
		return 0, err
	}
	return parseCounter(c.response.Body())
}

func (c etcdConn) tryIncrement(ctx context.Context) (bool, error) {
	n, revision, err := c.counter(ctx)
	if err != nil {
		return false, err
	}
	return c.PutIfRevision(ctx, counterKey, fmt.Append(nil, n+1), revision)
}

func (c etcdConn) readCounter(ctx context.Context) (int, error) {
	n, _, err := c.counter(ctx)
	return n, err
}

func (c etcdConn) counter(ctx context.Context) (n int, revision int64, err error) {
	value, revision, err := c.GetRevision(ctx, counterKey)
	if err == nil {
		n, err = parseCounter(value)
	}
	return n, revision, err
}

func (c *natsConn) tryIncrement(ctx context.Context) (bool, error) {
	n, revision, err := c.counter(ctx)
	if err != nil {
		return false, err
	}
	_, err = c.bucket.Update(ctx, counterKey, fmt.Append(nil, n+1), revision)
	// Match the text, because the server has two error codes for a lost race: one for a stale
	// revision, and one for another update in flight.
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && strings.HasPrefix(e.Description, "wrong last sequence") {
		return false, nil
	}
	return true, err
}

func (c *natsConn) readCounter(ctx context.Context) (int, error) {
	n, _, err := c.counter(ctx)
	return n, err
}

func (c *natsConn) counter(ctx context.Context) (n int, revision uint64, err error) {
	e, err := c.bucket.Get(ctx, counterKey)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}
	n, err = parseCounter(e.Value())
	return n, e.Revision(), err
}
