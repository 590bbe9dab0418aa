package drill

// This file has the drills on puts without a context, which merge rules take only for a key without a value.

import (
	"errors"
	"fmt"
	"slices"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/sim/oracle"
)

// uniteBlindPuts activates the same rules in a module that the nodes do not know as merge rules. Like any user's module,
// it then merges a put without a context with the key's value.
func (s *stage) uniteBlindPuts() {
	module, _ := s.opts.Builtins("json-merge")
	emptyCustomSection := []byte{0, 2, 1, 'x'}
	upload := schema.Upload{Module: slices.Concat(module, emptyCustomSection), Config: []byte(oracle.Rules)}
	s.MustDo(s.Node(s.IDs[0]).Resolvers().Upload(s.Ctx, oracle.Keyspace, upload))
	s.Wait(detectionDelay)
}

func (a *account) expectContextRequired(via int, req coordinator.WriteRequest) {
	resp, err := a.TryWrite(a.nodes[via], req)
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.ContextRequired {
		a.Errorf("%s via %s with %+v: got mark %q, %v; want context_required", req.Value.Bytes, a.nodes[via], req.Options, resp.Inexact, err)
	}
}

// putNeedsContext sends puts over a value through each primary and a node without the key.
func putNeedsContext(a *account) {
	creation := a.put(countOf(10))
	a.write(0, creation, "")
	a.add(0, 1)
	for via := range a.nodes {
		a.expectContextRequired(via, a.put(countOf(2)))
		a.expectContextRequired(via, unkeyed(creation)) // its client may mean to set the value again
		a.write(via, creation, "")
	}
	a.expect(countOf(11))
}

// putNeedsContextAtLaggingNode runs the key's queue on a node that has missed the value, with each kind of quorum.
func putNeedsContextAtLaggingNode(a *account) {
	for i, options := range []coordinator.Options{{}, {R: 1, W: 1}, {PrimariesOnly: true}} {
		a.key, a.nodes = a.pickKey(oracle.Keyspace, i+1)
		a.nodes[0], a.nodes[atStaleNode] = a.nodes[atStaleNode], a.nodes[0]
		a.options = coordinator.Options{}
		a.keepStale()
		a.update(countOf(60), 0)
		a.Wait(deliveryTime)
		a.options = options
		a.expectContextRequired(atStaleNode, a.put(countOf(30)))
		a.Intercept(nil)
		a.expect(countOf(60))
	}
}

// creationAtIsolatedNode sends a put to a node that has missed the delete of the key, and reaches no other. It must not
// say that the key has a value, because its client would give up instead of trying the next node.
func creationAtIsolatedNode(a *account) {
	a.create(countOf(1))
	a.cutOff(0)
	a.write(1, a.deletion(a.context(1)), "")
	for _, options := range []coordinator.Options{{}, {PrimariesOnly: true}} {
		a.options = options
		a.expectRefusal(0, a.put(countOf(2)))
		a.expectRefusal(0, unkeyed(a.put(countOf(2))))
	}
	a.write(1, a.put(countOf(3)), "")
	a.expect(countOf(3))
}

// keyIsCreatedOnTwoSides stores a put on a side of a network partition that lacks the key's value.
func keyIsCreatedOnTwoSides(a *account) {
	a.isolateFirst()
	for via, mark := range []string{partialMark, ""} {
		a.write(via, a.put(fmt.Sprintf(`{"items":["%d"]}`, via)), mark)
	}
	a.expectMark("")
	a.expect(`{"items":["0","1"]}`)
}

// strictQueuedRetryIsNotMarked is like strictRetryIsNotMarked, for a creation and the other writes that use the key's queue.
func strictQueuedRetryIsNotMarked(a *account) {
	a.options = coordinator.Options{PrimariesOnly: true}
	conditional := a.put(countOf(5))
	conditional.IfMatch, conditional.R = "*", coordinator.QuorumAll
	for _, req := range []coordinator.WriteRequest{a.put(countOf(1)), a.operation(`{"add":{"count":1}}`), conditional, a.deletion("")} {
		a.write(0, req, "")
		a.Wait(deliveryTime)
		a.block(wire.KindRead)
		if !a.write(0, req, "").Replayed {
			a.Errorf("the retry of %s is no replay", req.IdempotencyKey)
		}
		a.block()
	}
}
