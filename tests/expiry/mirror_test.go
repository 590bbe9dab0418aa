package expiry

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"dynamo/client"
)

// mirror is a copy of the keyspace, kept by a watcher that moves to the next node every few seconds.
type mirror struct {
	sync.Mutex
	values                       map[string]client.Value
	cursor                       string
	connections, changes, resets int
}

func (c *cluster) startMirror() *mirror {
	m, cl := &mirror{values: map[string]client.Value{}}, c.Client()
	var wg sync.WaitGroup
	c.t.Cleanup(wg.Wait)
	wg.Go(func() {
		for ctx := c.t.Context(); ctx.Err() == nil; {
			if err := m.follow(ctx, cl); err != nil && ctx.Err() == nil {
				c.t.Errorf("the watch failed: %v", err)
				return
			}
		}
	})
	return m
}

// follow returns after two seconds, or when a snapshot that takes longer is complete.
func (m *mirror) follow(ctx context.Context, cl *client.Client) error {
	began := time.Now()
	for e, err := range cl.Watch(ctx, keyspace, client.WatchOptions{Since: m.cursor, Snapshot: true, Values: true}) {
		if err != nil {
			return err
		}
		m.apply(e)
		if e.Cursor != "" && time.Since(began) > 2*time.Second {
			break
		}
	}
	return nil
}

func (m *mirror) apply(e client.Event) {
	m.Lock()
	defer m.Unlock()
	m.cursor = e.Cursor
	switch e.Type {
	case client.EventReady:
		m.connections++
	case client.EventReset:
		m.resets++
		clear(m.values)
	case client.EventChange:
		m.changes++
		if e.Value.Found {
			m.values[e.Key] = e.Value
		} else {
			delete(m.values, e.Key)
		}
	}
}

// compareMirror checks that the mirror has the permanent keys, as reads return them, and no others.
func (c *cluster) compareMirror(m *mirror) error {
	m.Lock()
	defer m.Unlock()
	if len(m.values) != permanent {
		return fmt.Errorf("it has %d keys, want %d", len(m.values), permanent)
	}
	for key, got := range m.values {
		want, err := c.Client().Get(c.t.Context(), keyspace, key, client.CallOptions{})
		if err != nil {
			return err
		}
		if got.ETag != want.ETag || !bytes.Equal(got.Bytes, want.Bytes) {
			return fmt.Errorf("%s has the ETag %s, want %s", key, got.ETag, want.ETag)
		}
	}
	c.t.Logf("the mirror is exact after %d connections, %d changes and %d resets", m.connections, m.changes, m.resets)
	return nil
}
