package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// A dropped generation of a keyspace has a trash record, which overrides the keyspace record. Until
// the generation is purged, it is hidden from clients but replicated like any other, so repair,
// hinted handoff and membership changes keep it complete.
//
// The version of the record is trashStates times the number of drops, plus the state. A join
// therefore keeps the latest drop, and of that drop the highest state. Nodes delete data only in
// statePurged. undelete.go explains how an undelete excludes a concurrent purge.
type trashState uint64

const (
	stateTrashed trashState = iota
	stateRestoring
	statePurged
	// stateRestored ranks above statePurged so that a node started from an old snapshot cannot purge a
	// keyspace that has been undeleted since.
	stateRestored

	trashStates = 4
)

func trashKey(name string, generation uint64) string {
	return fmt.Sprintf("%s/%s/%d", kindTrash, name, generation)
}

// trashBody is the body of a trash record.
type trashBody struct {
	Name       string `json:"name"`
	Generation uint64 `json:"generation"`
	// Sequence orders the drops of one name without relying on clocks.
	Sequence  uint64 `json:"sequence"`
	DroppedMs uint64 `json:"dropped_ms"`
	// Options and Active are copies of the keyspace record and the active resolver record, which a
	// later generation overwrites. Losses is View.diskLosses at the time of the drop. A purge
	// clears all three and sets PurgeReason.
	Options     *keyspaceBody     `json:"options,omitempty"`
	Active      *activation       `json:"active,omitempty"`
	Losses      map[string]uint64 `json:"losses,omitempty"`
	PurgeReason string            `json:"purge_reason,omitempty"`
	// Absent lists the members that were unreachable when an undelete began. The undelete does not
	// wait for their confirmation.
	Absent []string `json:"absent,omitempty"`
}

func (b trashBody) valid(key string) bool {
	if o := b.Options; o != nil {
		sameKeyspace := o.Name == b.Name && o.Generation == b.Generation
		if o.check() != nil || !sameKeyspace {
			return false
		}
	}
	return b.Generation <= maxVersion && trashKey(b.Name, b.Generation) == key
}

// drop is a decoded trash record.
type drop struct {
	trashBody
	number uint64 // how often this generation has been dropped
	state  trashState
	held   bool // see Trashed.Held
}

func (d drop) inTrash() bool { return d.state < statePurged && d.Options != nil }

// Trashed is a keyspace in the trash.
type Trashed struct {
	Keyspace
	// Drop counts how often this generation has been dropped.
	Drop      uint64
	DroppedAt time.Time
	// Restoring means that an undelete has begun and waits for confirmation by the members.
	Restoring bool
	// Held means that the keyspace was created concurrently with its drop. Only an administrator purges it.
	Held bool
	// Resolver identifies the module that was active, and is zero if there was none.
	Resolver [32]byte
	// Modules identifies all modules in the resolver's history.
	Modules [][32]byte
}

// setTrash applies the trash records to v.keyspaces and lists the trash.
func (v *View) setTrash(c decodedRecords) {
	v.drops = make(map[string][]drop)
	c.trash = append(c.trash, v.setCreations(c.creations)...)
	slices.SortStableFunc(c.trash, func(a, b trashBody) int { return cmp.Compare(a.Sequence, b.Sequence) })
	for _, b := range c.trash {
		version := v.doc.records[trashKey(b.Name, b.Generation)].version
		d := drop{trashBody: b, number: version / trashStates, state: trashState(version % trashStates)}
		v.hold(&d)
		if k, ok := v.keyspaces[b.Name]; ok && k.Generation == b.Generation {
			k.Dropped = d.state != stateRestored
			v.keyspaces[b.Name] = k
		} else if d.state == stateRestored {
			// A concurrent change gave the name to another generation.
			d.number, d.state = d.number+1, stateTrashed
		}
		v.drops[b.Name] = append(v.drops[b.Name], d)
		if d.inTrash() {
			v.trash = append(v.trash, d.trashed(c.bindings))
		}
	}
	slices.SortStableFunc(v.trash, func(a, b Trashed) int { return a.DroppedAt.Compare(b.DroppedAt) })
}

func (d drop) trashed(bindings []Binding) Trashed {
	t := Trashed{
		Keyspace: d.Options.keyspace(), Drop: d.number, Held: d.held,
		DroppedAt: time.UnixMilli(int64(d.DroppedMs)).UTC(), Restoring: d.state == stateRestoring,
	}
	t.id = KeyspaceID(d.Name, d.Generation)
	if d.Active != nil {
		t.Resolver = d.Active.SHA256
	}
	for _, b := range bindings {
		if b.Keyspace == d.Name && b.Generation == d.Generation {
			t.Modules = append(t.Modules, b.SHA256)
		}
	}
	return t
}

// Trash returns the keyspaces in the trash, oldest drop first.
func (v *View) Trash() []Trashed { return v.trash }

// Stored returns the keyspaces whose data is replicated: those in use and those in the trash.
func (v *View) Stored() []Keyspace { return v.stored }

// StoredByID is KeyspaceByID including the trash.
func (v *View) StoredByID(id uint64) (Keyspace, bool) {
	k, ok := v.storedByID[id]
	return k, ok
}

// PurgedIDs returns those of DroppedIDs whose data must be deleted.
func (v *View) PurgedIDs() []uint64 {
	return slices.DeleteFunc(v.DroppedIDs(), func(id uint64) bool {
		_, stored := v.storedByID[id]
		return stored
	})
}

// unpurges reports whether v stores a generation that was purged in old.
func (v *View) unpurges(old *View) bool {
	return slices.ContainsFunc(v.stored, func(k Keyspace) bool {
		d, _ := old.findDrop(k.Name, k.Generation)
		return d.state == statePurged
	})
}

// lastGeneration returns the highest generation of a name, or 0. After an undelete it can be higher
// than the one in use.
func (v *View) lastGeneration(name string) uint64 {
	last := v.keyspaces[name].Generation
	for _, d := range v.drops[name] {
		last = max(last, d.Generation)
	}
	return last
}

// findDrop returns the record of a generation, or of the most recent drop if generation is 0.
func (v *View) findDrop(name string, generation uint64) (drop, bool) {
	for _, d := range slices.Backward(v.drops[name]) {
		if generation == 0 || d.Generation == generation {
			return d, true
		}
	}
	return drop{}, false
}

// findInTrash is like findDrop, but returns an error wrapping ErrUnknown unless the generation is
// in the trash. If the most recent drop is already purged, it does not fall back to an older
// generation, because a retried purge would then destroy that generation too.
func (v *View) findInTrash(name string, generation uint64) (drop, error) {
	d, _ := v.findDrop(name, generation)
	if d.inTrash() {
		return d, nil
	}
	reason := fmt.Sprintf("keyspace %.64q is not in the trash", name)
	if generation != 0 {
		reason = fmt.Sprintf("generation %d of %s", generation, reason)
	}
	if d.state == statePurged {
		reason += ": it was purged " + d.PurgeReason
	}
	for _, other := range slices.Backward(v.drops[name]) {
		if other.inTrash() {
			return d, refuse(ErrUnknown, "%s; the trash has another keyspace with this name: select it with --generation %d", reason, other.Generation)
		}
	}
	return d, refuse(ErrUnknown, "%s", reason)
}

// refusal is an error of a given kind whose text is a complete message for the operator.
type refusal struct {
	kind error
	text string
}

func refuse(kind error, format string, args ...any) error {
	return refusal{kind, fmt.Sprintf(format, args...)}
}

func (r refusal) Error() string { return r.text }
func (r refusal) Unwrap() error { return r.kind }

func (c *change) putDrop(d drop, state trashState) error {
	key := trashKey(d.Name, d.Generation)
	body, err := json.Marshal(d.trashBody)
	if err != nil {
		return fmt.Errorf("record %s: %w", key, err)
	}
	c.write(key, record{version: d.number*trashStates + uint64(state), writer: c.self, body: body})
	return nil
}

// moveToTrash drops the generation of a keyspace that is in use.
func (c *change) moveToTrash(name string) (drop, error) {
	k, ok := c.old.Keyspace(name)
	if !ok {
		return drop{}, fmt.Errorf("keyspace %.64q: %w", name, ErrUnknown)
	}
	latest, _ := c.old.findDrop(name, 0)
	previous, _ := c.old.findDrop(name, k.Generation)
	options := k.body()
	d := drop{number: previous.number + 1, trashBody: trashBody{
		Name: name, Generation: k.Generation, Sequence: latest.Sequence + 1, DroppedMs: c.now,
		Options: &options, Losses: c.old.diskLosses(),
	}}
	if b, ok := c.old.Active(name); ok {
		d.Active = &activation{Keyspace: name, Generation: b.Generation, Epoch: b.Epoch, SHA256: b.SHA256}
	}
	dropped := k
	dropped.Dropped = true
	if err := c.updateKeyspace(k, dropped); err != nil {
		return d, err
	}
	c.dropCreations(d)
	return d, c.putDrop(d, stateTrashed)
}

func (c *change) purge(d drop, reason string) error {
	if d.state == stateRestoring {
		return errRestoring(d.Name)
	}
	d.Options, d.Active, d.Losses, d.PurgeReason = nil, nil, nil, reason
	return c.putDrop(d, statePurged)
}

// TrashKeyspace moves a keyspace to the trash. Errors wrap ErrUnknown.
func (s *State) TrashKeyspace(ctx context.Context, name string) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		_, err := c.moveToTrash(name)
		return err
	})
	return err
}

// DropKeyspace drops a keyspace and purges it in the same change. Errors wrap ErrUnknown.
func (s *State) DropKeyspace(ctx context.Context, name string) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		d, err := c.moveToTrash(name)
		if err != nil {
			return err
		}
		return c.purge(d, "when it was dropped")
	})
	return err
}

// PurgeKeyspace purges a generation from the trash, or the most recently dropped one if generation
// is 0. Errors wrap ErrUnknown and ErrConflict.
func (s *State) PurgeKeyspace(ctx context.Context, name string, generation uint64) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		d, err := c.old.findInTrash(name, generation)
		if err != nil {
			return err
		}
		c.dropCreations(d)
		return c.purge(d, "by an administrator")
	})
	return err
}

// Evict purges t unless it is held or has been purged or undeleted meanwhile, and reports whether it
// did. reason completes the sentence "it was purged".
func (s *State) Evict(ctx context.Context, t Trashed, reason string) (purged bool, err error) {
	_, err = s.applyAndBroadcast(ctx, func(c *change) error {
		d, _ := c.old.findDrop(t.Name, t.Generation)
		purged = d.number == t.Drop && d.state == stateTrashed && !d.held
		if !purged {
			return nil
		}
		return c.purge(d, reason)
	})
	return purged && err == nil, err
}
