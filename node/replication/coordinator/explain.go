package coordinator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"time"
	"unicode/utf8"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// explainDots bounds the dots shown for one version.
const explainDots = 64

// Explain returns the copies of a key on all primaries and in all hints, and the result of reading
// them together.
func (c *Coordinator) Explain(ctx context.Context, keyspace string, key []byte) (schema.Explanation, error) {
	p, err := c.open(keyspace, key, Options{})
	if err != nil {
		return schema.Explanation{}, err
	}
	defer c.end(p.Generation)
	explainer := explainer{self: c.settings.Self, disk: c.settings.Disk, transport: c.settings.Transport, logger: c.settings.Logger}
	loc := locate(p)
	e := schema.Explanation{
		Keyspace: keyspace, Hash: loc.Hash, Partition: loc.Partition,
		PreferenceList: loc.PreferenceList, Replicas: []schema.ExplainReplica{},
	}
	if utf8.Valid(key) {
		e.Key = string(key)
	} else {
		e.KeyBase64 = key
	}
	// all is the join of the primaries and the hints. A fallback's own replica is left out, as in a read.
	var all causal.Object
	pasts := make(map[string][]string)
	for i, rows := range explainer.inspectAll(ctx, p) {
		for _, row := range rows {
			maps.Copy(pasts, row.pasts)
			if d, past, ok := row.object.SoleVersion(); ok {
				pasts[d.String()] = replica.FormatDots(past)
			}
			if i < len(p.Primaries()) || row.HintFor != "" {
				e.Replicas = append(e.Replicas, row.ExplainReplica)
				all = all.JoinTraced(row.object)
			}
		}
	}
	for _, r := range e.Replicas {
		for i, v := range r.Versions {
			r.Versions[i].Expired = v.Expired || (!v.Expires.IsZero() && v.Expires.UnixMilli() <= int64(p.NowMs))
			if len(v.Dots) == 1 && v.Replaced == nil {
				r.Versions[i].Replaced = pasts[v.Dots[0]]
			}
		}
	}
	e.Actors = explainer.actors(p.View, all.Context)
	all = p.Visible(all)
	p.Policy = c.readerPolicy(p)
	res := c.settings.Merger.Merge(ctx, conflict.PathExplain, p.Policy, p.Target.Key, all)
	if res.Code == string(resolver.CodeCanceled) && ctx.Err() != nil {
		return schema.Explanation{}, fmt.Errorf("explain: merge: %w", ctx.Err())
	}
	e.Result = explainResult(p, res)
	e.Changes = explainChanges(all, res.Steps)
	if res.Long {
		e.Result.Replay = replay.Divergence(all)
		c.checkpoints.startIfNeeded(p, all)
	}
	return e, nil
}

// explainer collects the copies of a key from all nodes, for Explain.
type explainer struct {
	self      string
	disk      func() causal.NodeID
	transport Transport
	logger    *slog.Logger
}

// actors maps each actor in seen to the name of the node that owns the actor's disk.
func (x explainer) actors(v *cluster.View, seen causal.Context) map[string]string {
	out := make(map[string]string)
	for _, s := range seen {
		node := v.OwnerOf(s.Actor.Node)
		if s.Actor.Node == x.disk() {
			// The metadata lists this node's disk only after it has connected to another member.
			node = x.self
		}
		if node != "" {
			out[s.Actor.String()] = node
		}
	}
	return out
}

func locate(p requestPlan) schema.Location {
	h := ring.Hash(p.Target.Keyspace, p.Target.Key)
	return schema.Location{
		Hash: fmt.Sprintf("%016x", h), Partition: uint32(p.View.Ring.Partition(h)), PreferenceList: p.List, N: p.Keyspace.N,
	}
}

// Locate returns the partition and preference list of a key.
func (c *Coordinator) Locate(keyspace string, key []byte) (schema.Location, error) {
	p, err := c.open(keyspace, key, Options{})
	if err != nil {
		return schema.Location{}, err
	}
	defer c.end(p.Generation)
	return locate(p), nil
}

// inspected is one copy of a key on one node: its replica or a hint.
type inspected struct {
	schema.ExplainReplica
	object causal.Object
	// pasts maps each sibling to the dots that it has superseded, as far as the node has cached them.
	pasts map[string][]string
}

// inspectAll asks every node of the preference list, in its order. It uses at most half of the
// remaining time, so that an unresponsive node leaves time for the merge.
func (x explainer) inspectAll(ctx context.Context, p requestPlan) [][]inspected {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	out := make([][]inspected, len(p.List))
	concurrent.ForEach(len(p.List), len(p.List), func(i int) { out[i] = x.inspect(ctx, p, p.List[i], i < len(p.Primaries())) })
	return out
}

// inspect returns the replica of one node, followed by its hints.
func (x explainer) inspect(ctx context.Context, p requestPlan, id string, primary bool) []inspected {
	own := inspected{ExplainReplica: schema.ExplainReplica{Node: id, Role: "fallback", Context: map[string]uint64{}, Versions: []schema.ExplainVersion{}}}
	if primary {
		own.Role = "primary"
	}
	reply, err := peer.Call[*wire.InspectReply](ctx, x.transport, id, &wire.Inspect{Target: p.Target})
	if err != nil {
		own.Error = err.Error()
		return []inspected{own}
	}
	own.Reachable = true
	own.pasts = x.pasts(ctx, p, id)
	rows := []inspected{own.with("", reply.Own)}
	for _, h := range reply.Hints {
		row := own
		row.Role = "fallback"
		rows = append(rows, row.with(h.For, h.Object))
	}
	return rows
}

// pasts asks a node which dots the siblings have superseded. It returns nil if the node cannot
// tell.
func (x explainer) pasts(ctx context.Context, p requestPlan, id string) map[string][]string {
	var out map[string][]string
	if m, err := peer.Call[*wire.PastsReply](ctx, x.transport, id, &wire.Pasts{Target: p.Target}); err == nil {
		if err := json.Unmarshal(m.Report, &out); err != nil {
			x.logger.Warn("failed to read the dots that siblings replaced", "node", id, "err", err)
		}
	}
	return out
}

// with returns i with the description of an encoded object.
func (i inspected) with(hintFor string, object []byte) inspected {
	i.HintFor = hintFor
	o, err := causal.DecodeObject(object)
	if err != nil {
		i.Error = err.Error()
		return i
	}
	i.object = o
	i.Context = make(map[string]uint64, len(o.Context))
	for _, s := range o.Context {
		i.Context[s.Actor.String()] = s.Counter
	}
	i.Versions = make([]schema.ExplainVersion, 0, len(o.Versions))
	for _, v := range o.Versions {
		i.Versions = append(i.Versions, explainVersion(v))
	}
	for _, v := range o.DecodePast().Past {
		i.Past = append(i.Past, explainVersion(v))
	}
	return i
}

func explainVersion(v causal.Version) schema.ExplainVersion {
	sum := sha256.Sum256(v.Bytes)
	e := schema.ExplainVersion{
		Dots: dotStrings(v.Label), Live: dotStrings(v.Live), Replaced: replaced(v), Time: time.UnixMilli(int64(v.TimeMs)).UTC(), Deleted: v.Deleted,
		Size: len(v.Bytes), SHA256: hex.EncodeToString(sum[:]), ContentType: v.ContentType,
	}
	if v.History != nil {
		e.Kind = v.Change().Kind.String()
		e.Deferred = v.Deferred()
	}
	if v.ExpiresMs != 0 {
		e.Expires = time.UnixMilli(int64(v.ExpiresMs)).UTC()
		e.Expired = v.Expired
	}
	if v.Resolver.Epoch > 0 {
		e.Resolver = hex.EncodeToString(v.Resolver.SHA256[:])
	}
	return e
}

// replaced are the dots that the writer of v had seen, nil if that is not known.
func replaced(v causal.Version) []string {
	if v.History == nil {
		return nil
	}
	return replica.FormatDots(v.History.Before(v.Label))
}

func dotStrings(s causal.Dots) []string {
	ds := s.List(explainDots)
	out := make([]string, len(ds))
	for i, d := range ds {
		out[i] = d.String()
	}
	return out
}

func explainResult(p requestPlan, res conflict.Result) schema.ExplainResult {
	out := schema.ExplainResult{Siblings: res.Count, Status: 404}
	switch res.Kind {
	case conflict.Single:
		out.Status = 200
	case conflict.Conflict:
		out.Status = 300
	}
	if res.Long || waitsForNodes(res) {
		out.Status = 503
	}
	if !res.Deferred.Empty() {
		out.Deferred = new(dotStrings(res.Deferred))
	}
	inexact := inexactReason(res)
	// A value that wins over a concurrent delete is inexact without a resolver call.
	if res.Merged == "" && res.Code == "" && inexact == "" {
		return out
	}
	out.Merge = &schema.ExplainMerge{
		Resolver: hex.EncodeToString(p.Policy.Module[:]), Outcome: cmp.Or(failureCode(res), "merged"), Fuel: res.Fuel, Micros: micros(res.Duration),
		Inexact: inexact, Detail: cmp.Or(res.Detail, inexactDetail(inexact)), Output: res.Output,
	}
	if res.Code == "" && res.Lack != causal.MissingNone {
		out.Merge.WithoutAncestor = res.Lack.String()
	}
	return out
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
