package cluster

import (
	"context"
	"fmt"
	"strings"
)

// A resolver that turns out to break a merge law is quarantined on all nodes. Its binding then has the
// outcome "unlawful: REASON". The reason is part of the outcome so that it survives a backup, a rollback
// and a rewrite by release 0.4, all of which copy that string. The plain outcome "unlawful" belongs to a
// version whose upload waived the check, and which keeps merging.
const (
	outcomeUnlawful = "unlawful"
	violationPrefix = outcomeUnlawful + ": "
)

// WithViolation returns b with the outcome that quarantines it on all nodes.
func (b Binding) WithViolation(reason string) Binding {
	b.Outcome = violationPrefix + reason
	return b
}

// Violation returns the reason why the version is quarantined on all nodes, or "" if it is not.
func (b Binding) Violation() string {
	reason, found := strings.CutPrefix(b.Outcome, violationPrefix)
	if !found {
		return ""
	}
	return reason
}

// withOldViolation quarantines a version that a retest of release 0.4 or earlier found unlawful. r is
// the binding's record. An upload writes its version 1, and only a retest writes a later one.
func (b Binding) withOldViolation(r record) Binding {
	if b.Outcome == outcomeUnlawful && !b.Waived && r.version > 1 {
		return b.WithViolation("it is unlawful (it broke a merge law on values of the keyspace)")
	}
	return b
}

// RecordViolation quarantines the active version b on all nodes. releases is [View.Releases] at the time
// of the violation. It does nothing if the version has been replaced or released since.
func (s *State) RecordViolation(ctx context.Context, b Binding, releases uint64, reason string) error {
	err := s.applyIfNeeded(ctx, func(c *change) error {
		now, ok := c.old.Active(b.Keyspace)
		replaced := !ok || now.Epoch != b.Epoch || now.SHA256 != b.SHA256
		if replaced || c.old.Releases(b.Keyspace) != releases || now.Violation() != "" {
			return nil
		}
		return c.put(bindingKey(now), now.WithViolation(reason).body())
	})
	if err != nil {
		return fmt.Errorf("record the violation of a merge law: %w", err)
	}
	return nil
}

// clearViolation gives a version the outcome that it had before its violation, so that it is tested again.
func (c *change) clearViolation(b Binding) error {
	if b.Violation() == "" {
		return nil
	}
	b.Outcome = "untested"
	if b.Lawful {
		b.Outcome = "lawful"
	}
	return c.put(bindingKey(b), b.body())
}
