package coordinator

// A node that has missed an upload, or has just started, needs seconds to fetch and compile the keyspace's resolver.
// Meanwhile it leaves the resolver's work on writes to the nodes that have the module:
//
//	the node                               it
//	-------------------------------------  -------------------------------------------------------------
//	must check a client's write            asks another node to do that
//	is a primary for a client's write      offers the write to the other primaries first
//	gets a forwarded write                 refuses it, so that the sender asks the next primary
//
// It waits for its compiler only if no other node can help.

import (
	"context"
	"errors"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/schema"
)

// maxCheckers limits the nodes that are asked to check one write.
const maxCheckers = 3

var errModulePending = errors.New(schema.StillCompiling)

func (c *Coordinator) isModulePending(p *requestPlan) bool {
	isPending, _ := c.settings.Merger.Pending(p.Policy.Module)
	return isPending
}

// checkModule refuses a forwarded write while this node lacks the key's resolver. The last reachable primary accepts,
// and waits for its compiler: after a restart of all of them, the write would otherwise fail.
func (c *Coordinator) checkModule(p *requestPlan) error {
	if !c.isModulePending(p) {
		return nil
	}
	primaries := c.peers.Reachable(p.Primaries())
	position := slices.Index(primaries, c.settings.Self)
	hasSuccessor := position >= 0 && position < len(primaries)-1
	if !hasSuccessor {
		return nil
	}
	return resolverNotReady(errModulePending)
}

// awaitModule reports whether a step that has failed with err should be repeated, because the module has been
// loaded since.
func (w *write) awaitModule(err error) bool {
	if !w.lacksModule || refusalCode(err) != problem.NotReady {
		return false
	}
	_, err = w.c.settings.Merger.Load(w.ctx, w.p.Policy.Module)
	w.lacksModule = err != nil
	return err == nil
}

// checkElsewhere has another node check the write, if this one lacks the module. isChecked is false if none has. always
// is as in wire.CheckWrite.
func (w *write) checkElsewhere(always bool) (isChecked bool, refusal error) {
	c, p := w.c, &w.p
	if !w.lacksModule {
		return false, nil
	}
	m := &wire.CheckWrite{Target: p.Target, Module: p.Policy.Module, Operation: !w.holdsValue(), Always: always}
	if w.holdsValue() {
		m.Value = w.Value
	}
	nodes := c.peers.Nearest(c.peers.Reachable(slicesx.Except(p.List, c.settings.Self)))
	for _, node := range nodes[:min(len(nodes), maxCheckers)] {
		ctx, cancel := context.WithTimeout(w.ctx, c.peers.HedgeDelay(node))
		_, err := c.settings.Transport.Call(ctx, node, m)
		cancel()
		if err == nil {
			return true, nil
		}
		if code := calls.AsProblem(err).Code; code == problem.ValueRefused || code == problem.MethodNotAllowed {
			return true, err
		}
	}
	return false, nil
}

// HandleCheckWrite checks a write for a node that lacks the module.
func (c *Coordinator) HandleCheckWrite(ctx context.Context, m *wire.CheckWrite) (wire.Message, error) {
	p, err := c.planForwarded(0, m.Target, Options{})
	if err != nil {
		return nil, err
	}
	if p.Policy.Module != m.Module || !c.settings.Merger.Loaded(m.Module) {
		return nil, resolverNotReady(errModulePending)
	}
	w := write{c: c, ctx: ctx, p: p, change: change{WriteRequest: WriteRequest{Key: m.Key, Value: m.Value}}}
	if m.Operation {
		err = w.checkUpdateFunction()
	} else {
		err = w.checkValueHere(m.Always)
	}
	if err != nil {
		return nil, AsError(err)
	}
	return &wire.Ack{}, nil
}
