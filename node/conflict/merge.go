// Package conflict decides what stands for a key that holds several siblings: the keyspace's policy,
// the resolver behind it, the memoised view, and the collapse that bounds growth.
//
// Siblings are the truth and the merged value is a view: replicas keep and exchange siblings, and what
// a resolver makes of them is an answer to one read. So nodes that run different resolver versions
// disagree in answers at most, for as long as an activation takes, and never in state. Busy keys in
// keyspaces with ancestors are the exception: their writes are merged when they are stored, through
// [Merger.Resolver] and package replay.
package conflict

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"slices"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/internal/replay"
	"dynamo/resolver"
)

// Path says who asks for a merge; every path has a counter, so that one which bypasses the resolver
// shows.
type Path int

// The paths into Merge.
const (
	PathRead Path = iota
	PathCollapse
	PathTry
	PathExplain
	PathConflicts
	PathShadow
	PathWrite
	PathUpdate
	paths
)

// String is the path's name in metrics.
func (p Path) String() string {
	return [...]string{"read", "collapse", "try", "explain", "conflicts", "shadow", "write", "update"}[p]
}

// counts reports whether merges for this path can put a resolver into quarantine. Those for an operator do not: looking at a
// page would undo a release.
func (p Path) counts() bool { return p == PathRead || p == PathCollapse || p == PathWrite }

// Kind is what Merge came to.
type Kind int

// What a key's versions amount to.
const (
	// Absent: there are no versions.
	Absent Kind = iota
	// Deleted: only tombstones.
	Deleted
	// Single: one value.
	Single
	// Conflict: several siblings to show.
	Conflict
)

// Why a conflict was not merged, beside the resolver's own codes.
const (
	CodeNoResolver = "no_resolver"
	CodePending    = "pending"
	// CodeHistoryMissing: the siblings cannot be merged exactly.
	CodeHistoryMissing = "history_missing"
)

// Policy is what Merge needs to know of a keyspace. Take it from one View for a whole request.
type Policy struct {
	Keyspace      string
	Conflict      config.Policy
	MaxValueBytes int
	// Module is the active resolver's SHA-256, zero if none; Epoch orders it among its versions.
	Module [32]byte
	Epoch  uint64
	// Builtin is the name of the active resolver if it is a built-in one.
	Builtin string
	// Lawful says that the active version passed the law check: only then siblings may be collapsed.
	Lawful bool
	// Outcome is what the last law check of the active version came to, for people.
	Outcome string
	// Releases is how often the active version was released from quarantine.
	Releases uint64
	// Quiet says that all replicas hold the same and nothing is on its way: an ancestor that is missing now will never arrive.
	Quiet bool
	// Remembers says that versions are written with what their writers had seen.
	Remembers bool
}

// Result is what stands for a key.
type Result struct {
	Kind  Kind
	Value causal.Value
	// Siblings in canonical order, if Kind is Conflict.
	Siblings []causal.Value
	// Dots are those of each sibling, in the same order.
	Dots []causal.Dots
	// Count is the number of siblings behind the answer.
	Count int
	// Merged names the resolver (hex) if Value is a merge of Count siblings.
	Merged string
	// Lack says why a merge had to do without the ancestor of what it merged.
	Lack causal.Lack
	// Inexact is the reason why the merge is not exact, if there is one.
	Inexact string
	// Steps are the resolver calls of a merge with ancestors, in order. Only PathExplain records them.
	Steps []Step
	// Code and Detail say why siblings were not merged.
	Code, Detail string
	Fuel         uint64
	Duration     time.Duration
}

// Step is one merge of two values. The labels of A and B name the versions that they were made of.
type Step struct {
	Base   causal.Ancestor
	A, B   causal.Version
	Result causal.Value
	Failed bool
}

// Options configure a Merger.
type Options struct {
	Runtime *resolver.Runtime
	// Fetch returns a module's bytes from this disk or from any node that has them.
	Fetch func(ctx context.Context, sha [32]byte) ([]byte, error)
	// History returns the logged versions of a key. If it is nil, merges use only the object.
	History func(ctx context.Context, keyspace string, key []byte) replay.Log
	// ViewBytes bounds the memory of memoised views; too small a cache merges at every read.
	ViewBytes int
	Logger    *slog.Logger
	Now       func() time.Time
	// Patience bounds how long a read waits for a module that is still being fetched or compiled; 0: as long as its
	// deadline lets it.
	Patience time.Duration
	// Timeout is the wall-clock guard of a merge; 0: no merge that ran into it is held against its module.
	Timeout time.Duration
	// ThreadTime is the processor time of the calling thread; nil: as the system tells it.
	ThreadTime func() (d time.Duration, ok bool)
	// Keeper keeps quarantines over restarts; nil: nobody does.
	Keeper Keeper
}

// Merger turns siblings into answers. It is safe for concurrent use.
type Merger struct {
	o       Options
	modules *modules
	views   *views
	wards   *wards
	shadows shadows
	stats   stats
}

// New returns a Merger; Close it.
func New(o Options) *Merger {
	if o.ThreadTime == nil {
		o.ThreadTime = threadTime
	}
	return &Merger{o: o, modules: newModules(o), views: newViews(o.ViewBytes, o.Now), wards: newWards(o)}
}

// Close releases all modules and waits for compilations that are under way.
func (s *Merger) Close(ctx context.Context) error {
	s.closeShadows()
	return s.modules.close(ctx)
}

// siblings are what one merge is made of: versions in canonical order, and what they have in common.
type siblings struct {
	versions []causal.Version
	ancestor causal.Ancestor
}

// Merge is the one way from siblings to a value, for every path. It never changes anything.
// It ignores expiry markers but reads no clock; see [Policy.Visible].
func (s *Merger) Merge(ctx context.Context, path Path, p Policy, key []byte, o causal.Object) Result {
	s.stats.paths[path].Add(1)
	if len(o.Versions) == 0 {
		return Result{Kind: Absent}
	}
	o = p.WithoutMarkers(o)
	vs := o.Versions
	if len(vs) == 1 && !vs[0].Deleted {
		return Result{Kind: Single, Value: vs[0].Value, Count: 1}
	}
	if p.Conflict == config.PolicyLWW {
		vs = o.Last().Versions
	}
	ordered := canonical(vs)
	values := withoutTombstones(ordered)
	switch {
	case len(values) == 0:
		return Result{Kind: Deleted, Count: len(ordered)}
	case p.Conflict == config.PolicyResolver && (len(values) > 1 || len(ordered) > 1):
		res := s.resolve(ctx, path, p, key, o, ordered, values)
		if path == PathRead && !s.usesAncestors(p, ordered) {
			s.offer(p, key, siblings{versions: ordered}, res)
		}
		res.Value = res.Value.WithAttributesOf(values...) // the merge cache ignores them
		return res
	}
	return plain(distinct(values, true))
}

// plain answers without a resolver.
func plain(vs []causal.Version) Result {
	if len(vs) == 1 {
		return Result{Kind: Single, Value: vs[0].Value, Count: 1}
	}
	return Result{Kind: Conflict, Siblings: valuesOf(vs), Dots: dotsOf(vs), Count: len(vs)}
}

// resolve merges the versions of o through the active module. all includes tombstones, values does not.
func (s *Merger) resolve(ctx context.Context, path Path, p Policy, key []byte, o causal.Object, all, values []causal.Version) Result {
	m, failure := s.callableFor(ctx, p, o)
	byAncestors := s.usesAncestors(p, all) || failure != nil && failure.Code == CodeHistoryMissing
	in := distinct(values, false)
	if m != nil && m.WantsDeleted() {
		in = distinct(all, false)
	}
	var res Result
	switch {
	case byAncestors && failure == nil:
		res = s.byAncestors(ctx, path, p, m, key, o)
	case byAncestors && failure.Code != CodeNoResolver:
		res = Result{Kind: Conflict, Code: failure.Code, Detail: failure.Detail}
	// Without the module nobody knows whether it would prefer a concurrent delete to the value.
	case len(in) == 1 && (failure == nil || len(values) == len(all) && failure.Code != CodeQuarantined):
		return plain(in)
	case failure != nil:
		res = plain(distinct(values, true))
		res.Code, res.Detail = failure.Code, failure.Detail
		return res
	default:
		res = outcome(p, s.view(ctx, path, p, m, key, siblings{versions: in}), in)
	}
	if res.Code != "" {
		// With ancestors, equal values may be different changes, and a delete is a change too.
		shown := all
		if !byAncestors {
			shown = distinct(values, true)
		}
		res.Siblings, res.Dots, res.Count = valuesOf(shown), dotsOf(shown), len(shown)
	}
	return res
}

// view is one merge, kept or made.
func (s *Merger) view(ctx context.Context, path Path, p Policy, m *resolver.Module, key []byte, in siblings) view {
	return s.views.get(ctx, viewKey(p, key, in), func() view { return s.watched(ctx, path, p, m, key, in) })
}

// Try merges given values in the order given, through the same door as every read. It stores nothing
// and keeps no view; err says that the module cannot be had.
func (s *Merger) Try(ctx context.Context, p Policy, key []byte, ancestor causal.Ancestor, in []causal.Value) (Result, error) {
	s.stats.paths[PathTry].Add(1)
	m, err := s.modules.get(ctx, p.Module)
	if err != nil {
		return Result{}, err
	}
	vs := make([]causal.Version, 0, len(in))
	for _, v := range in {
		if !v.Deleted || takesDeletes(m, ancestor) {
			vs = append(vs, causal.Version{Value: v})
		}
	}
	if !ancestor.Known {
		vs = distinct(vs, false)
	}
	if len(vs) < 2 {
		return s.Merge(ctx, PathTry, Policy{Conflict: config.PolicySiblings}, key, causal.Object{Versions: vs}), nil
	}
	return outcome(p, s.merge(ctx, PathTry, p, m, key, siblings{vs, ancestor}), vs), nil
}

// takesDeletes reports whether a merge with this ancestor is given tombstones.
func takesDeletes(m *resolver.Module, ancestor causal.Ancestor) bool {
	return m.WantsDeleted() || ancestor.Value != nil && m.MergesDeletes()
}

// outcome turns a merge into what stands for the key; on failure the siblings stay.
func outcome(p Policy, v view, in []causal.Version) Result {
	res := Result{Kind: Conflict, Siblings: valuesOf(in), Dots: dotsOf(in), Count: len(in), Code: v.code, Detail: v.detail, Fuel: v.fuel, Duration: v.duration}
	if v.code != "" {
		return res
	}
	res.Siblings, res.Dots, res.Kind, res.Value = nil, nil, Single, v.value
	res.Merged = hex.EncodeToString(p.Module[:])
	if v.value.Deleted {
		res.Kind = Deleted
	}
	return res
}

// watched is merge, and on the paths that count, what came of it speaks for or against the version. That a merge ran
// out of wall-clock time counts only if its thread had the processor for most of that time: on a machine with too much
// to do good modules are slow, too. It takes a first such merge for the time to be measured.
func (s *Merger) watched(ctx context.Context, path Path, p Policy, m *resolver.Module, key []byte, in siblings) view {
	if !path.counts() {
		return s.merge(ctx, path, p, m, key, in)
	}
	size := sizeOf(in.versions)
	if s.wards.rests(p, key, size) {
		return view{code: string(resolver.CodeFuel), detail: "earlier siblings of the key exhausted the fuel, and these are no smaller: they are merged later", transient: true}
	}
	v, burnt := s.timed(p, func() view { return s.merge(ctx, path, p, m, key, in) })
	s.wards.spend(p, key, size, v)
	if v.code == "" {
		s.wards.remember(p, key, in)
	}
	s.wards.report(p, key, v, burnt, func() verdict { return s.hear(ctx, p, m, in) })
	return v
}

// merge runs the module once.
func (s *Merger) merge(ctx context.Context, path Path, p Policy, m *resolver.Module, key []byte, in siblings) view {
	v := s.run(ctx, p, m, key, in)
	s.stats.merged(p.Module, resolver.Outcome{Duration: v.duration, Fuel: v.fuel}, v.code)
	if v.code != "" {
		s.stats.failures[path].Add(1)
		s.o.Logger.Warn("resolver failed, siblings kept", "keyspace", p.Keyspace, "resolver", hex.EncodeToString(p.Module[:8]),
			"code", v.code, "siblings", len(in.versions), "err", v.detail)
	}
	return v
}

// run calls the module and counts nothing.
func (s *Merger) run(ctx context.Context, p Policy, m *resolver.Module, key []byte, in siblings) view {
	resp, out, err := m.Merge(ctx, request(p.Keyspace, key, in), p.MaxValueBytes)
	v := view{fuel: out.Fuel, duration: out.Duration}
	if err == nil && resp.Status == resolver.StatusKeep {
		err = &resolver.Error{Code: "keep", Message: "the resolver keeps the siblings"}
	}
	if err != nil {
		v.code, v.detail = codeOf(err), err.Error()
		// A merge that its caller gave up says nothing of the module.
		v.transient = ctx.Err() != nil
		return v
	}
	if resp.Status == resolver.StatusSelect && in.ancestor.Value != nil {
		resp.Index-- // the ancestor comes first, and cannot be selected
	}
	v.value = answer(resp, in.versions)
	v.value.ExpiresMs, v.value.Metadata = 0, nil // not part of the cache key
	return v
}

// answer makes a value of a response that resolver has validated.
func answer(resp resolver.Response, in []causal.Version) causal.Value {
	newest := slices.MaxFunc(in, func(a, b causal.Version) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
	switch resp.Status {
	case resolver.StatusSelect:
		return in[resp.Index].Value
	case resolver.StatusDeleted:
		return newest.Tombstone()
	}
	return newest.Merged(resp.Payload, resp.ContentType)
}

// SiblingOf is a value as a module sees it.
func SiblingOf(v causal.Value) resolver.Sibling {
	return resolver.Sibling{Value: v.Bytes, ContentType: v.ContentType, TimeMs: v.TimeMs, Deleted: v.Deleted}
}

func request(keyspace string, key []byte, in siblings) resolver.Request {
	r := resolver.Request{Keyspace: keyspace, Key: key, Siblings: make([]resolver.Sibling, 0, len(in.versions)+1)}
	if o := in.ancestor.Value; o != nil {
		s := SiblingOf(*o)
		s.Ancestor = true
		r.Siblings = append(r.Siblings, s)
	}
	for _, v := range in.versions {
		r.Siblings = append(r.Siblings, SiblingOf(v.Value))
	}
	r.New = in.ancestor.Known && in.ancestor.Value == nil
	return r
}

// Ordered returns values in canonical order: the order in which a module sees them and a client is
// shown them, the same on every node for the same set. With them come the dots of each.
func Ordered(vs []causal.Version) ([]causal.Value, []causal.Dots) {
	vs = canonical(vs)
	return valuesOf(vs), dotsOf(vs)
}

// canonical orders versions by their smallest live dot.
func canonical(vs []causal.Version) []causal.Version {
	out := slices.Clone(vs)
	slices.SortFunc(out, func(a, b causal.Version) int {
		da, _ := a.Live.Min()
		db, _ := b.Live.Min()
		return da.Compare(db)
	})
	return out
}

func withoutTombstones(vs []causal.Version) []causal.Version {
	return slices.DeleteFunc(slices.Clone(vs), func(v causal.Version) bool { return v.Deleted })
}

// distinct drops byte-equal duplicates, keeping the first with the largest time and all dots of its equals. With
// sameTime only those of one instant go: one client's write that two coordinators took.
func distinct(vs []causal.Version, sameTime bool) []causal.Version {
	out := make([]causal.Version, 0, len(vs))
	for _, v := range vs {
		i := slices.IndexFunc(out, func(w causal.Version) bool {
			return w.SameContent(&v.Value) && (!sameTime || w.TimeMs == v.TimeMs && w.Alike(&v.Value))
		})
		if i < 0 {
			out = append(out, v)
			continue
		}
		out[i].Value = out[i].WithAttributesOf(out[i], v)
		out[i].TimeMs = max(out[i].TimeMs, v.TimeMs)
		out[i].Label = out[i].Label.Union(v.Label)
	}
	return out
}

func valuesOf(vs []causal.Version) []causal.Value {
	out := make([]causal.Value, len(vs))
	for i, v := range vs {
		out[i] = v.Value
	}
	return out
}

func dotsOf(vs []causal.Version) []causal.Dots {
	out := make([]causal.Dots, len(vs))
	for i, v := range vs {
		out[i] = v.Label
	}
	return out
}

func codeOf(err error) string {
	if re, ok := errors.AsType[*resolver.Error](err); ok {
		return string(re.Code)
	}
	return CodePending
}
