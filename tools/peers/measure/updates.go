package measure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
)

// This file has the loads whose writes depend on the current value. Each has its own keys, and checks
// them afterwards.

// readModifyWrite is YCSB's workload F.
func readModifyWrite(ctx context.Context, s *session) (figures, error) {
	if err := s.use(ctx, keyspace{name: "records", rules: recordRules}); err != nil {
		return nil, err
	}
	l := newLedger(s.data.recordDocument("record"), s.Keys)
	if err := s.fill(ctx, s.Keys, func(n int, rnd *rand.Rand) entry {
		return entry{key: l.key(n), value: s.data.record(0, rnd)}
	}); err != nil {
		return nil, err
	}
	draw := scrambledZipfian(s.Keys)
	return l.measure(ctx, s, func(ctx context.Context, c *client) (bool, error) {
		n := draw(c.rnd)
		if c.rnd.IntN(2) == 0 {
			return true, c.get(ctx, l.key(n))
		}
		return false, l.update(ctx, c, n)
	})
}

// ownKeys is the number of keys that each client owns in updateOwnKeys and compareAndSet.
const ownKeys = 16

// ownKey returns the number of a random key that no other client writes.
func (c *client) ownKey() int { return c.number*ownKeys + c.rnd.IntN(ownKeys) }

// updateOwnKeys has each client read and change its own records. Nothing conflicts, so dynamo needs no
// merges, and uses the plain keyspace.
func updateOwnKeys(ctx context.Context, s *session) (figures, error) {
	keys := len(s.clients) * ownKeys
	l := newLedger(s.data.recordDocument("own"), keys)
	newRecord := func(n int, rnd *rand.Rand) entry {
		return entry{key: l.key(n), value: s.data.record(0, rnd)}
	}
	if err := s.fill(ctx, keys, newRecord); err != nil {
		return nil, err
	}
	return l.measure(ctx, s, func(ctx context.Context, c *client) (bool, error) {
		return false, l.update(ctx, c, c.ownKey())
	})
}

// compareAndSet has each client write its own keys, on the condition that they still have the version
// of its last write.
func compareAndSet(ctx context.Context, s *session) (figures, error) {
	type state struct {
		version version
		updates int64
		unknown bool // the last write has failed
	}
	keys := make([]state, len(s.clients)*ownKeys)
	l := newLedger(s.data.recordDocument("swap"), len(keys))
	swap := func(ctx context.Context, c *client, n int) error {
		k := &keys[n]
		if k.unknown {
			value, v, err := c.conn.(versionedConn).read(ctx, l.key(n))
			if err != nil {
				return err
			}
			counts, err := l.counts(value)
			if err != nil {
				return err
			}
			*k = state{version: v, updates: counts[0]}
		}
		v, err := c.conn.(versionedConn).replace(ctx, entry{key: l.key(n), value: s.data.record(k.updates+1, c.rnd)}, k.version)
		*k = state{version: v, updates: k.updates + 1, unknown: err != nil}
		return l.record(n, 0, err)
	}

	// A store that ignored the condition would be fast, and no uncontended write would show it.
	first := s.clients[0]
	if err := swap(ctx, first, 0); err != nil {
		return nil, err
	}
	outdated := keys[0]
	if err := swap(ctx, first, 0); err != nil {
		return nil, err
	}
	keys[0] = outdated
	if err := swap(ctx, first, 0); err == nil {
		return nil, fmt.Errorf("%w: a write with an outdated version succeeded", errWrong)
	} else if !errors.Is(err, errConflict) {
		return nil, err
	}

	return l.measure(ctx, s, func(ctx context.Context, c *client) (bool, error) {
		return false, swap(ctx, c, c.ownKey())
	})
}

// incrementer is a connection to a store that increments a counter on the server.
type incrementer interface {
	increment(ctx context.Context, key string) error
}

// contendedCounter has all clients increment one key. etcd has no counters, and gets updates instead.
func contendedCounter(ctx context.Context, s *session) (figures, error) {
	if err := s.use(ctx, keyspace{name: "counters", rules: "sum\n"}); err != nil {
		return nil, err
	}
	l := newLedger(counterDocument(), 1)
	if n, ok := s.store.(*natsStore); ok {
		if err := n.createCounters(ctx); err != nil {
			return nil, fmt.Errorf("failed to create the stream of counters: %w", err)
		}
		l.read = readNATSCounter
	}
	return l.measure(ctx, s, func(ctx context.Context, c *client) (bool, error) {
		counters, ok := c.conn.(incrementer)
		if !ok {
			return false, l.update(ctx, c, 0)
		}
		l.updates.Add(1)
		l.attempts.Add(1)
		return false, l.record(0, 0, counters.increment(ctx, l.key(0)))
	})
}

const (
	cartsPerClient = 4
	// sharedCarts is the share of updates that go to any cart instead of the client's own, as those of
	// a second device do. They cause the conflicts.
	sharedCarts = 0.25
)

// anyCart returns the number of the cart for the client's next update.
func (c *client) anyCart(count int) int {
	if c.rnd.Float64() < sharedCarts {
		return c.rnd.IntN(count)
	}
	return c.number*cartsPerClient + c.rnd.IntN(cartsPerClient)
}

// cartKeyspace is strict, as "dynamo resolver upload --create" makes it.
func cartKeyspace(name string) keyspace {
	return keyspace{name: name + "s", rules: cartRules, strict: true}
}

// prepareCarts returns the ledger for new carts. In dynamo, it gives each of them a history.
func prepareCarts(ctx context.Context, s *session, name string) (*ledger, error) {
	if err := s.use(ctx, cartKeyspace(name)); err != nil {
		return nil, err
	}
	count := len(s.clients) * cartsPerClient
	l := newLedger(cartDocument(name), count)
	if _, merges := s.store.(*dynamoStore); !merges {
		return l, nil // the other stores' writes do not depend on a key's history
	}
	err := forEach(s.clients, count, func(c *client, n int) (err error) {
		for i := 0; i < s.CartHistory && err == nil; i++ {
			err = l.update(ctx, c, n)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("failed to write the histories: %w", err)
	}
	return l, nil
}

// addByUpdate returns the step that adds an item to a cart with a read and a write.
func addByUpdate(s *session, l *ledger) step {
	return func(ctx context.Context, c *client) (bool, error) {
		return false, l.update(ctx, c, c.anyCart(len(s.clients)*cartsPerClient))
	}
}

// addByOperation returns the step in which dynamo adds an item to a cart on the server.
func addByOperation(s *session, l *ledger) step {
	return func(ctx context.Context, c *client) (bool, error) {
		n := c.anyCart(len(s.clients) * cartsPerClient)
		sku := c.rnd.IntN(cartProducts)
		// Inserting a line that exists adds to its quantity.
		operation, err := json.Marshal(map[string]cart{"insert": {Lines: []cartLine{newCartLine(sku)}}})
		if err != nil {
			return false, err
		}
		l.updates.Add(1)
		l.attempts.Add(1)
		return false, l.record(n, sku, c.conn.(*dynamoConn).apply(ctx, l.key(n), operation))
	}
}

// cartsByOperation is like carts, but dynamo adds each item on the server. The other stores cannot, and get updates.
// dynamo then compares its operations with updates.
func cartsByOperation(ctx context.Context, s *session) (figures, error) {
	l, err := prepareCarts(ctx, s, "cart-op")
	if err != nil {
		return nil, err
	}
	if _, hasOperations := s.store.(*dynamoStore); !hasOperations {
		return l.measure(ctx, s, addByUpdate(s, l))
	}
	f, err := l.measure(ctx, s, addByOperation(s, l))
	if err != nil || s.Brief {
		return f, err
	}

	// The updates get their own carts, or they would pay for the idempotency keys of the operations.
	other, err := prepareCarts(ctx, s, "cart-update")
	if err != nil {
		return nil, err
	}
	operations := inKeyspace(cartKeyspace("cart-op"), addByOperation(s, l))
	updates := inKeyspace(cartKeyspace("cart-update"), addByUpdate(s, other))
	both, err := s.measureAlternately(ctx, s.clients, s.Duration, noExtension, operations, updates)
	if err != nil {
		return nil, fmt.Errorf("comparison with updates: %w", err)
	}
	byOperation, byUpdate := both[0], both[1]
	f[failedRequests] += byOperation[failedRequests] + byUpdate[failedRequests]
	f.divide(cpuToUpdate, byOperation[cpuPerOp], byUpdate[cpuPerOp])

	// The comparison has added more items to the carts.
	s.selectKeyspace(cartKeyspace("cart-op"))
	return f, l.check(ctx, s.clients)
}

// carts has clients add items to shopping carts. dynamo then compares the load with one without merges.
func carts(ctx context.Context, s *session) (figures, error) {
	count := len(s.clients) * cartsPerClient
	l, err := prepareCarts(ctx, s, "cart")
	if err != nil {
		return nil, err
	}
	_, merges := s.store.(*dynamoStore)
	f, err := l.measure(ctx, s, addByUpdate(s, l))
	if err != nil || !merges || s.Brief {
		return f, err
	}

	withMerges := addByUpdate(s, l)
	plainCarts := newLedger(cartDocument("cart"), count)
	withoutMerges := inKeyspace(keyspace{name: plainKeyspace}, addByUpdate(s, plainCarts))
	if err := s.warmUp(ctx, s.clients, s.warmUpDuration(), withoutMerges); err != nil {
		return nil, fmt.Errorf("plain keyspace: %w", err)
	}
	both, err := s.measureAlternately(ctx, s.clients, s.Duration, noExtension, withMerges, withoutMerges)
	if err != nil {
		return nil, fmt.Errorf("comparison with the plain keyspace: %w", err)
	}
	merged, plain := both[0], both[1]
	f[plainOpsPerSecond], f[plainCPUPerOp] = plain[opsPerSecond], plain[cpuPerOp]
	f[failedRequests] += merged[failedRequests] + plain[failedRequests]
	f.divide(cpuToPlain, merged[cpuPerOp], plain[cpuPerOp])

	// The comparison has added more items to the carts.
	if err := l.check(ctx, s.clients); err != nil {
		return nil, err
	}
	s.selectKeyspace(keyspace{name: plainKeyspace})
	return f, plainCarts.check(ctx, s.clients)
}

// inKeyspace returns a step that a client of dynamo takes in the given keyspace.
func inKeyspace(k keyspace, do step) step {
	return withConn(do, func(c conn) conn { return &dynamoConn{client: c.(*dynamoConn).client, keyspace: k} })
}
