package conflict

import (
	"context"
	"errors"

	"dynamo/resolver"
)

// traits are the properties of a module that decide how its keyspace takes writes. They outlive its unloading.
type traits struct {
	features  resolver.Features
	validates bool
	isRules   bool
}

// traits returns those of a module that has been compiled.
func (l *loaded) traits() traits {
	d := l.module.Description()
	return traits{features: d.Features, validates: d.Validates, isRules: l.isRules}
}

// traits returns those of a module, and false before its first compilation.
func (m *modules) traits(sha [32]byte) (t traits, isKnown bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l, ok := m.mu.byID[sha]; ok {
		l.usage.requested = true
		if l.compiled() != nil {
			return l.traits(), true
		}
	}
	t, isKnown = m.mu.unloaded[sha]
	return t, isKnown
}

// NeedsBase reports whether the policy's resolver merges only changes, as merge rules and merge3 functions do. They
// would drop parts of a value that has no base, or of the stored one. Other resolvers unite the two. isKnown is false
// before the module's first compilation, unless the policy has the answer.
func (s *Merger) NeedsBase(p Policy) (needsBase, isKnown bool) {
	if p.NeedsNoBase {
		return false, true
	}
	t, isKnown := s.modules.traits(p.Module)
	return t.isRules || t.features&resolver.FeatureMerge3 != 0, isKnown
}

// IsRules reports whether the policy's resolver has been compiled, and consists of merge rules.
func (s *Merger) IsRules(p Policy) bool {
	t, _ := s.modules.traits(p.Module)
	return t.isRules
}

// expectsBase reports whether the policy has exact merges, and a loaded resolver that needs a base.
func (s *Merger) expectsBase(p Policy) bool {
	needsBase, _ := s.NeedsBase(p)
	return p.Remembers && needsBase
}

// RequiresBase reports whether siblings whose base is unknown stay unmerged. The rule sum would make 13 of the
// siblings 12 and 13, although both may be changes of a 10.
func (s *Merger) RequiresBase(p Policy) bool { return p.RequiresBase && s.expectsBase(p) }

// Validates reports whether the policy's resolver has a validate function. It fails with a transient *Failure if that
// depends on a compilation which takes longer than Options.Patience. A module that fails to load has no such function,
// because a broken resolver must not stop writes.
func (s *Merger) Validates(ctx context.Context, p Policy) (bool, error) {
	if p.Module == ([32]byte{}) || p.LacksValidate {
		return false, nil
	}
	if t, isKnown := s.modules.traits(p.Module); isKnown {
		return t.validates, nil
	}
	l, err := s.modules.start(p.Module)
	if err != nil {
		return false, &Failure{CodePending, err.Error()}
	}
	if l.cannotValidate.Load() {
		return false, nil
	}
	m, err := s.modules.getWithTimeout(ctx, p.Module)
	if errors.Is(err, errCompiling) && !l.cannotValidate.Load() {
		return false, &Failure{CodePending, err.Error()}
	}
	return err == nil && m.Validates(), nil
}
