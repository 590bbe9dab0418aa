package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
)

// change is one change of the metadata in the making.
type change struct {
	self string
	now  uint64 // in ms since 1970
	old  *View
	next records // nil until the first put
}

// put writes a record as the successor of the one seen, unless it says the same already.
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

func (s *State) change() *change {
	return &change{self: s.o.Self, now: uint64(max(0, s.o.Now().UnixMilli())), old: s.View()}
}

// apply makes one change: f gets the latest view and says what is to be written. When apply returns, the change is on
// disk and visible here.
func (s *State) apply(f func(c *change) error) (*View, error) {
	s.changes.Lock()
	defer s.changes.Unlock()
	c := s.change()
	if err := f(c); err != nil {
		return nil, err
	}
	if c.next == nil {
		return c.old, nil
	}
	return s.commit(c.next, s.fresh.Load())
}

// applyEverywhere is apply, and gives the other members a moment to hear of it. The error wraps ErrApart if none would.
func (s *State) applyEverywhere(ctx context.Context, f func(c *change) error) (*View, error) {
	if s.Apart() {
		return nil, ErrApart
	}
	v, err := s.apply(f)
	if err != nil {
		return nil, err
	}
	s.spread(ctx)
	return v, nil
}

// applyIfNeeded is applyEverywhere for background work. It sends nothing and succeeds if f has
// nothing to write. f is called up to twice.
func (s *State) applyIfNeeded(ctx context.Context, f func(c *change) error) error {
	trial := s.change()
	if err := f(trial); err != nil || trial.next == nil {
		return err
	}
	_, err := s.applyEverywhere(ctx, f)
	return err
}

// PutKeyspace creates a keyspace or changes one; k is the full record, what is to stay included. A name that was dropped
// is created again as its next generation. If k.Generation is not 0, that generation must be the one in being. The
// change is durable on this node when PutKeyspace returns, and members that can be reached have normally heard of it; the
// others will. Errors wrap ErrImmutable if N differs, ErrUnknown if the generation was dropped meanwhile, ErrInvalid.
func (s *State) PutKeyspace(ctx context.Context, k Keyspace) (*View, error) {
	return s.putKeyspace(ctx, k, false)
}

// ResizeKeyspace is PutKeyspace where N may differ: then the old and the new number are in force until the owners by the new one
// have all data.
func (s *State) ResizeKeyspace(ctx context.Context, k Keyspace) (*View, error) {
	return s.putKeyspace(ctx, k, true)
}

func (s *State) putKeyspace(ctx context.Context, k Keyspace, resize bool) (*View, error) {
	v, err := s.applyEverywhere(ctx, func(c *change) error {
		was, known := c.old.keyspaces[k.Name]
		wanted := k.Generation
		switch {
		case !known:
			k.Generation = 1
		case was.Dropped && c.old.Restoring(k.Name):
			return errRestoring(k.Name)
		case was.Dropped:
			k.Generation = c.old.lastGeneration(k.Name) + 1
		default:
			k.Generation = was.Generation
		}
		if wanted != 0 && (wanted != k.Generation || !known || was.Dropped) {
			return fmt.Errorf("generation %d of keyspace %s was dropped: %w", wanted, k.Name, ErrUnknown)
		}
		k.Dropped, k.Numbers, k.Resized = false, nil, ""
		if err := k.check(); err != nil {
			return err
		}
		if !known || was.Dropped {
			return c.create(k)
		}
		if was.N != k.N && !resize {
			return fmt.Errorf("keyspace %s: N is %d and %w", k.Name, was.N, ErrImmutable)
		}
		return c.putResized(was, k)
	})
	if err != nil {
		return nil, fmt.Errorf("put keyspace: %w", err)
	}
	return v, nil
}

// Bind adds a resolver to the history of its keyspace and makes it the active one. Generation (unless 0, then the present
// one is meant), Keyspace, SHA256, Builtin, Size, ABI, Lawful and Outcome are the caller's; Version, Epoch and Time are assigned.
// Binding what is active already changes nothing. Errors wrap ErrUnknown.
func (s *State) Bind(ctx context.Context, b Binding) (Binding, error) {
	return s.bindResolver(ctx, b, false)
}

// BindWithAncestors is Bind, and also switches ancestors on if the option was never set. Both are one
// change, so no node merges with the new resolver before it keeps ancestors.
func (s *State) BindWithAncestors(ctx context.Context, b Binding) (Binding, error) {
	return s.bindResolver(ctx, b, true)
}

func (s *State) bindResolver(ctx context.Context, b Binding, ancestors bool) (Binding, error) {
	v, err := s.applyEverywhere(ctx, func(c *change) error {
		k, ok := c.old.Keyspace(b.Keyspace)
		if !ok || (b.Generation != 0 && b.Generation != k.Generation) {
			return fmt.Errorf("generation %d of keyspace %.64q: %w", b.Generation, b.Keyspace, ErrUnknown)
		}
		b.Generation = k.Generation
		if ancestors && k.AutoAncestors {
			if err := c.enableAncestors(k); err != nil {
				return err
			}
		}
		if now, ok := c.old.Active(b.Keyspace); ok {
			b.Version, b.Epoch, b.Time = now.Version, now.Epoch, now.Time
			same := now
			if same.Outcome = b.Outcome; b == same {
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
	b.Time = uint64(max(0, s.o.Now().UnixMilli()))
	if err := c.put(bindingKey(*b), b.body()); err != nil {
		return err
	}
	return c.put(activeKey(b.Keyspace), activation{Keyspace: b.Keyspace, Generation: b.Generation, Epoch: b.Epoch, SHA256: b.SHA256})
}

// Certify keeps what a later law check said of the active binding: Lawful and Outcome of b. Its version and epoch stay.
// Members of all releases heed Lawful. Errors wrap ErrUnknown if another binding is active by now.
func (s *State) Certify(ctx context.Context, b Binding) error {
	_, err := s.applyEverywhere(ctx, func(c *change) error {
		now, ok := c.old.Active(b.Keyspace)
		if !ok || now.Epoch != b.Epoch || now.SHA256 != b.SHA256 {
			return fmt.Errorf("binding %d of keyspace %.64q: %w", b.Epoch, b.Keyspace, ErrUnknown)
		}
		if now.Lawful { // by another node meanwhile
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

// Activate goes back to the module of a version in the keyspace's history. That becomes a new version with a new epoch:
// of values which resolvers have merged the greater epoch stays, so the module that rules must have the greatest. Going
// back to the active version changes nothing. Errors wrap ErrUnknown.
func (s *State) Activate(ctx context.Context, keyspace string, version int) error {
	_, err := s.applyEverywhere(ctx, func(c *change) error {
		history := c.old.bindings[keyspace]
		if version < 1 || version > len(history) {
			return fmt.Errorf("version %d of the resolver of keyspace %.64q: %w", version, keyspace, ErrUnknown)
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

// Unbind leaves a keyspace without a resolver; the history stays. Errors wrap ErrUnknown if there is no such keyspace.
func (s *State) Unbind(ctx context.Context, keyspace string) error {
	_, err := s.applyEverywhere(ctx, func(c *change) error {
		k, ok := c.old.Keyspace(keyspace)
		if !ok {
			return fmt.Errorf("keyspace %.64q: %w", keyspace, ErrUnknown)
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

// Shadow runs a candidate beside the active binding of a keyspace, in the place of the one that ran before, if any; the
// zero hash ends it. Errors wrap ErrUnknown if there is no such keyspace.
func (s *State) Shadow(ctx context.Context, keyspace string, candidate [32]byte) error {
	_, err := s.applyEverywhere(ctx, func(c *change) error {
		k, ok := c.old.Keyspace(keyspace)
		if !ok {
			return fmt.Errorf("keyspace %.64q: %w", keyspace, ErrUnknown)
		}
		if now, runs := c.old.Shadow(keyspace); now == candidate && runs == (candidate != [32]byte{}) {
			return nil
		}
		return c.put(shadowKey(keyspace), shadowing{Keyspace: keyspace, Generation: k.Generation, None: candidate == [32]byte{}, SHA256: candidate})
	})
	if err != nil {
		return fmt.Errorf("shadow resolver: %w", err)
	}
	return nil
}

// Release says that the active binding of a keyspace is to be called again by all members that have it in quarantine.
// Errors wrap ErrUnknown if there is none.
func (s *State) Release(ctx context.Context, keyspace string) error {
	_, err := s.applyEverywhere(ctx, func(c *change) error {
		b, ok := c.old.Active(keyspace)
		if !ok {
			return fmt.Errorf("active resolver of keyspace %.64q: %w", keyspace, ErrUnknown)
		}
		return c.put(releaseKey(keyspace), release{
			Keyspace: keyspace, Generation: b.Generation, Epoch: b.Epoch, SHA256: b.SHA256, Count: c.old.Releases(keyspace) + 1,
		})
	})
	if err != nil {
		return fmt.Errorf("release resolver: %w", err)
	}
	return nil
}
