package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"dynamo/node/config"
)

// change is an uncommitted update of the metadata.
type change struct {
	self string
	now  uint64 // Unix milliseconds
	old  *View
	next records // nil until the first put
}

// put writes the next version of a record, unless the body is unchanged.
func (c *change) put(key string, body any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("record %s: %w", key, err)
	}
	was, ok := c.old.doc.records[key]
	if ok && bytes.Equal(was.body, b) {
		return nil
	}
	c.write(key, record{version: was.version + 1, writer: c.self, body: b})
	return nil
}

func (c *change) write(key string, r record) {
	if c.next == nil {
		c.next = maps.Clone(c.old.doc.records)
	}
	c.next[key] = r
}

func (s *State) newChange() *change {
	return &change{self: s.opts.Self, now: uint64(max(0, s.opts.Now().UnixMilli())), old: s.View()}
}

// apply calls f to build a change from the latest view, and commits it. The change is durable and
// locally visible when apply returns.
func (s *State) apply(f func(c *change) error) (*View, error) {
	s.changes.Lock()
	defer s.changes.Unlock()
	c := s.newChange()
	if err := f(c); err != nil {
		return nil, err
	}
	if c.next == nil {
		return c.old, nil
	}
	return s.commit(c.next, s.fresh.Load())
}

// applyAndBroadcast calls apply and then waits briefly for the other members to receive the change.
// It returns ErrNotParticipating if this node is not part of the cluster.
func (s *State) applyAndBroadcast(ctx context.Context, f func(c *change) error) (*View, error) {
	if s.FreshOrExcluded() {
		return nil, ErrNotParticipating
	}
	v, err := s.apply(f)
	if err != nil {
		return nil, err
	}
	s.broadcast(ctx)
	return v, nil
}

// applyIfNeeded is like applyAndBroadcast, but for background work. It sends nothing and succeeds
// if f has nothing to write. f is called up to twice.
func (s *State) applyIfNeeded(ctx context.Context, f func(c *change) error) error {
	trial := s.newChange()
	if err := f(trial); err != nil || trial.next == nil {
		return err
	}
	_, err := s.applyAndBroadcast(ctx, f)
	return err
}

// Bind appends a resolver to its keyspace's history and activates it, without changing the keyspace's
// options. It assigns Version, Epoch and Time; a zero Generation means the current one. Binding the
// active resolver again is a no-op. Errors wrap ErrUnknown.
func (s *State) Bind(ctx context.Context, b Binding) (Binding, error) {
	return s.bindResolver(ctx, b, func(*change, Keyspace) error { return nil })
}

// Install is Bind, and also sets the conflict policy to resolver. If ancestors is true, it switches
// that option on unless it was ever set. All of this is one change, so no node merges with the new
// resolver before it keeps ancestors.
func (s *State) Install(ctx context.Context, b Binding, ancestors bool) (Binding, error) {
	return s.bindResolver(ctx, b, func(c *change, k Keyspace) error {
		if ancestors && k.AutoAncestors {
			return c.enableAncestors(k, k.withPolicy(config.PolicyResolver))
		}
		return c.updateKeyspace(k, k.withPolicy(config.PolicyResolver))
	})
}

// InstallOnTrial is Install for a resolver that may turn out to need ancestors; see [Keyspace.TriesAncestors].
func (s *State) InstallOnTrial(ctx context.Context, b Binding) (Binding, error) {
	return s.bindResolver(ctx, b, func(c *change, k Keyspace) error {
		return c.tryAncestors(k, k.withPolicy(config.PolicyResolver), true)
	})
}

func (s *State) bindResolver(ctx context.Context, b Binding, setOptions func(*change, Keyspace) error) (Binding, error) {
	v, err := s.applyAndBroadcast(ctx, func(c *change) error {
		k, ok := c.old.Keyspace(b.Keyspace)
		if !ok || (b.Generation != 0 && b.Generation != k.Generation) {
			return fmt.Errorf("generation %d of keyspace %.64q: %w", b.Generation, b.Keyspace, ErrUnknown)
		}
		b.Generation = k.Generation
		if err := setOptions(c, k); err != nil {
			return err
		}
		if now, ok := c.old.Active(b.Keyspace); ok {
			b.Version, b.Epoch, b.Time = now.Version, now.Epoch, now.Time
			// A law check reads only some keys, so it may have missed those of an earlier violation.
			if now.HasKeyViolation() && now.SHA256 == b.SHA256 && !b.Waived && b.Violation() == "" {
				b = b.WithViolation(KeyViolation)
			}
			same := now
			same.Outcome, same.LacksValidate, same.NeedsNoBase = b.Outcome, b.LacksValidate, b.NeedsNoBase
			sameQuarantine := (now.Violation() == "") == (b.Violation() == "")
			if b == same && sameQuarantine && now.HasKeyViolation() == b.HasKeyViolation() {
				return nil
			}
		}
		return s.bind(c, &b)
	})
	if err != nil {
		return Binding{}, fmt.Errorf("bind resolver: %w", err)
	}
	for _, known := range v.Bindings(b.Keyspace) {
		if known.Epoch == b.Epoch && known.SHA256 == b.SHA256 {
			return known, nil
		}
	}
	return Binding{}, fmt.Errorf("bind resolver: keyspace %s: %w", b.Keyspace, ErrInvalid)
}

// bind writes b as the next entry of the history and activates it.
func (s *State) bind(c *change, b *Binding) error {
	b.Epoch = c.old.epochs[b.Keyspace] + 1
	b.Time = uint64(max(0, s.opts.ClusterNow().UnixMilli()))
	if err := c.put(bindingKey(*b), b.body()); err != nil {
		return err
	}
	return c.put(activeKey(b.Keyspace), activation{Keyspace: b.Keyspace, Generation: b.Generation, Epoch: b.Epoch, SHA256: b.SHA256})
}

// Certify stores the result of a later law check (b.Lawful and b.Outcome) in the active binding
// without changing its version or epoch. A violation stays. All releases honor Lawful. Errors wrap
// ErrUnknown if b is no longer active.
func (s *State) Certify(ctx context.Context, b Binding) error {
	return s.certify(ctx, b, false)
}

// CertifyWithAncestors is Certify, and also switches ancestors on if the option was never set.
func (s *State) CertifyWithAncestors(ctx context.Context, b Binding) error {
	return s.certify(ctx, b, true)
}

func (s *State) certify(ctx context.Context, b Binding, ancestors bool) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		now, ok := c.old.Active(b.Keyspace)
		if !ok || now.Epoch != b.Epoch || now.SHA256 != b.SHA256 {
			return fmt.Errorf("binding %d of keyspace %.64q: %w", b.Epoch, b.Keyspace, ErrUnknown)
		}
		if now.Violation() != "" { // a counterexample outweighs any test that passed
			return nil
		}
		if k, _ := c.old.Keyspace(b.Keyspace); k.AutoAncestors && ancestors {
			if err := c.enableAncestors(k, k); err != nil {
				return err
			}
		}
		if now.Certified() { // by another node
			return nil
		}
		if now.HasKeyViolation() {
			b = b.WithViolation(KeyViolation)
		}
		if b.Lawful == now.Lawful && b.Outcome == now.Outcome { // rewriting it could overwrite a concurrent verdict
			return nil
		}
		now.Lawful, now.Outcome = b.Lawful, b.Outcome
		return c.put(bindingKey(now), now.body())
	})
	if err != nil {
		return fmt.Errorf("certify resolver: %w", err)
	}
	return nil
}

// Activate rolls back to the module of an earlier version. This creates a new version and epoch:
// the merge result with the higher epoch wins, so the active module must have the highest.
// The conflict policy becomes resolver. Activating the active version adds none. Errors wrap ErrUnknown.
func (s *State) Activate(ctx context.Context, keyspace string, version int) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		history := c.old.bindings[keyspace]
		if version < 1 || version > len(history) {
			return fmt.Errorf("version %d of the resolver of keyspace %.64q: %w", version, keyspace, ErrUnknown)
		}
		k, _ := c.old.Keyspace(keyspace)
		if err := c.updateKeyspace(k, k.withPolicy(config.PolicyResolver)); err != nil {
			return err
		}
		b := history[version-1]
		if now, ok := c.old.Active(keyspace); ok && now == b {
			return nil
		}
		return s.bind(c, &b)
	})
	if err != nil {
		return fmt.Errorf("activate resolver: %w", err)
	}
	return nil
}

// Unbind deactivates a keyspace's resolver and keeps its history. Errors wrap ErrUnknown if the
// keyspace does not exist.
func (s *State) Unbind(ctx context.Context, keyspace string) error {
	return s.unbind(ctx, keyspace, "")
}

// Uninstall is Unbind, and sets the conflict policy to siblings in the same change.
func (s *State) Uninstall(ctx context.Context, keyspace string) error {
	return s.unbind(ctx, keyspace, config.PolicySiblings)
}

// unbind keeps the conflict policy if policy is empty.
func (s *State) unbind(ctx context.Context, keyspace string, policy config.Policy) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		k, ok := c.old.Keyspace(keyspace)
		if !ok {
			return fmt.Errorf("keyspace %.64q: %w", keyspace, ErrUnknown)
		}
		if err := c.updateKeyspace(k, k.withPolicy(cmp.Or(policy, k.Conflict))); err != nil {
			return err
		}
		if _, bound := c.old.Active(keyspace); !bound {
			return nil
		}
		return c.put(activeKey(keyspace), activation{Keyspace: keyspace, Generation: k.Generation, None: true})
	})
	if err != nil {
		return fmt.Errorf("unbind resolver: %w", err)
	}
	return nil
}

// Shadow sets the candidate that runs alongside a keyspace's active resolver. The zero hash stops
// shadowing. Errors wrap ErrUnknown if the keyspace does not exist.
func (s *State) Shadow(ctx context.Context, keyspace string, candidate [32]byte) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		k, ok := c.old.Keyspace(keyspace)
		if !ok {
			return fmt.Errorf("keyspace %.64q: %w", keyspace, ErrUnknown)
		}
		if now, runs := c.old.Shadow(keyspace); now == candidate && runs == (candidate != [32]byte{}) {
			return nil
		}
		return c.put(shadowKey(keyspace), shadowBody{Keyspace: keyspace, Generation: k.Generation, None: candidate == [32]byte{}, SHA256: candidate})
	})
	if err != nil {
		return fmt.Errorf("shadow resolver: %w", err)
	}
	return nil
}

// Release lifts the quarantine of a keyspace's active resolver on all members. Errors wrap
// ErrUnknown if no resolver is active.
func (s *State) Release(ctx context.Context, keyspace string) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		b, ok := c.old.Active(keyspace)
		if !ok {
			return fmt.Errorf("active resolver of keyspace %.64q: %w", keyspace, ErrUnknown)
		}
		if err := c.clearViolation(b); err != nil {
			return err
		}
		return c.put(releaseKey(keyspace), releaseBody{
			Keyspace: keyspace, Generation: b.Generation, Epoch: b.Epoch, SHA256: b.SHA256, Count: c.old.Releases(keyspace) + 1,
		})
	})
	if err != nil {
		return fmt.Errorf("release resolver: %w", err)
	}
	return nil
}
