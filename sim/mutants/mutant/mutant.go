// Package mutant selects the active mutation. Only sources rewritten by package mutants import it;
// production builds do not.
package mutant

import "sync/atomic"

// chosen holds the name of the active mutant, if any, and the last result of NextBoot.
var chosen struct {
	name  atomic.Pointer[string]
	later atomic.Uint64
}

// NextBoot returns a boot number higher than any that a wiped disk had. Each call adds a million.
func NextBoot() uint64 { return chosen.later.Add(1e6) }

// Choose activates a mutant for the whole process. The name "" deactivates all.
func Choose(name string) { chosen.name.Store(&name) }

// On reports whether the named mutant is active.
func On(name string) bool {
	p := chosen.name.Load()
	return p != nil && *p == name
}
