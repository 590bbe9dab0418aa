package conflict

import (
	"errors"
	"runtime"

	"dynamo/resolver"
)

// Fuel decides whether a call costs too much. The wall-clock limit only protects the node, and a correct
// module reaches it too if the node pauses or is overloaded. Such a call is reported as canceled, which
// clients get as a retryable error.

// timed runs a merge. Its result keeps the code timeout only if the merge had a CPU for most of its time
// limit. That happens if a module has more fuel than it can use in that time, and a retry would not help.
//
// Measuring ties the merge to a thread, so it starts only with the first timeout of a resolver version.
func (s *Merger) timed(p Policy, merge func() mergeResult) mergeResult {
	if !s.breakers.hasTimedOut(p) {
		if v := merge(); v.code != string(resolver.CodeTimeout) {
			return v
		}
		s.breakers.recordTimeout(p)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before, hasBefore := s.opts.ThreadTime()
	v := merge()
	after, hasAfter := s.opts.ThreadTime()
	isCPUBound := hasBefore && hasAfter && s.opts.Timeout > 0 && after-before >= s.opts.Timeout*3/4
	if v.code == string(resolver.CodeTimeout) && !isCPUBound {
		v.code = string(resolver.CodeCanceled)
		v.transient = true
	}
	return v
}

// failureOf converts the error of a call whose CPU time was not measured, such as an operation or the
// start of a module. Its timeout says nothing about the module or the input.
func failureOf(err error) *Failure {
	if resolver.CodeOf(err) == resolver.CodeTimeout {
		return &Failure{CodePending, err.Error()}
	}
	if errors.Is(err, resolver.ErrMemoryLimit) {
		return &Failure{string(resolver.CodeMemory), err.Error()}
	}
	return &Failure{codeOf(err), err.Error()}
}

// isRefusal reports whether a module has rejected its input, and not merely reported a lack of memory.
func isRefusal(err error) bool {
	return resolver.CodeOf(err) == resolver.CodeGuestError && !errors.Is(err, resolver.ErrMemoryLimit)
}

// hasTimedOut reports whether a merge by p's version has timed out.
func (w *breakers) hasTimedOut(p Policy) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	return d != nil && d.timedOut
}

func (w *breakers) recordTimeout(p Policy) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.getLocked(p); d != nil {
		d.timedOut = true
	}
}
