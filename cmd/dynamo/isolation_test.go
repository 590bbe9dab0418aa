package main

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// The node does not take its peers for unreachable yet, but knows that its connections to them are closed.
func TestConditionalWriteWithoutConnectionsStoresNothing(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	p.Start()
	p.WaitReady()
	c, err := client.New(client.Options{Endpoints: []string{p.Node("n3").URL()}, RetryTimeout: -1})
	assert.OK(t, err)
	var keys atomic.Int64
	create := func(timeout time.Duration) error {
		_, err := c.Create(t.Context(), "notes", fmt.Sprint(keys.Add(1)), nil, client.CallOptions{Timeout: timeout})
		return err
	}
	for range 4 {
		for range 60 { // prompt votes let the node choose short rounds
			testcluster.Eventually(t, "a conditional write", func() error { return create(10 * time.Second) })
		}
		p.blockPeers("n3", "n1", "n2")
		testcluster.Eventually(t, "closed connections", func() error {
			if open := p.Metric("n3", "dynamo_peer_connections"); open > 0 {
				return fmt.Errorf("%v are open", open)
			}
			return nil
		})
		var writes sync.WaitGroup
		for range 12 { // n3 is the first primary of some of the keys
			writes.Go(func() {
				if err := create(time.Second); err == nil || client.MaybeStored(err) {
					t.Errorf("got %v, want a refusal that has stored nothing", err)
				}
			})
		}
		writes.Wait()
		p.blockPeers("n3")
	}
}
