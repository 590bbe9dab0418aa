package conflict

import (
	"bytes"
	"context"
	"errors"
	"runtime/debug"
	"time"

	"dynamo/resolver"
)

// The check of a merge can take longer than a request has. If it ended with its request, each retry would start it
// again, and none would finish. So it runs in the background, where a retry finds its result or waits for it. Nearly
// all checks of small values need no call of the resolver, so they go there only after an interruption.

const (
	// maxInlineCheckBytes limits the siblings that a request checks itself. It cannot stop while it parses them.
	maxInlineCheckBytes = 32 << 10
	// maxBackgroundChecks limits the memory and CPU time of these checks. Further ones end with their requests.
	maxBackgroundChecks = 4
	// backgroundCheckTimeout ends a check, and gives readers the siblings.
	backgroundCheckTimeout = time.Minute
)

// awaitCheck returns the cached result of checked, or a transient failure if ctx ends first.
func (s *Merger) awaitCheck(ctx context.Context, path Path, p Policy, m *resolver.Module, key []byte, in siblings, merged mergeResult) mergeResult {
	id := mergeKey(p, key, in)
	if sizeOf(in.versions) > maxInlineCheckBytes {
		if f := s.checkInBackground(id, path, p, m, key, in, merged); f != nil {
			select {
			case <-f.done:
				return f.result
			case <-ctx.Done():
				return mergeResult{code: CodePending, detail: "the law check of the merge is still running", transient: true}
			}
		}
	}
	result := s.cache.get(ctx, id, func() mergeResult { return s.checked(ctx, path, p, m, key, in, merged) })
	if result.transient {
		s.checkInBackground(id, path, p, m, key, in, merged)
	}
	return result
}

// checkInBackground passes a call of checked to startCheck, and caches its result as id.
func (s *Merger) checkInBackground(id mergeID, path Path, p Policy, m *resolver.Module, key []byte, in siblings, merged mergeResult) *flight {
	key = bytes.Clone(key) // it belongs to the request
	return s.modules.startCheck(id, func(ctx context.Context) mergeResult {
		ctx, cancel := context.WithTimeout(ctx, backgroundCheckTimeout)
		defer cancel()
		return s.cache.get(ctx, id, func() mergeResult {
			result := s.checked(ctx, path, p, m, key, in, merged)
			if result.transient && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return timedOutCheck()
			}
			return result
		})
	})
}

// startCheck runs check on a goroutine that ends before the modules are closed, unless it is running already. It
// returns nil if there is no room for it.
func (m *modules) startCheck(id mergeID, check func(context.Context) mergeResult) *flight {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f := m.mu.checks[id]; f != nil {
		return f
	}
	if m.mu.closed || len(m.mu.checks) == maxBackgroundChecks {
		return nil
	}
	f := &flight{done: make(chan struct{}), result: interruptedCheck()}
	m.mu.checks[id] = f
	m.wg.Go(func() {
		defer func() {
			// The check parses the values of clients. As in a request, a bug there must not stop the node.
			if cause := recover(); cause != nil {
				m.opts.Logger.Error("law check of a merge panicked", "panic", cause, "stack", string(debug.Stack()))
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			delete(m.mu.checks, id)
			close(f.done)
		}()
		f.result = check(m.ctx)
	})
	return f
}
