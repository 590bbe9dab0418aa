package resolvers

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/resolver"
)

const (
	// KeptVersions is the number of most recent distinct modules kept from each keyspace's history.
	KeptVersions = 32
	// UnusedModuleTTL is how long an unreferenced module is kept after its last upload, trial run or
	// shadow, or after it dropped out of the history.
	UnusedModuleTTL = 7 * 24 * time.Hour
	// touchInterval is the minimum time between writes of a module's last-use time.
	touchInterval = time.Hour
)

// ModuleStorage is the storage for modules and for their garbage collection state.
type ModuleStorage interface {
	ModuleStore
	Modules() ([][32]byte, error)
	DeleteModule(sha [32]byte) error
	Meta(name string) ([]byte, bool, error)
	PutMeta(name string, value []byte) error
}

// metaUnused is the metadata key of unusedModules. The value is a version byte followed by JSON.
const (
	metaUnused    = "modules-unused"
	unusedVersion = 1
)

// unusedModules maps the hex hash of each unreferenced module to its last use in Unix milliseconds.
type unusedModules map[string]int64

var errMalformedUnused = errors.New("versions: malformed list of unused modules")

func (u unusedModules) append(b []byte) ([]byte, error) {
	text, err := json.Marshal(u)
	return append(append(b, unusedVersion), text...), err
}

func decodeUnused(b []byte) (unusedModules, error) {
	out := make(unusedModules)
	if len(b) == 0 {
		return out, nil
	}
	if b[0] != unusedVersion {
		return nil, fmt.Errorf("%w: version %d, want %d", errMalformedUnused, b[0], unusedVersion)
	}
	if err := json.Unmarshal(b[1:], &out); err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformedUnused, err)
	}
	if out == nil {
		return nil, errMalformedUnused
	}
	return out, nil
}

// moduleGC removes unused modules from the local disk.
type moduleGC struct {
	disk ModuleStorage
	now  func() time.Time
	// mu is held from checking that a module is unused until it has been removed. mu.parts caches
	// the results of partsOf, which never change for a stored module.
	mu struct {
		concurrent.DiskMutex
		unusedModules unusedModules
		loaded        bool
		parts         map[[32]byte][][32]byte
	}
}

// load reads the list of unused modules once. s.mu must be held.
func (s *moduleGC) load() error {
	if s.mu.loaded {
		return nil
	}
	b, _, err := s.disk.Meta(metaUnused)
	if err == nil {
		s.mu.unusedModules, err = decodeUnused(b)
	}
	s.mu.loaded = err == nil
	return err
}

// save writes the list of unused modules. s.mu must be held.
func (s *moduleGC) save() error {
	b, err := s.mu.unusedModules.append(nil)
	if err != nil {
		return err
	}
	return s.disk.PutMeta(metaUnused, b)
}

// touch updates the last-use time of the versions and their parts.
func (s *moduleGC) touch(ids ...[32]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(); err != nil {
		return err
	}
	now, changed := s.now().UnixMilli(), false
	for _, id := range ids {
		parts, err := s.partsOf(id)
		if err != nil {
			return err
		}
		for _, sha := range append([][32]byte{id}, parts...) {
			name := hex.EncodeToString(sha[:])
			if since, ok := s.mu.unusedModules[name]; ok && now-since >= touchInterval.Milliseconds() {
				s.mu.unusedModules[name], changed = now, true
			}
		}
	}
	if !changed {
		return nil
	}
	return s.save()
}

// has reports whether a version is stored locally.
func (s *moduleGC) has(id [32]byte) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.mu.parts[id]; known {
		return true, nil
	}
	_, err := s.partsOf(id)
	_, known := s.mu.parts[id]
	return known, err
}

// partsOf returns the module and configuration hashes if id is a locally stored manifest, or else
// nil. s.mu must be held.
func (s *moduleGC) partsOf(id [32]byte) ([][32]byte, error) {
	if parts, known := s.mu.parts[id]; known {
		return parts, nil
	}
	b, ok, err := s.disk.Module(id)
	if err != nil || !ok {
		return nil, err
	}
	var parts [][32]byte
	if module, config, ok := resolver.ParseManifest(b); ok {
		parts = [][32]byte{module, config}
	}
	if s.mu.parts == nil {
		s.mu.parts = make(map[[32]byte][][32]byte)
	}
	s.mu.parts[id] = parts
	return parts, nil
}

// runningVersions returns each keyspace's active version and shadow.
func runningVersions(v *cluster.View) map[[32]byte]bool {
	out := make(map[[32]byte]bool)
	for _, ks := range v.Keyspaces() {
		if b, ok := v.Active(ks.Name); ok {
			out[b.SHA256] = true
		}
		if candidate, ok := v.Shadow(ks.Name); ok {
			out[candidate] = true
		}
	}
	return out
}

// referencedVersions returns each keyspace's active version, shadow and recent history, and all
// versions of keyspaces in the trash.
func referencedVersions(v *cluster.View) map[[32]byte]bool {
	out := runningVersions(v)
	for _, t := range v.Trash() {
		for _, id := range t.Modules {
			out[id] = true
		}
	}
	for _, ks := range v.Keyspaces() {
		latest := make(map[[32]byte]bool)
		for _, b := range slices.Backward(v.Bindings(ks.Name)) {
			latest[b.SHA256] = true
			if len(latest) > KeptVersions {
				break
			}
			out[b.SHA256] = true
		}
	}
	return out
}

// sweep removes and returns the modules that have been unreferenced and unused for UnusedModuleTTL.
// It calls onRemove before each removal. Some modules may be removed even if it returns an error.
func (s *moduleGC) sweep(v *cluster.View, onRemove func(id [32]byte) error) (removed [][32]byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(); err != nil {
		return nil, err
	}
	stored, err := s.disk.Modules()
	if err != nil {
		return nil, err
	}
	marks, kept, err := s.mark(referencedVersions(v), stored)
	if err != nil {
		return nil, err
	}
	for _, sha := range stored {
		if kept[sha] {
			continue
		}
		if err := errors.Join(onRemove(sha), s.disk.DeleteModule(sha)); err != nil {
			return removed, err
		}
		delete(marks, hex.EncodeToString(sha[:]))
		delete(s.mu.parts, sha)
		removed = append(removed, sha)
	}
	if maps.Equal(marks, s.mu.unusedModules) {
		return removed, nil
	}
	s.mu.unusedModules = marks
	return removed, s.save()
}

// mark returns the last-use times of the unreferenced modules, and the set of modules to keep. The
// parts of a kept version are kept too. s.mu must be held.
func (s *moduleGC) mark(referenced map[[32]byte]bool, stored [][32]byte) (marks unusedModules, kept map[[32]byte]bool, err error) {
	now := s.now().UnixMilli()
	marks, kept = make(unusedModules), make(map[[32]byte]bool)
	for _, sha := range stored {
		if !referenced[sha] {
			name := hex.EncodeToString(sha[:])
			since, marked := s.mu.unusedModules[name]
			if !marked || since > now { // a clock that was set back must not extend the lifetime
				since = now
			}
			marks[name] = since
			if now-since >= UnusedModuleTTL.Milliseconds() {
				continue
			}
		}
		parts, err := s.partsOf(sha)
		if err != nil {
			return nil, nil, err // its parts are unknown, so nothing can be removed safely
		}
		for _, id := range append([][32]byte{sha}, parts...) {
			kept[id] = true
		}
	}
	return marks, kept, nil
}

// Sweep removes modules from this node's disk and memory once they have been unreferenced and
// unused for UnusedModuleTTL. A module is referenced if it is active, a shadow, or recent in a
// keyspace's history. onRemove is called before each removal.
func (r *Resolvers) Sweep(ctx context.Context, onRemove func(id [32]byte) error) error {
	removed, err := r.moduleGC.sweep(r.settings.Catalog.View(), func(id [32]byte) error {
		return errors.Join(r.settings.Merger.Forget(ctx, id), onRemove(id))
	})
	for _, id := range removed {
		r.settings.Logger.Info("unused resolver module removed", "module", hex.EncodeToString(id[:]))
	}
	if err != nil {
		return fmt.Errorf("remove unused modules: %w", err)
	}
	return nil
}

// markUsed postpones the garbage collection of modules. Errors are only logged.
func (r *Resolvers) markUsed(ids ...[32]byte) {
	if err := r.moduleGC.touch(ids...); err != nil {
		r.settings.Logger.Error("failed to record the last use of a resolver module", "err", err)
	}
}
