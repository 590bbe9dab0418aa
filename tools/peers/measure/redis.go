package measure

import (
	"context"
	"errors"
	"math"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/gomodule/redigo/redis"
)

// redisStore is a Redis primary with two replicas. All clients use the primary, and send WAIT 1
// after each write to wait for one replica. A batch is one pipeline.
type redisStore struct {
	cluster
	binary  string
	always  bool
	primary string
}

func (s *redisStore) start(ctx context.Context, dir string) error {
	p, err := s.ports.take(3)
	if err != nil {
		return err
	}
	s.primary = p[0]
	_, primaryPort, err := net.SplitHostPort(s.primary)
	if err != nil {
		return err
	}
	policy := "everysec" // the default of appendfsync
	if s.always {
		policy = "always"
	}
	for i, address := range p {
		_, port, err := net.SplitHostPort(address)
		if err != nil {
			return err
		}
		data := filepath.Join(dir, "r"+strconv.Itoa(i))
		if err := os.Mkdir(data, 0o700); err != nil {
			return err
		}
		args := []string{"--port", port, "--bind", "127.0.0.1", "--dir", data, "--appendonly", "yes", "--appendfsync", policy, "--save", ""}
		args = append(args, "--repl-diskless-sync-delay", "0") // or the first write waits 5 s for a replica
		if i > 0 {
			args = append(args, "--replicaof", "127.0.0.1 "+primaryPort)
		}
		if err := s.run(dir, s.binary, args...); err != nil {
			return err
		}
	}
	c, err := s.dial(ctx, 0)
	if err != nil {
		return err
	}
	defer c.close()
	return s.ready(ctx, func(ctx context.Context) error {
		return c.(redisConn).use(ctx, func(r redis.Conn) error {
			if err := r.Send("SET", "ready", ""); err != nil {
				return err
			}
			_, err := waitForReplicas(r, 2) // the second may still be connecting
			return err
		})
	})
}

// redisConn is a pool, which keeps a connection for each of its concurrent callers, and reconnects after an error.
type redisConn struct{ pool *redis.Pool }

func (s *redisStore) dial(context.Context, int) (conn, error) {
	dial := func(ctx context.Context) (redis.Conn, error) {
		return redis.DialContext(ctx, "tcp", s.primary, redis.DialReadTimeout(requestTimeout), redis.DialWriteTimeout(requestTimeout))
	}
	return redisConn{&redis.Pool{DialContext: dial, MaxIdle: math.MaxInt}}, nil
}

func (c redisConn) put(ctx context.Context, e entry) error { return c.putAll(ctx, []entry{e}) }

func (c redisConn) putAll(ctx context.Context, batch []entry) error {
	return c.use(ctx, func(r redis.Conn) error {
		for _, e := range batch {
			if err := r.Send("SET", e.key, e.value); err != nil {
				return err
			}
		}
		_, err := waitForReplicas(r, 1)
		return err
	})
}

// waitForReplicas sends the pending commands, waits until that many replicas have them, and returns their replies.
func waitForReplicas(r redis.Conn, replicas int) ([]any, error) {
	if err := r.Send("WAIT", replicas, 1000); err != nil {
		return nil, err
	}
	answers, err := flush(r)
	if err != nil {
		return nil, err
	}
	if n, err := redis.Int(answers[len(answers)-1], nil); err != nil || n < replicas {
		return nil, errors.Join(errors.New("too few replicas have received the write"), err)
	}
	return answers[:len(answers)-1], nil
}

// flush sends the pending commands and returns their replies.
func flush(r redis.Conn) ([]any, error) {
	answers, err := redis.Values(r.Do(""))
	for _, answer := range answers {
		if refused, ok := answer.(redis.Error); ok {
			return nil, refused
		}
	}
	return answers, err
}

// tryUpdate is a transaction with WATCH, in two round trips. Redis has no version that a write could
// name, so redisConn is not a versionedConn.
func (c redisConn) tryUpdate(ctx context.Context, key string, apply change) (merged bool, err error) {
	return false, c.use(ctx, func(r redis.Conn) error {
		if err := errors.Join(r.Send("WATCH", key), r.Send("GET", key)); err != nil {
			return err
		}
		answers, err := flush(r)
		if err != nil {
			return err
		}
		old, _ := answers[1].([]byte) // nil for an absent key
		value, err := apply(old)
		if err != nil {
			return err
		}
		if err := errors.Join(r.Send("MULTI"), r.Send("SET", key, value), r.Send("EXEC")); err != nil {
			return err
		}
		if answers, err = waitForReplicas(r, 1); err == nil && answers[2] == nil {
			return errConflict
		}
		return err
	})
}

func (c redisConn) increment(ctx context.Context, key string) error {
	return c.use(ctx, func(r redis.Conn) error {
		if err := r.Send("INCR", key); err != nil {
			return err
		}
		_, err := waitForReplicas(r, 1)
		return err
	})
}

// value returns nil for an absent key.
func (c redisConn) value(ctx context.Context, key string) (value []byte, err error) {
	err = c.use(ctx, func(r redis.Conn) error {
		answer, err := r.Do("GET", key)
		value, _ = answer.([]byte)
		return err
	})
	return value, err
}

func (c redisConn) get(ctx context.Context, key string) error {
	return c.use(ctx, func(r redis.Conn) error {
		_, err := redis.Bytes(r.Do("GET", key))
		return err
	})
}

func (c redisConn) close() { _ = c.pool.Close() }

func (c redisConn) use(ctx context.Context, f func(redis.Conn) error) error {
	r, err := c.pool.GetContext(ctx)
	if err != nil {
		return err
	}
	return errors.Join(f(r), r.Close())
}
