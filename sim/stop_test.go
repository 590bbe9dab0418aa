package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// stopCluster is a cluster of five nodes in which a test can wait for a granted claim.
type stopCluster struct {
	*Harness
	// primaries are those of the key "k", and outsider is not one of them.
	primaries []string
	outsider  string
	// claimed receives the nodes that are granted a claim.
	claimed chan string
}

func withStopCluster(t *testing.T, f func(t *testing.T, c stopCluster)) {
	t.Helper()
	var claimed chan string
	o := newOptions(5, 0, builtinKeyspace("cart", true))
	o.OnMessage = func(_, to string, m, request wire.Message) {
		if request != nil && request.Kind() == wire.KindClaim && m.Kind() == wire.KindAck {
			claimed <- to
		}
	}
	simulateFilled(t, o, func(t *testing.T, h *Harness) {
		claimed = make(chan string, 1000) // on virtual time
		s := stopCluster{Harness: h, claimed: claimed}
		assert.OK(t, s.increment("n1")) // activates format 3
		e, err := h.Node("n1").Requests().Explain(h.Ctx, "ks", []byte("k"))
		assert.OK(t, err)
		for _, r := range e.Replicas[:3] {
			s.primaries = append(s.primaries, r.Node)
		}
		s.outsider = slices.DeleteFunc(otherNodes(h, ""), func(id string) bool { return slices.Contains(s.primaries, id) })[0]
		h.Network.SetFaults(peer.Faults{MinDelay: 10 * time.Millisecond, MaxDelay: 11 * time.Millisecond})
		for len(claimed) > 0 {
			<-claimed
		}
		f(t, s)
	})
}

func (c stopCluster) send(via string, req coordinator.WriteRequest) error {
	ctx, cancel := context.WithTimeout(c.Ctx, 30*time.Second)
	defer cancel()
	req.Keyspace, req.Key = "ks", []byte("k")
	_, err := c.Node(via).Requests().Write(ctx, req)
	return err
}

func (c stopCluster) increment(via string) error {
	return c.send(via, coordinator.WriteRequest{Operation: true, Value: causal.Value{Bytes: []byte(`{"add":{"tea":1}}`)}})
}

// nextClaim waits until a node is granted a claim, and returns that node.
func (c stopCluster) nextClaim() string {
	c.Helper()
	select {
	case id := <-c.claimed:
		return id
	case <-time.After(time.Second):
		c.Fatal("no write was claimed")
		return ""
	}
}

func (c stopCluster) stop(id string) {
	c.Helper()
	began := time.Now()
	if err := c.Cluster.Stop(c.Ctx, id); err != nil || time.Since(began) > 6*time.Second {
		c.Errorf("stopping %s took %v with error %v, want at most 6s", id, time.Since(began), err)
	}
}

// A node that stops gracefully answers the writes that it has claimed, and others take the rest.
func TestStopAnswersClaimedWrites(t *testing.T) {
	for name, write := range map[string]func(c stopCluster) error{
		"put": func(c stopCluster) error {
			return c.send(c.outsider, coordinator.WriteRequest{Value: causal.Value{Bytes: []byte(cartOf(1))}})
		},
		"operation": func(c stopCluster) error { return c.increment(c.outsider) },
		"batch": func(c stopCluster) error {
			req := coordinator.WriteRequest{Keyspace: "ks", Key: []byte("k"), Value: causal.Value{Bytes: []byte(cartOf(1))}}
			r := c.Node(c.outsider).Requests().WriteMany(c.Ctx, []coordinator.WriteRequest{req}, coordinator.BatchOptions{})[0]
			if r.Alone {
				return c.send(c.outsider, req)
			}
			return r.Err
		},
	} {
		for _, writers := range testenv.Sample(2, []int{50, 1}) {
			t.Run(fmt.Sprint(name, "/", writers), func(t *testing.T) {
				withStopCluster(t, func(t *testing.T, c stopCluster) {
					var wg sync.WaitGroup
					for i := range writers {
						wg.Go(func() {
							time.Sleep(time.Duration(i) * 3 * time.Millisecond)
							if err := write(c); err != nil {
								t.Errorf("write %d: %v", i, err)
							}
						})
					}
					c.stop(c.nextClaim())
					wg.Wait()
					if name == "operation" {
						c.wantCount(1+writers, 1+writers)
					}
				})
			})
		}
	}
}

func (c stopCluster) wantCount(least, most int) {
	c.Helper()
	got := c.Get(Call{Via: c.outsider, Keyspace: "ks", Key: "k"})
	var cart struct{ Items map[string]int }
	if err := json.Unmarshal(got.Value.Bytes, &cart); err != nil || cart.Items["tea"] < least || cart.Items["tea"] > most {
		c.Errorf("got %s, want %d to %d teas", got.Value.Bytes, least, most)
	}
}

// A stop does not wait until the deadline of a write that the node has passed on to a slow node.
func TestStopAbandonsSlowForward(t *testing.T) {
	withStopCluster(t, func(t *testing.T, c stopCluster) {
		var wg sync.WaitGroup
		defer wg.Wait()
		via := c.primaries[1]
		wg.Go(func() {
			if err := c.increment(via); !isCode(err, problem.QuorumUnmet) {
				t.Errorf("got %v, want quorum_unmet", err)
			}
		})
		holder := c.nextClaim()
		c.Network.Hold(holder)
		defer c.Network.Release(holder)
		c.stop(via)
	})
}

// Operations that still wait in the queue when the node gives up have stored nothing there, so
// another node applies them.
func TestStopHandsOverQueuedOperations(t *testing.T) {
	withStopCluster(t, func(t *testing.T, c stopCluster) {
		// Every batch waits for its read quorum, so the queue outlasts the stop.
		host, slow := c.primaries[0], peer.Faults{MinDelay: 200 * time.Millisecond, MaxDelay: 201 * time.Millisecond}
		for _, id := range c.primaries[1:] {
			c.Network.SetLink(id, host, slow)
		}
		const writers = 900
		var wg sync.WaitGroup
		var unknown atomic.Int64
		for range writers {
			wg.Go(func() {
				if err := c.increment(c.outsider); isCode(err, problem.QuorumUnmet) {
					unknown.Add(1)
				} else if err != nil {
					t.Error(err)
				}
			})
		}
		for range writers {
			c.nextClaim()
		}
		c.stop(host)
		wg.Wait()
		if n := unknown.Load(); n > 2*64 {
			t.Errorf("%d operations have an unknown outcome, want at most two batches", n)
		}
		c.wantCount(1+writers-int(unknown.Load()), 1+writers)
	})
}
