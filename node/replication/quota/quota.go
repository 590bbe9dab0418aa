// Package quota enforces the keyspace option max_bytes on one node, and keeps the users of signed tokens from
// filling its disk.
package quota

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/problem"
)

const (
	// countWait is how long writes wait after the start of a count. A small keyspace is counted in that
	// time, so a restart does not lift its limit. A large one must stay writable meanwhile.
	countWait = time.Second
	// retryPause is the time between a failed count and the next one.
	retryPause = time.Minute
)

// Store knows the size of each keyspace on this node. Package store describes the methods.
type Store interface {
	LiveBytes(keyspace uint64) (bytes int64, counted bool)
	TombstoneBytes(keyspace uint64) int64
	CountBytes(ctx context.Context, keyspace uint64) error
	MaxHistoryBytes() int64
}

// Checker compares keyspaces with their limits. It has the store count a keyspace when that is first
// needed, so a start does not read keyspaces without a limit. It is safe for concurrent use.
type Checker struct {
	self  string
	store Store
	log   *slog.Logger

	ctx    context.Context
	stop   context.CancelFunc
	counts concurrent.Group
	mu     struct {
		sync.Mutex
		// counting has a channel for each keyspace that is being counted. It is closed when writes need not
		// wait any longer.
		counting map[uint64]<-chan struct{}
	}
}

// New returns the Checker of the node self. The caller must close it before the store.
func New(self string, s Store, log *slog.Logger) *Checker {
	c := &Checker{self: self, store: s, log: log}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.mu.counting = make(map[uint64]<-chan struct{})
	return c
}

// Close cancels the running counts and waits for them.
func (c *Checker) Close() {
	c.stop()
	c.counts.Close()
	c.counts.Wait()
}

// Check returns a *problem.Error if this node holds more of the keyspace than its max_bytes. It may block
// for up to countWait.
//
// Tombstones count only beyond an allowance. With ancestors they keep the deleted values until garbage
// collection, so if all counted, deletes would make no room, and if none did, they could fill the disk.
func (c *Checker) Check(ks cluster.Keyspace) error {
	if ks.MaxBytes <= 0 {
		return nil
	}
	bytes, counted := c.store.LiveBytes(ks.ID())
	if !counted {
		<-c.startCount(ks.ID(), ks.Name)
		bytes, _ = c.store.LiveBytes(ks.ID())
	}
	// The allowance is at least max_bytes, so that a full keyspace can be emptied and filled again.
	allowance := max(c.store.MaxHistoryBytes(), ks.MaxBytes)
	excess := max(c.store.TombstoneBytes(ks.ID())-allowance, 0)
	if bytes+excess <= ks.MaxBytes {
		return nil
	}
	remedy := "delete keys"
	if excess > 0 {
		remedy = fmt.Sprintf("deleted keys account for %d bytes of that until settle_after has passed, so wait, purge deleted keys", excess)
	}
	return &problem.Error{
		Code: problem.QuotaExceeded,
		Detail: fmt.Sprintf("keyspace %s holds %d bytes on node %s, and its max_bytes is %d; %s, or raise the limit with \"dynamo keyspace update\"",
			ks.Name, bytes+excess, c.self, ks.MaxBytes, remedy),
	}
}

// StartCount has the store count a keyspace in the background, unless that is in progress.
func (c *Checker) StartCount(ks cluster.Keyspace) { c.startCount(ks.ID(), ks.Name) }

// startCount begins to count a keyspace, unless that is in progress. It returns the channel to wait for.
func (c *Checker) startCount(id uint64, name string) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if released, ok := c.mu.counting[id]; ok {
		return released
	}
	waiting, release := context.WithTimeout(c.ctx, countWait)
	c.mu.counting[id] = waiting.Done()
	started := c.counts.Go(func() {
		err := c.store.CountBytes(c.ctx, id)
		release()
		if err != nil && c.ctx.Err() == nil {
			c.log.Warn("failed to count the bytes of a keyspace", "keyspace", name, "err", err)
			jobs.Pause(c.ctx, retryPause)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.mu.counting, id)
	})
	if !started {
		release()
	}
	return waiting.Done()
}
