package drill

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"sync"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// runDrills lists the drills for batches whose writes go through the queues of their keys. Node 0 has the counter's queue.
func runDrills() []Drill {
	drill := func(name string, play func(*counter)) Drill {
		return counterDrill(name, func(c *counter) {
			c.Wait(10 * time.Second) // new disks count after their first anti-entropy pass
			c.send(0, incrementRequest("first"), http.StatusNoContent)
			c.query = ""
			play(c)
		}, withInterceptionAndLongContexts)
	}
	return []Drill{
		drill("run-at-lagging-host", runAtLaggingHost),
		drill("run-is-retried", runIsRetried),
		drill("run-loses-reply", runLosesReply),
		drill("run-loses-replicas", runLosesReplicas),
		drill("run-is-handed-back", runIsHandedBack),
		drill("put-survives-batch-delete", putSurvivesBatchDelete),
	}
}

// line returns a write of the counter with an idempotency key. An empty operation makes it a delete.
func (c *counter) line(name, operation string) coordinator.WriteRequest {
	req := coordinator.WriteRequest{Keyspace: oracle.Keyspace, Key: []byte(path.Base(c.path)), IdempotencyKey: name}
	req.Value.Deleted = true
	if operation != "" {
		req.Value = causal.Value{Bytes: []byte(operation), ContentType: "application/json"}
		req.Operation = true
	}
	return req
}

func addition(n int) string { return fmt.Sprintf(`{"add":{"count":%d}}`, n) }

// sendRun sends writes through node 1 as the batch route does. All of them must succeed.
func (c *counter) sendRun(reqs ...coordinator.WriteRequest) []coordinator.Result {
	ctx, cancel := context.WithTimeout(c.Ctx, c.limits.MaxTimeout)
	defer cancel()
	results := c.Node(c.nodes[1]).Requests().WriteMany(ctx, reqs, coordinator.BatchOptions{})
	c.Intercept(nil)
	for i := range results {
		r := &results[i]
		if r.Alone {
			r.Answer, r.Err = c.TryWrite(c.nodes[1], reqs[i])
		}
		if r.Err != nil {
			c.Errorf("write %s: %v", reqs[i].IdempotencyKey, r.Err)
		}
	}
	return results
}

// loseUnless loses all messages to and from a node, except probes and those of the given kinds.
func (c *counter) loseUnless(node int, kinds ...wire.Kind) {
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		isAffected := r.From != r.To && (r.From == c.nodes[node] || r.To == c.nodes[node])
		if isAffected && r.Message.Kind() != wire.KindPing && !slices.Contains(kinds, r.Message.Kind()) {
			return nil, errBusy()
		}
		return r.Send()
	})
}

// runAtLaggingHost deletes a value that the host has missed, and cannot fetch.
func runAtLaggingHost(c *counter) {
	token := c.get(1, 1)
	c.loseUnless(0, wire.KindRuns, wire.KindClaim)
	c.put(1, token, 10)
	c.sendRun(c.line("a", ""), c.line("b", addition(2)))
	c.Converge()
	c.get(2, 2)
}

// runIsRetried repeats a run after a later write, and then reuses one of its idempotency keys.
func runIsRetried(c *counter) {
	run := []coordinator.WriteRequest{c.line("a", addition(1)), c.line("b", ""), c.line("c", addition(2))}
	c.sendRun(run...)
	c.send(2, incrementRequest("later"), http.StatusNoContent)
	for i, r := range c.sendRun(run...) {
		if r.Alone || !r.Answer.Replayed {
			c.Errorf("retry of write %d: got %+v, want a replay in the batch", i, r)
		}
	}
	run[2] = c.line("c", addition(5))
	if r := c.Node(c.nodes[1]).Requests().WriteMany(c.Ctx, run, coordinator.BatchOptions{})[2]; r.Err == nil {
		c.Errorf("another operation with a used key: got %+v, want a refusal", r)
	}
	c.get(2, 3)
}

// runLosesReply loses the reply of a host that has stored a run. The batch repeats the run, but not a write that the
// host has refused: after the later writes, that one would succeed.
func runLosesReply(c *counter) {
	loseReply := func() {
		var once sync.Once
		c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			reply, err := r.Send()
			if r.Message.Kind() == wire.KindRuns {
				once.Do(func() { reply, err = nil, errLost() })
			}
			return reply, err
		})
	}
	loseReply()
	for i, r := range c.sendRun(c.line("a", addition(1)), c.line("b", addition(2))) {
		if r.Answer.Replayed {
			c.Errorf("write %d is marked as a retry", i)
		}
	}
	c.Wait(detectionDelay)
	c.send(0, oracle.Request{Method: http.MethodPut, Context: c.get(2, 4), Body: []byte(`{"count":"text"}`)}, http.StatusNoContent)

	loseReply()
	c.Node(c.nodes[1]).Requests().WriteMany(c.Ctx, []coordinator.WriteRequest{c.line("refused", addition(1)), c.line("d", "")}, coordinator.BatchOptions{})
	c.get(2, 0)
}

// runLosesReplicas repeats a long run of which the other nodes have the value, but no receipts. The numbers of its
// operations have gaps, so the object can remember only some of them.
func runLosesReplicas(c *counter) {
	var run []coordinator.WriteRequest
	for i := range 2 * causal.MaxNumberRuns {
		run = append(run, c.line(fmt.Sprint("batch/", 2*i), addition(1)))
	}
	c.loseUnless(0, wire.KindRuns, wire.KindClaim, wire.KindRead, wire.KindReadMany, wire.KindReceiptsCheck)
	c.Node(c.nodes[1]).Requests().WriteMany(c.Ctx, run, coordinator.BatchOptions{})
	c.Get(sim.Call{Via: c.nodes[1], Keyspace: oracle.Keyspace, Key: path.Base(c.path), Options: coordinator.Options{R: coordinator.QuorumAll}})
	c.Wait(time.Second) // for the read repair
	c.Crash(c.nodes[0], 0)
	c.Wait(detectionDelay)
	c.sendRun(run...)
	c.get(2, 1+len(run))
}

// runIsHandedBack has a host that cannot run the first write of a run. The delete after it must wait.
func runIsHandedBack(c *counter) {
	// The host gets this operation without its receipt. It then cannot tell whether id/07 is the same one.
	c.loseUnless(0)
	c.send(1, incrementRequest("id/7"), http.StatusNoContent)
	c.loseUnless(0, wire.KindRuns, wire.KindClaim, wire.KindRead, wire.KindApply)
	for i, r := range c.sendRun(c.line("id/07", addition(5)), c.line("b", "")) {
		if r.Answer.Replayed {
			c.Errorf("write %d is marked as a retry", i)
		}
	}
	c.get(2, 0)
}

// putSurvivesBatchDelete stores a put on another primary, while a delete is on its way back from its host.
func putSurvivesBatchDelete(c *counter) {
	token := c.get(2, 1)
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		reply, err := r.Send()
		if r.Message.Kind() == wire.KindRuns && r.To == c.nodes[0] {
			c.put(2, token, 5)
		}
		return reply, err
	})
	other := c.line("b", "")
	other.Key = []byte("other")
	if r := c.sendRun(c.line("a", ""), other)[0]; r.Alone || r.Answer.Inexact != "concurrent-delete" {
		c.Errorf("got %+v, want a marked delete in the batch", r)
	}
}

// errBusy is the refusal of a node that stays reachable.
func errBusy() error {
	return &problem.Error{Code: problem.Overloaded, Detail: "refused by the drill", Retryable: true}
}
