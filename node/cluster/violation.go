package cluster

import (
	"context"
	"fmt"
	"strings"
)

// A resolver that turns out to break a merge law is quarantined on all nodes. Its binding then has the
// outcome "unlawful: REASON". The reason is part of the outcome so that it survives a backup and a rollback,
// which copy that string. The plain outcome "unlawful" belongs to a
// version whose upload waived the check, and which keeps merging.
const (
	outcomeUnlawful = "unlawful"
	violationPrefix = outcomeUnlawful + ": "
)

// KeyViolation is the reason for a version that breaks a law on the values of some keys, and keeps the laws on
// others. It is not quarantined; nodes check each of its merges instead. The text is stored, so it must not change.
const KeyViolation = "it broke a merge law on the values of some keys"

// HasKeyViolation reports whether the version has a violation with the reason KeyViolation.
func (b Binding) HasKeyViolation() bool { return b.Outcome == violationPrefix+KeyViolation }

// WithViolation returns b with the outcome that quarantines it on all nodes, or with a [KeyViolation].
func (b Binding) WithViolation(reason string) Binding {
	b.Outcome = violationPrefix + reason
	return b
}

// Violation returns the reason why the version is quarantined on all nodes, or "" if it is not.
func (b Binding) Violation() string {
	reason, found := strings.CutPrefix(b.Outcome, violationPrefix)
	if !found || b.HasKeyViolation() {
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

// RecordViolation applies [Binding.WithViolation] to the active version b. releases is [View.Releases] at the
// time of the violation. It does nothing if the version has been replaced or released since.
func (s *State) RecordViolation(ctx context.Context, b Binding, releases uint64, reason string) error {
	err := s.applyIfNeeded(ctx, func(c *change) error {
		now, ok := c.old.Active(b.Keyspace)
		replaced := !ok || now.Epoch != b.Epoch || now.SHA256 != b.SHA256
		if replaced || c.old.Releases(b.Keyspace) != releases || now.Violation() != "" {
			return nil
		}
		next := now.WithViolation(reason)
		if next == now {
			return nil
		}
		return c.put(bindingKey(next), next.body())
	})
	if err != nil {
		return fmt.Errorf("record the violation of a merge law: %w", err)
	}
	return nil
}

// clearViolation gives a version the outcome that it had before its violation, so that it is tested again.
func (c *change) clearViolation(b Binding) error {
	if b.Violation() == "" && !b.HasKeyViolation() {
		return nil
	}
	b.Outcome = "untested"
	if b.Lawful {
		b.Outcome = "lawful"
	}
	return c.put(bindingKey(b), b.body())
}
