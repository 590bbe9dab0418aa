package resolvers

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
)

// actionTimeout limits how long an operator's action waits for each member.
const actionTimeout = 3 * time.Second

// applyAction performs a cluster-wide resolver action on this node.
func (r *Resolvers) applyAction(m *wire.ResolverAct) (*wire.ResolverActReply, error) {
	v := r.settings.Catalog.View()
	ks, ok := v.Keyspace(m.Keyspace)
	if !ok {
		return nil, &problem.Error{Code: problem.KeyspaceUnknown, Detail: "the keyspace does not exist on this node", Retryable: true}
	}
	switch m.Act {
	case wire.ActRelease:
		p := replica.PolicyOf(v, ks)
		if p.Module != m.SHA256 {
			return nil, &problem.Error{Code: problem.Conflict, Detail: "another version is active here", Retryable: true}
		}
		was, err := r.settings.Merger.Release(p)
		return &wire.ResolverActReply{Done: was}, err
	case wire.ActShadow:
		if err := r.settings.Merger.StartShadow(m.Keyspace, m.SHA256); err != nil {
			return nil, &problem.Error{Code: problem.Overloaded, Detail: err.Error(), Retryable: true}
		}
		return &wire.ResolverActReply{Done: true}, nil
	case wire.ActShadowStop:
		return &wire.ResolverActReply{Done: r.settings.Merger.StopShadow(m.Keyspace)}, nil
	case wire.ActShadowReport:
		report, ok := r.settings.Merger.Shadow(m.Keyspace)
		if !ok {
			return &wire.ResolverActReply{}, nil
		}
		b, err := json.Marshal(report)
		return &wire.ResolverActReply{Done: true, Report: b}, err
	}
	return nil, &problem.Error{Code: problem.BadRequest, Detail: "unknown resolver action"}
}

// broadcastAction runs an action concurrently on all members, including this node. The results are
// in member order.
func (r *Resolvers) broadcastAction(ctx context.Context, m *wire.ResolverAct) []peer.Result[*wire.ResolverActReply] {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	send := peer.TransportFunc(func(ctx context.Context, member string, _ wire.Message) (wire.Message, error) {
		if member == r.settings.Self {
			return r.applyAction(m)
		}
		return r.settings.Transport.Call(ctx, member, m)
	})
	return peer.Broadcast[*wire.ResolverActReply](ctx, send, cluster.IDs(r.settings.Catalog.View().Members), m)
}

// Release lifts the quarantine of the active version on all nodes. An unreachable node lifts it
// when it receives the updated metadata.
func (r *Resolvers) Release(ctx context.Context, keyspace string) (schema.ResolverRelease, error) {
	v := r.settings.Catalog.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return schema.ResolverRelease{}, coordinator.UnknownKeyspace(keyspace)
	}
	p := replica.PolicyOf(v, ks)
	if p.Conflict != config.PolicyResolver || p.Module == ([32]byte{}) {
		return schema.ResolverRelease{}, &problem.Error{Code: problem.NotFound, Detail: "the keyspace has no resolver"}
	}
	out := schema.ResolverRelease{Released: []string{}}
	for _, a := range r.broadcastAction(ctx, &wire.ResolverAct{Act: wire.ActRelease, Keyspace: keyspace, SHA256: p.Module}) {
		switch {
		case a.Err != nil:
			r.settings.Logger.Warn("failed to release the resolver on a member", "keyspace", keyspace, "member", a.Node, "err", a.Err)
			out.Unheard = append(out.Unheard, a.Node)
		case a.Reply.Done:
			out.Released = append(out.Released, a.Node)
		}
	}
	slices.Sort(out.Released)
	// Update the metadata last. It also lifts the quarantine, so a member that received it first
	// could no longer report that it had one.
	if err := r.settings.Bindings.Release(ctx, keyspace); err != nil {
		return out, coordinator.MetadataError(err)
	}
	return out, nil
}
