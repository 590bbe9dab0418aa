package resolvers

import (
	"context"
	"encoding/hex"
	"errors"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/storage/store"
)

// An upload reaches only the members that are up. Every node therefore fetches the versions that it must
// keep (see referencedVersions), so that a rollback still works after all disks have been replaced.

const (
	// keptInterval is the pause between checks whether the metadata names a missing version.
	keptInterval = time.Second
	// lostRetryInterval is the pause between searches for a version that no member had.
	lostRetryInterval = 10 * time.Minute
)

// keptVersions remembers the versions that this node has failed to fetch, and from which members.
type keptVersions struct {
	mu struct {
		sync.Mutex
		failures map[[32]byte]failedSearch
	}
}

// failedSearch is a search that has not found a version.
type failedSearch struct {
	at time.Time
	// unanswered are the members that may have the version. If there are none, it is lost.
	unanswered []string
}

// ModuleBacklog describes the versions that this node must keep, and has yet to fetch. It leaves out
// those that no member has, because waiting would not bring them back.
type ModuleBacklog struct {
	Missing int
	// Behind means that some have not been searched yet.
	Behind bool
	// WaitsFor lists the members that may have the others. It may have duplicates.
	WaitsFor []string
}

// ModuleBacklog returns the current backlog.
func (r *Resolvers) ModuleBacklog() ModuleBacklog {
	missing := r.missingVersions(r.settings.Catalog.View())
	r.kept.mu.Lock()
	defer r.kept.mu.Unlock()
	var backlog ModuleBacklog
	for _, id := range missing {
		search, searched := r.kept.mu.failures[id]
		if !searched || len(search.unanswered) > 0 {
			backlog.Missing++
		}
		backlog.Behind = backlog.Behind || !searched
		backlog.WaitsFor = append(backlog.WaitsFor, search.unanswered...)
	}
	return backlog
}

// missingVersions returns the versions that this node must keep, and of which it lacks a part.
func (r *Resolvers) missingVersions(v *cluster.View) [][32]byte {
	var missing [][32]byte
	for id := range referencedVersions(v) {
		if !r.moduleGC.hasAllParts(id) {
			missing = append(missing, id)
		}
	}
	return missing
}

// hasAllParts reports whether a version is stored locally, together with the parts of its manifest. An
// unreadable part counts as missing, so that it is fetched again.
func (s *moduleGC) hasAllParts(id [32]byte) bool {
	s.mu.Lock()
	parts, _ := s.partsOf(id)
	s.mu.Unlock()
	for _, sha := range append([][32]byte{id}, parts...) {
		if stored, _ := s.has(sha); !stored {
			return false
		}
	}
	return true
}

// FetchKept fetches the versions that this node must keep, until ctx ends. It does not compile them.
func (r *Resolvers) FetchKept(ctx context.Context, j *jobs.Job) {
	// complete is a view whose versions are all stored.
	var complete *cluster.View
	for running := true; running; running = jobs.Pause(ctx, keptInterval) {
		v := r.settings.Catalog.View()
		if v == complete {
			continue
		}
		missing := r.missingVersions(v)
		if len(missing) == 0 {
			complete = v
		}
		r.fetchMissing(ctx, missing, j.Work)
	}
}

// fetchMissing searches for each version, unless it has recently turned out to be lost.
func (r *Resolvers) fetchMissing(ctx context.Context, missing [][32]byte, work func(func())) {
	r.kept.mu.Lock()
	before := r.kept.mu.failures
	r.kept.mu.Unlock()
	failures := make(map[[32]byte]failedSearch)
	for _, id := range missing {
		last, searched := before[id]
		wasLost := searched && len(last.unanswered) == 0
		if wasLost && r.settings.Now().Sub(last.at).Abs() < lostRetryInterval {
			failures[id] = last
			continue
		}
		var unanswered []string
		var err error
		work(func() { unanswered, err = r.fetchVersion(ctx, id) })
		switch {
		case err == nil:
		case errors.Is(err, errModuleNotFound):
			failures[id] = failedSearch{at: r.settings.Now(), unanswered: unanswered}
			if len(unanswered) == 0 && !wasLost {
				r.settings.Logger.Warn("no member has this resolver version; upload it again before a rollback", "module", hex.EncodeToString(id[:]))
			}
		case errors.Is(err, store.ErrDiskFull):
			// Treat the version as lost for now. Otherwise it would block the membership change that makes room.
			failures[id] = failedSearch{at: r.settings.Now()}
		case ctx.Err() == nil:
			r.settings.Logger.Debug("failed to store a resolver module", "module", hex.EncodeToString(id[:]), "err", err)
		}
	}
	r.kept.mu.Lock()
	defer r.kept.mu.Unlock()
	r.kept.mu.failures = failures
}

// fetchVersion stores all parts of a version. If no member supplies one, it returns errModuleNotFound
// and the members that have not answered.
func (r *Resolvers) fetchVersion(ctx context.Context, id [32]byte) (unanswered []string, err error) {
	fetchPart := func(ctx context.Context, sha [32]byte) ([]byte, error) {
		if b, ok, _ := r.settings.Modules.Module(sha); ok { // an unreadable copy is replaced
			return b, nil
		}
		for _, m := range r.settings.Catalog.View().Holders() {
			if m.ID == r.settings.Self {
				continue
			}
			if !r.settings.Members.Reachable(m.ID) {
				unanswered = append(unanswered, m.ID)
				continue
			}
			b, found, err := r.download(ctx, m.ID, sha)
			if found {
				return b, r.settings.Modules.PutModule(sha, b)
			}
			if err != nil {
				unanswered = append(unanswered, m.ID)
			}
		}
		return nil, errModuleNotFound
	}
	_, _, err = conflict.Parts(ctx, fetchPart, id)
	return unanswered, err
}
