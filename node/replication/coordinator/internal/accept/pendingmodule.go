package accept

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
	"dynamo/node/model/kv"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/schema"
)

// maxCheckers limits the nodes that are asked to check one write.
const maxCheckers = 3

var errModulePending = errors.New(schema.StillCompiling)

func (a *Gate) isModulePending(p *plan.Request) bool {
	isPending, _ := a.Merger.Pending(p.Policy.Module)
	return isPending
}

// checkModule refuses a forwarded write while this node lacks the key's resolver. The last reachable primary accepts,
// and waits for its compiler: after a restart of all of them, the write would otherwise fail.
func (a *Gate) checkModule(p *plan.Request) error {
	if !a.isModulePending(p) {
		return nil
	}
	primaries := a.Peers.Reachable(p.Primaries())
	position := slices.Index(primaries, a.Peers.Self)
	hasSuccessor := position >= 0 && position < len(primaries)-1
	if !hasSuccessor {
		return nil
	}
	return problems.ResolverNotReady(errModulePending)
}

// AwaitModule reports whether a step that has failed with err should be repeated, because the module has been
// loaded since.
func (a *Gate) AwaitModule(w *learn.State, err error) bool {
	if !w.LacksModule || problems.RefusalCode(err) != problem.NotReady {
		return false
	}
	_, err = a.Merger.Load(w.Ctx, w.Plan.Policy.Module)
	w.LacksModule = err != nil
	return err == nil
}

// checkElsewhere has another node check the write, if this one lacks the module. isChecked is false if none has. always
// is as in wire.CheckWrite.
func (a *Gate) checkElsewhere(w *learn.State, always bool) (isChecked bool, refusal error) {
	p := &w.Plan
	if !w.LacksModule {
		return false, nil
	}
	m := &wire.CheckWrite{Target: p.Target, Module: p.Policy.Module, Operation: !w.HoldsValue(), Always: always}
	if w.HoldsValue() {
		m.Value = w.Value
	}
	nodes := a.Peers.Nearest(a.Peers.Reachable(slicesx.Except(p.List, a.Peers.Self)))
	for _, node := range nodes[:min(len(nodes), maxCheckers)] {
		ctx, cancel := context.WithTimeout(w.Ctx, a.Peers.HedgeDelay(node))
		_, err := a.Peers.Transport.Call(ctx, node, m)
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
func (a *Gate) HandleCheckWrite(ctx context.Context, m *wire.CheckWrite) (wire.Message, error) {
	p, err := a.Planner.PlanForwarded(0, m.Target, kv.Options{})
	if err != nil {
		return nil, err
	}
	if p.Policy.Module != m.Module || !a.Merger.Loaded(m.Module) {
		return nil, problems.ResolverNotReady(errModulePending)
	}
	w := learn.State{Ctx: ctx, Plan: p, Change: classify.Change{Write: kv.Write{Key: m.Key, Value: m.Value}}}
	if m.Operation {
		err = a.checkUpdateFunction(&w)
	} else {
		err = a.checkValueHere(&w, m.Always)
	}
	if err != nil {
		return nil, problems.AsError(err)
	}
	return &wire.Ack{}, nil
}
