package conflict

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/reqtrace"
	"dynamo/node/model/causal"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// stats counts the merges on this node.
type stats struct {
	paths [paths]atomic.Uint64
	// failures counts failed merges by path.
	failures  [paths]atomic.Uint64
	collapsed atomic.Uint64
	// missingAncestors counts the merges in keyspaces with ancestors. The index is the reason why an
	// ancestor was missing, or MissingNone.
	missingAncestors [causal.MissingReasons]atomic.Uint64
	// mu guards byModule.
	mu struct {
		sync.Mutex
		byModule map[moduleUse]*ModuleStats
	}
}

// moduleUse is a module in one keyspace. Keyspaces that share a module must not see each other's counts.
type moduleUse struct {
	keyspace string
	module   [32]byte
}

// CallStats counts resolver calls.
type CallStats struct {
	Calls, Failures uint64
	Fuel            uint64
	Time            time.Duration
}

func (c *CallStats) add(d CallStats) {
	c.Calls += d.Calls
	c.Failures += d.Failures
	c.Fuel += d.Fuel
	c.Time += d.Time
}

// ModuleStats counts all calls of one resolver version since this node started.
type ModuleStats struct {
	Calls, Failures uint64
	// Errors counts failures by reason code.
	Errors map[string]uint64
	// Total and Max are the total and the maximum duration of calls.
	Total, Max time.Duration
	// Fuel and MaxFuel are the total and the maximum fuel used.
	Fuel, MaxFuel uint64
	// ByPurpose breaks the totals down.
	ByPurpose [resolver.NumPurposes]CallStats
}

func (m *ModuleStats) add(other *ModuleStats) {
	m.Calls += other.Calls
	m.Failures += other.Failures
	m.Total += other.Total
	m.Max = max(m.Max, other.Max)
	m.Fuel += other.Fuel
	m.MaxFuel = max(m.MaxFuel, other.MaxFuel)
	for code, n := range other.Errors {
		m.Errors[code] += n
	}
	for purpose, calls := range other.ByPurpose {
		m.ByPurpose[purpose].add(calls)
	}
}

func (m *ModuleStats) addFailure(purpose resolver.Purpose, code string) {
	m.Failures++
	m.Errors[code]++
	m.ByPurpose[purpose].Failures++
}

// observeCall counts a call. The modules report their calls themselves, so no caller can leave one out.
func (s *Merger) observeCall(ctx context.Context, sha [32]byte, c resolver.CallReport) {
	c.Duration = max(0, c.Duration) // the wall clock may have stepped back
	if isAbandoned(ctx, string(c.Code)) {
		c.Code = ""
	}
	s.stats.addCall(sha, c)
	reqtrace.From(ctx).AddResolverCall(c.Duration)
	if s.opts.OnCall != nil {
		s.opts.OnCall(c.Keyspace, c.Duration)
	}
}

func (s *stats) addCall(sha [32]byte, c resolver.CallReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.byModule == nil {
		s.mu.byModule = make(map[moduleUse]*ModuleStats)
	}
	use := moduleUse{c.Keyspace, sha}
	m := s.mu.byModule[use]
	if m == nil {
		m = &ModuleStats{Errors: make(map[string]uint64)}
		s.mu.byModule[use] = m
	}
	m.Calls++
	m.Total += c.Duration
	m.Max = max(m.Max, c.Duration)
	m.Fuel += c.Fuel
	m.MaxFuel = max(m.MaxFuel, c.Fuel)
	m.ByPurpose[c.Purpose].add(CallStats{Calls: 1, Fuel: c.Fuel, Time: c.Duration})
	if isFailure(c) {
		m.addFailure(c.Purpose, string(c.Code))
	}
}

// isAbandoned reports whether a call or merge has ended with this code only because its caller has gone, as when a client
// resets its connection. A deadline is different: a client then gets an error, perhaps because the resolver is slow.
func isAbandoned(ctx context.Context, code string) bool {
	return errors.Is(ctx.Err(), context.Canceled) && (&Failure{Code: code}).Transient()
}

// isFailure reports whether a call has ended with an error that is not a normal answer for its purpose.
func isFailure(c resolver.CallReport) bool {
	switch c.Purpose {
	case resolver.PurposeCheck:
		// A module may reject an invented value in any way, and a check cancels its last call when its time is up.
		return c.Code == resolver.CodeTimeout || c.Code == resolver.CodeFuel
	case resolver.PurposeValidate, resolver.PurposeUpdate:
		isRefused := c.Code == resolver.CodeGuestError || c.Code == resolver.CodeKeep
		return c.Code != "" && !isRefused
	default:
		// A refused merge may be repeated without validation, so Merger.merge counts it once it is final.
		return c.Code != "" && c.Code != resolver.CodeGuestError
	}
}

// failedCheck counts a merge as failed because the module has refused its values, or the law check its result.
func (s *stats) failedCheck(p Policy, path Path, code string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.mu.byModule[moduleUse{p.Keyspace, p.Module}]; m != nil {
		m.addFailure(path.purpose(), code)
	}
}

// countFailure counts a failed merge, and passes it to Options.OnFailure if it affects clients.
func (s *Merger) countFailure(path Path, p Policy) {
	s.stats.failures[path].Add(1)
	affectsClients := path == PathRead || path == PathWrite || path == PathCollapse
	if affectsClients && s.opts.OnFailure != nil {
		s.opts.OnFailure(p.Keyspace)
	}
}

// Quarantines returns this node's quarantines by keyspace.
func (s *Merger) Quarantines() map[string]Quarantine {
	s.breakers.mu.Lock()
	defer s.breakers.mu.Unlock()
	out := make(map[string]Quarantine)
	for keyspace, d := range s.breakers.mu.byKeyspace {
		if d.quarantine != nil {
			out[keyspace] = *d.quarantine
		}
	}
	return out
}

// Module returns the counters of one resolver version in all keyspaces.
func (s *Merger) Module(sha [32]byte) ModuleStats {
	return s.stats.sum(func(use moduleUse) bool { return use.module == sha })
}

// ModuleIn returns the counters of one resolver version in one keyspace.
func (s *Merger) ModuleIn(keyspace string, sha [32]byte) ModuleStats {
	return s.stats.sum(func(use moduleUse) bool { return use == moduleUse{keyspace, sha} })
}

func (s *stats) sum(selected func(moduleUse) bool) ModuleStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	total := ModuleStats{Errors: make(map[string]uint64)}
	for use, m := range s.mu.byModule {
		if selected(use) {
			total.add(m)
		}
	}
	return total
}

// Totals are the counters of all resolver versions together.
type Totals struct {
	Paths map[string]uint64
	// PathFailures breaks Failures down by the path of a merge, and by the purpose of any other call.
	PathFailures    map[string]uint64
	Calls, Failures uint64
	Collapsed       uint64
	// Lacks counts the merges in keyspaces with ancestors. The key is the reason why an ancestor was
	// missing, or "none".
	Lacks             map[string]uint64
	ViewBytes         int
	MergeTime         time.Duration
	FailuresByErrCode map[string]uint64
	// ByPurpose breaks Calls, Failures and MergeTime down.
	ByPurpose [resolver.NumPurposes]CallStats
}

// MergeCounts returns the counters of a health report. They omit calls other than merges, because the console takes
// a failure to mean that clients get siblings.
func (t Totals) MergeCounts() schema.MergeCounts {
	merges := t.ByPurpose[resolver.PurposeMerge]
	merges.add(t.ByPurpose[resolver.PurposeTry])
	return schema.MergeCounts{Calls: merges.Calls, Failures: merges.Failures, Trials: t.Paths[PathTry.String()]}
}

// Totals returns the counters for metrics.
func (s *Merger) Totals() Totals {
	t := Totals{
		Paths: make(map[string]uint64), PathFailures: make(map[string]uint64), Collapsed: s.stats.collapsed.Load(), ViewBytes: s.cache.bytes(),
		Lacks: make(map[string]uint64),
	}
	for l := range causal.MissingReasons {
		t.Lacks[l.String()] = s.stats.missingAncestors[l].Load()
	}
	for p := range paths {
		t.Paths[p.String()] = s.stats.paths[p].Load()
		t.PathFailures[p.String()] = s.stats.failures[p].Load()
	}
	all := s.stats.sum(func(moduleUse) bool { return true })
	t.Calls, t.Failures, t.MergeTime = all.Calls, all.Failures, all.Total
	t.FailuresByErrCode, t.ByPurpose = all.Errors, all.ByPurpose
	for _, purpose := range []resolver.Purpose{resolver.PurposeUpdate, resolver.PurposeValidate, resolver.PurposeCheck} {
		t.PathFailures[purpose.String()] += t.ByPurpose[purpose].Failures
	}
	return t
}
