package conflict

import (
	"context"
	"errors"
	"time"

	"dynamo/resolver"
)

// UnloadAfter is how long a module stays loaded after its last use.
const UnloadAfter = time.Minute

// usage tracks when a loaded module was last used. Merges do not read the clock for this: UnloadUnused
// looks for the traces of a use since its previous call.
type usage struct {
	// requested is set whenever the module is looked up.
	requested bool
	// calls is the module's count of calls. It reveals a user that keeps the module, such as a law check.
	calls   uint64
	lastUse time.Time
}

// UnloadUnused unloads the modules that are not in pinned and have not been used for UnloadAfter. Call it
// several times in that period. The next use of such a module loads it again, and waits for that.
func (s *Merger) UnloadUnused(ctx context.Context, pinned map[[32]byte]bool) error {
	var errs []error
	for _, module := range s.modules.takeUnused(pinned) {
		errs = append(errs, module.Close(ctx))
	}
	return errors.Join(errs...)
}

// takeUnused removes the modules to unload from the cache. The caller must close them.
func (m *modules) takeUnused(pinned map[[32]byte]bool) (unused []*resolver.Module) {
	now := m.opts.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for sha, l := range m.mu.byID {
		module := l.compiled()
		if module == nil {
			continue
		}
		calls := module.Calls()
		inUse := pinned[sha] || l.usage.requested || calls != l.usage.calls
		switch {
		case inUse:
			l.usage = usage{calls: calls, lastUse: now}
		case now.Sub(l.usage.lastUse) >= UnloadAfter:
			delete(m.mu.byID, sha)
			m.mu.unloaded[sha] = l.traits()
			unused = append(unused, module)
		}
	}
	return unused
}

// wasUnloaded reports whether UnloadUnused has ever unloaded a module.
func (m *modules) wasUnloaded(sha [32]byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.mu.unloaded[sha]
	return ok
}
