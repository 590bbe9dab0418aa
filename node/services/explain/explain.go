// Package explain shows where a key is, what each node has of it, and how a read would merge that. It serves the
// command "dynamo kv explain" and the console.
package explain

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
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
)

// Explainer collects the copies of a key from all nodes. All fields are required. It is safe for concurrent use.
type Explainer struct {
	Coordinator *coordinator.Coordinator
	Self        string
	// Disk is the identity of this node's disk, which can change until the node is ready.
	Disk      func() causal.NodeID
	Transport coordinator.Transport
	Logger    *slog.Logger
}

// Explain returns the copies of a key on all primaries and in all hints, and the result of reading
// them together.
func (x *Explainer) Explain(ctx context.Context, keyspace string, key []byte) (schema.Explanation, error) {
	reading, err := x.Coordinator.Open(keyspace, key, coordinator.Options{})
	if err != nil {
		return schema.Explanation{}, err
	}
	defer reading.Close()
	loc := locate(&reading)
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
	for i, rows := range x.inspectAll(ctx, &reading) {
		for _, row := range rows {
			maps.Copy(pasts, row.pasts)
			if d, past, ok := row.object.SoleVersion(); ok {
				pasts[d.String()] = replica.FormatDots(past)
			}
			if i < len(reading.Primaries()) || row.HintFor != "" {
				e.Replicas = append(e.Replicas, row.ExplainReplica)
				all = all.JoinTraced(row.object)
			}
		}
	}
	for _, r := range e.Replicas {
		for i, v := range r.Versions {
			r.Versions[i].Expired = v.Expired || (!v.Expires.IsZero() && v.Expires.UnixMilli() <= int64(reading.NowMs()))
			if len(v.Dots) == 1 && v.Replaced == nil {
				r.Versions[i].Replaced = pasts[v.Dots[0]]
			}
		}
	}
	e.Actors = x.actors(reading.View(), all.Context)
	all = reading.Visible(all)
	res, err := reading.Merge(ctx, all)
	if err != nil {
		return schema.Explanation{}, fmt.Errorf("explain: merge: %w", err)
	}
	e.Result = explainResult(&reading, res)
	e.Changes = explainChanges(all, res.Steps)
	if res.Long {
		e.Result.Replay = replay.Divergence(all)
	}
	return e, nil
}

// actors maps each actor in seen to the name of the node that owns the actor's disk.
func (x *Explainer) actors(v *cluster.View, seen causal.Context) map[string]string {
	out := make(map[string]string)
	for _, s := range seen {
		node := v.OwnerOf(s.Actor.Node)
		if s.Actor.Node == x.Disk() {
			// The metadata lists this node's disk only after it has connected to another member.
			node = x.Self
		}
		if node != "" {
			out[s.Actor.String()] = node
		}
	}
	return out
}

func locate(reading *coordinator.Reading) schema.Location {
	h := ring.Hash(reading.Target().Keyspace, reading.Target().Key)
	return schema.Location{
		Hash: fmt.Sprintf("%016x", h), Partition: uint32(reading.View().Ring.Partition(h)), PreferenceList: reading.Nodes(), N: reading.Keyspace().N,
	}
}

// Locate returns the partition and preference list of a key.
func (x *Explainer) Locate(keyspace string, key []byte) (schema.Location, error) {
	reading, err := x.Coordinator.Open(keyspace, key, coordinator.Options{})
	if err != nil {
		return schema.Location{}, err
	}
	defer reading.Close()
	return locate(&reading), nil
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
func (x *Explainer) inspectAll(ctx context.Context, reading *coordinator.Reading) [][]inspected {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	nodes := reading.Nodes()
	out := make([][]inspected, len(nodes))
	concurrent.ForEach(len(nodes), len(nodes), func(i int) { out[i] = x.inspect(ctx, reading, nodes[i], i < len(reading.Primaries())) })
	return out
}

// inspect returns the replica of one node, followed by its hints.
func (x *Explainer) inspect(ctx context.Context, reading *coordinator.Reading, id string, primary bool) []inspected {
	own := inspected{ExplainReplica: schema.ExplainReplica{Node: id, Role: "fallback", Context: map[string]uint64{}, Versions: []schema.ExplainVersion{}}}
	if primary {
		own.Role = "primary"
	}
	reply, err := peer.Call[*wire.InspectReply](ctx, x.Transport, id, &wire.Inspect{Target: reading.Target()})
	if err != nil {
		own.Error = err.Error()
		return []inspected{own}
	}
	own.Reachable = true
	own.pasts = x.pasts(ctx, reading, id)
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
func (x *Explainer) pasts(ctx context.Context, reading *coordinator.Reading, id string) map[string][]string {
	var out map[string][]string
	if m, err := peer.Call[*wire.PastsReply](ctx, x.Transport, id, &wire.Pasts{Target: reading.Target()}); err == nil {
		if err := json.Unmarshal(m.Report, &out); err != nil {
			x.Logger.Warn("failed to read the dots that siblings replaced", "node", id, "err", err)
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
		Dots: coordinator.DotStrings(v.Label), Live: coordinator.DotStrings(v.Live), Replaced: replaced(v), Time: time.UnixMilli(int64(v.TimeMs)).UTC(), Deleted: v.Deleted,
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

func explainResult(reading *coordinator.Reading, res conflict.Result) schema.ExplainResult {
	out := schema.ExplainResult{Siblings: res.Count, Status: 404}
	switch res.Kind {
	case conflict.Single:
		out.Status = 200
	case conflict.Conflict:
		out.Status = 300
	}
	if res.Long || coordinator.WaitsForNodes(res) {
		out.Status = 503
	}
	if !res.Deferred.Empty() {
		out.Deferred = new(coordinator.DotStrings(res.Deferred))
	}
	inexact := inexactReason(res)
	// A value that wins over a concurrent delete is inexact without a resolver call.
	if res.Merged == "" && res.Code == "" && inexact == "" {
		return out
	}
	module := reading.Policy().Module
	out.Merge = &schema.ExplainMerge{
		Resolver: hex.EncodeToString(module[:]), Outcome: cmp.Or(coordinator.FailureCode(res), "merged"), Fuel: res.Fuel, Micros: micros(res.Duration),
		Inexact: inexact, Detail: cmp.Or(res.Detail, inexactDetail(inexact)), Output: res.Output,
	}
	if res.Code == "" && res.Lack != causal.MissingNone {
		out.Merge.WithoutAncestor = res.Lack.String()
	}
	return out
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
