package conflict

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// Limits of shadow mode. Conflicts that exceed them are dropped and counted.
const (
	// maxShadows limits the keyspaces that run a shadow. Each uses a goroutine.
	maxShadows = 16
	// shadowQueue and shadowBytes bound the conflicts that wait for a candidate.
	shadowQueue = 64
	shadowBytes = 16 << 20
	// shadowSeen is the number of conflicts remembered so that repeated reads count once.
	shadowSeen = 4096
	// shadowExamples and exampleBytes limit the examples in a report.
	shadowExamples = 10
	exampleBytes   = 1 << 10
)

// ErrTooManyShadows is returned by StartShadow if the node runs the maximum number of shadows.
var ErrTooManyShadows = errors.New("conflict: too many shadows on this node")

// shadow runs a candidate resolver on live conflicts without affecting responses.
type shadow struct {
	candidate [32]byte
	jobs      chan shadowJob
	stop      context.CancelFunc
	wg        sync.WaitGroup
	// waiting is the total size of queued and running jobs. order lists the keys of seen, oldest
	// first.
	mu struct {
		sync.Mutex
		report  schema.ShadowReport
		seen    map[mergeID]bool
		order   []mergeID
		waiting int
	}
}

type shadowJob struct {
	policy Policy
	key    []byte
	in     siblings
	active Result
	size   int
}

// shadows holds a node's shadows by keyspace.
type shadows struct {
	// mu guards byKeyspace. Invariant: each shadow in it has its goroutine running; none is added once closed.
	mu struct {
		sync.RWMutex
		byKeyspace map[string]*shadow
		closed     bool
	}
}

// StartShadow starts running a candidate alongside a keyspace's active resolver. It replaces any
// other candidate, and does nothing if this one is already running.
func (s *Merger) StartShadow(keyspace string, candidate [32]byte) error {
	s.shadows.mu.Lock()
	defer s.shadows.mu.Unlock()
	was := s.shadows.mu.byKeyspace[keyspace]
	switch {
	case s.shadows.mu.closed:
		return errClosed
	case was != nil && was.candidate == candidate:
		return nil
	case was != nil:
		was.close()
	case len(s.shadows.mu.byKeyspace) >= maxShadows:
		return fmt.Errorf("%w: %d", ErrTooManyShadows, maxShadows)
	}
	ctx, cancel := context.WithCancel(context.Background())
	h := &shadow{candidate: candidate, jobs: make(chan shadowJob, shadowQueue), stop: cancel}
	h.mu.seen = make(map[mergeID]bool)
	h.mu.report = schema.ShadowReport{SHA256: hex.EncodeToString(candidate[:]), Since: s.opts.Now().UTC(), Errors: make(map[string]uint64)}
	h.wg.Go(func() { s.runShadow(ctx, h) })
	if s.shadows.mu.byKeyspace == nil {
		s.shadows.mu.byKeyspace = make(map[string]*shadow)
	}
	s.shadows.mu.byKeyspace[keyspace] = h
	return nil
}

// StopShadow stops the shadow of a keyspace, and reports whether there was one.
func (s *Merger) StopShadow(keyspace string) bool {
	s.shadows.mu.Lock()
	defer s.shadows.mu.Unlock()
	h := s.shadows.mu.byKeyspace[keyspace]
	if h == nil {
		return false
	}
	h.close()
	delete(s.shadows.mu.byKeyspace, keyspace)
	return true
}

// PruneShadows stops the shadows of keyspaces for which keep returns false.
func (s *Merger) PruneShadows(keep func(keyspace string) bool) {
	s.shadows.mu.RLock()
	all := slices.Collect(maps.Keys(s.shadows.mu.byKeyspace))
	s.shadows.mu.RUnlock()
	for _, keyspace := range all {
		if !keep(keyspace) {
			s.StopShadow(keyspace)
		}
	}
}

// Shadow returns the report of a keyspace's shadow, or false if there is none.
func (s *Merger) Shadow(keyspace string) (schema.ShadowReport, bool) {
	s.shadows.mu.RLock()
	h := s.shadows.mu.byKeyspace[keyspace]
	s.shadows.mu.RUnlock()
	if h == nil {
		return schema.ShadowReport{}, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.mu.report
	r.Errors = make(map[string]uint64, len(r.Errors))
	maps.Copy(r.Errors, h.mu.report.Errors)
	r.Examples = slices.Clone(r.Examples)
	return r, true
}

func (s *Merger) closeShadows() {
	s.shadows.mu.Lock()
	defer s.shadows.mu.Unlock()
	s.shadows.mu.closed = true
	for _, h := range s.shadows.mu.byKeyspace {
		h.close()
	}
	clear(s.shadows.mu.byKeyspace)
}

func (h *shadow) close() {
	h.stop()
	h.wg.Wait()
}

// enqueueShadow queues a conflict and the active resolver's result for the keyspace's shadow, if
// any. It never blocks.
func (s *Merger) enqueueShadow(p Policy, key []byte, in siblings, active Result) {
	h := s.shadowOf(p.Keyspace)
	if h == nil || active.Code == string(resolver.CodeCanceled) || active.Code == CodePending {
		return
	}
	size := len(key) + len(active.Value.Bytes)
	for _, v := range in.versions {
		size += len(v.Bytes)
	}
	id := mergeKey(Policy{Keyspace: p.Keyspace, Module: h.candidate, MaxValueBytes: p.MaxValueBytes}, key, in)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.seen[id] {
		return
	}
	if h.mu.waiting+size > cmp.Or(s.opts.ShadowBytes, shadowBytes) {
		h.mu.report.Dropped++
		return
	}
	select {
	case h.jobs <- shadowJob{p, bytes.Clone(key), in, active, size}:
	default:
		h.mu.report.Dropped++
		return
	}
	h.mu.waiting += size
	h.mu.seen[id] = true
	if h.mu.order = append(h.mu.order, id); len(h.mu.order) > shadowSeen {
		delete(h.mu.seen, h.mu.order[0])
		h.mu.order = h.mu.order[1:]
	}
}

func (s *Merger) runShadow(ctx context.Context, h *shadow) {
	for {
		select {
		case <-ctx.Done():
			return
		case j := <-h.jobs:
			got, called := s.shadowMerge(ctx, h.candidate, j)
			h.count(j, got, called && ctx.Err() == nil)
		}
	}
}

// shadowMerge counts a shadow merge and calls dryRun.
func (s *Merger) shadowMerge(ctx context.Context, candidate [32]byte, j shadowJob) (res Result, called bool) {
	s.stats.paths[PathShadow].Add(1)
	return s.dryRun(ctx, candidate, j.policy, j.key, j.in)
}

// dryRun returns the result that a read would have if module were active. It bypasses the cache, and
// counts as a check. called is false if no merge was needed.
func (s *Merger) dryRun(ctx context.Context, module [32]byte, p Policy, key []byte, all siblings) (res Result, called bool) {
	p.Conflict, p.Module = config.PolicyResolver, module
	m, err := s.modules.get(ctx, module)
	if err != nil {
		return Result{Kind: Conflict, Code: codeOf(err), Detail: err.Error()}, true
	}
	in := all.versions
	if !takesDeletes(m, all.ancestor) {
		in = withoutTombstones(in)
	}
	if !all.ancestor.Known {
		in = distinct(in, false)
	}
	if len(in) == 1 && !in[0].Deleted {
		return unmerged(in), false
	}
	all.versions = in
	return outcome(p, s.run(ctx, p, m, key, all), in), true
}

// count adds the candidate's result to the report.
func (h *shadow) count(j shadowJob, got Result, called bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.waiting -= j.size
	if !called {
		return
	}
	r := &h.mu.report
	r.Calls++
	r.Fuel += got.Fuel
	took := float64(got.Duration) / float64(time.Microsecond)
	r.Micros += took
	r.MaxMicros = max(r.MaxMicros, took)
	switch {
	case got.Code != "":
		r.Failures++
		r.Errors[got.Code]++
	case j.active.Code != "":
		r.ActiveFailures++
		return
	case got.Kind == j.active.Kind && got.Value.ContentType == j.active.Value.ContentType && bytes.Equal(got.Value.Bytes, j.active.Value.Bytes):
		r.Equal++
		return
	default:
		r.Different++
	}
	if r.Examples = append(r.Examples, schema.ShadowExample{Key: j.key, Siblings: len(j.in.versions), Active: shadowResult(j.active), Candidate: shadowResult(got)}); len(r.Examples) > shadowExamples {
		r.Examples = slices.Clone(r.Examples[1:])
	}
}

func shadowResult(res Result) schema.ShadowResult {
	switch {
	case res.Code != "":
		return schema.ShadowResult{Status: "error", Error: res.Code, Detail: res.Detail[:min(len(res.Detail), exampleBytes)]}
	case res.Kind == Deleted:
		return schema.ShadowResult{Status: "deleted"}
	}
	b := res.Value.Bytes
	return schema.ShadowResult{Status: "value", Value: bytes.Clone(b[:min(len(b), exampleBytes)]), ContentType: res.Value.ContentType}
}

// shadowOf returns the shadow of a keyspace, or nil.
func (s *Merger) shadowOf(keyspace string) *shadow {
	s.shadows.mu.RLock()
	defer s.shadows.mu.RUnlock()
	return s.shadows.mu.byKeyspace[keyspace]
}
