package conflict

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/causal"
	"dynamo/resolver"
)

// stats counts the merges on this node.
type stats struct {
	paths [paths]atomic.Uint64
	// failures counts failed module calls by path.
	failures  [paths]atomic.Uint64
	collapsed atomic.Uint64
	// missingAncestors counts the merges in keyspaces with ancestors. The index is the reason why an
	// ancestor was missing, or MissingNone.
	missingAncestors [causal.MissingReasons]atomic.Uint64
	// mu guards byModule.
	mu struct {
		sync.Mutex
		byModule map[[32]byte]*ModuleStats
	}
}

// ModuleStats counts one resolver version's merges since this node started.
type ModuleStats struct {
	Calls, Failures uint64
	// Errors counts failures by reason code.
	Errors map[string]uint64
	// Total and Max are merge times.
	Total, Max time.Duration
	// Fuel and MaxFuel are the total and the maximum fuel used.
	Fuel, MaxFuel uint64
}

func (s *stats) merged(sha [32]byte, out resolver.Outcome, code string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.byModule == nil {
		s.mu.byModule = make(map[[32]byte]*ModuleStats)
	}
	m := s.mu.byModule[sha]
	if m == nil {
		m = &ModuleStats{Errors: make(map[string]uint64)}
		s.mu.byModule[sha] = m
	}
	m.Calls++
	m.Total += out.Duration
	m.Max = max(m.Max, out.Duration)
	m.Fuel += out.Fuel
	m.MaxFuel = max(m.MaxFuel, out.Fuel)
	if code != "" {
		m.Failures++
		m.Errors[code]++
	}
}

// failedCheck adds a failed law check to the errors of a module.
func (s *stats) failedCheck(sha [32]byte, code string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.mu.byModule[sha]; m != nil {
		m.Failures++
		m.Errors[code]++
	}
}

// reportCall passes the duration of a module call to Options.OnCall.
func (s *Merger) reportCall(p Policy, out resolver.Outcome) {
	if s.opts.OnCall != nil {
		s.opts.OnCall(p.Keyspace, out.Duration)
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

// Module returns the counters of one resolver version.
func (s *Merger) Module(sha [32]byte) ModuleStats {
	s.stats.mu.Lock()
	defer s.stats.mu.Unlock()
	m := s.stats.mu.byModule[sha]
	if m == nil {
		return ModuleStats{}
	}
	out := *m
	out.Errors = make(map[string]uint64, len(m.Errors))
	maps.Copy(out.Errors, m.Errors)
	return out
}

// Totals are the counters of all resolver versions together.
type Totals struct {
	Paths map[string]uint64
	// PathFailures breaks Failures down by path.
	PathFailures    map[string]uint64
	Calls, Failures uint64
	Collapsed       uint64
	// Lacks counts the merges in keyspaces with ancestors. The key is the reason why an ancestor was
	// missing, or "none".
	Lacks             map[string]uint64
	ViewBytes         int
	MergeTime         time.Duration
	FailuresByErrCode map[string]uint64
}

// Totals returns the counters for metrics.
func (s *Merger) Totals() Totals {
	t := Totals{
		Paths: make(map[string]uint64), PathFailures: make(map[string]uint64), Collapsed: s.stats.collapsed.Load(), ViewBytes: s.cache.bytes(),
		FailuresByErrCode: make(map[string]uint64), Lacks: make(map[string]uint64),
	}
	for l := range causal.MissingReasons {
		t.Lacks[l.String()] = s.stats.missingAncestors[l].Load()
	}
	for p := range paths {
		t.Paths[p.String()] = s.stats.paths[p].Load()
		t.PathFailures[p.String()] = s.stats.failures[p].Load()
	}
	s.stats.mu.Lock()
	defer s.stats.mu.Unlock()
	for _, m := range s.stats.mu.byModule {
		t.Calls += m.Calls
		t.Failures += m.Failures
		t.MergeTime += m.Total
		for c, n := range m.Errors {
			t.FailuresByErrCode[c] += n
		}
	}
	return t
}
