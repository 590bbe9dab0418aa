package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"dynamo/node/config"
)

// A keyspace has one record, of which a join keeps the greater. So that this does not undo a
// concurrent change of another option, the record notes the version in which each option was last
// changed. A node that sees the discarded record repeats its newer changes as an ordinary update:
//
//	n1: version 2, conflict changed in 2       discarded
//	n3: version 2, ttl changed in 2            kept
//	n1: version 3, both changed in 2

// stamps maps option names to the record version of their last change. An option that has its
// default or its value from the cluster file has none.
type stamps map[string]uint64

// stampsOf returns the stamps of k, which was read from r. A record without them has set every option.
func stampsOf(k Keyspace, r record) stamps {
	out := make(stamps)
	maps.Copy(out, k.stamps)
	if len(out) == 0 && r.writer != "" {
		for _, o := range config.KeyspaceOptions() {
			out[o.Name] = r.version
		}
	}
	return out
}

func differs(o config.KeyspaceOption, a, b config.Keyspace) bool {
	return o.Get(a) != o.Get(b) || o.Automatic(a) != o.Automatic(b)
}

// stamped returns k, which replaces was, with version as the stamp of the options that have changed.
// It keeps any stamps that k has gained by mergeOptions.
func (c *change) stamped(was, k Keyspace, version uint64) Keyspace {
	given := k.stamps
	k.stamps = stampsOf(was, c.old.doc.records[keyspaceKey(k.Name)])
	for _, o := range config.KeyspaceOptions() {
		if given[o.Name] > k.stamps[o.Name] {
			k.stamps[o.Name] = given[o.Name]
		} else if differs(o, was.Options(), k.Options()) {
			k.stamps[o.Name] = version
		}
	}
	return k
}

// stampedAsNew returns k with a stamp for each option that differs from its default. The others give way
// to a concurrent creation that sets them.
func (c *change) stampedAsNew(k Keyspace, defaults config.Keyspace) Keyspace {
	version := c.old.doc.records[keyspaceKey(k.Name)].version + 1
	k.stamps = stamps{"name": version} // the stamps must not be empty
	for _, o := range config.KeyspaceOptions() {
		if differs(o, defaults, k.Options()) {
			k.stamps[o.Name] = version
		}
	}
	return k
}

// NewKeyspace returns the options that a new keyspace has by default. If the file does not state N, it follows from
// the members, so that it does not depend on the node that gets the request.
func (v *View) NewKeyspace(file *config.Cluster, name string) config.Keyspace {
	k := file.NewKeyspace(name)
	if file.IsUnstated("", "n") {
		// A leaving member does not raise N, because it could then no longer leave.
		r := file.ReplicationFor(min(max(k.N, v.NumStayingOwners()), len(v.Members)))
		k.N, k.R, k.W = r.N, r.R, r.W
	}
	return k
}

// UpdateKeyspace creates or changes a keyspace. It calls edit on the current record, and no other
// change happens on this node meanwhile, so edit must not block. If the keyspace does not exist, edit
// gets one that has only a name, and Generation 0. A dropped name is recreated with the next generation.
// If N changes, both values stay active until the new owners have all data.
//
// On return the change is durable on this node and has normally reached the reachable members.
// Errors wrap that of edit, or ErrInvalid.
func (s *State) UpdateKeyspace(ctx context.Context, name string, edit func(*View, *Keyspace) error) (*View, error) {
	v, err := s.applyAndBroadcast(ctx, func(c *change) error {
		was, exists := c.old.Keyspace(name)
		if !exists && c.old.Restoring(name) {
			return errRestoring(name)
		}
		was.Name = name
		k := was
		if err := edit(c.old, &k); err != nil {
			return err
		}
		k.Generation, k.Dropped, k.Numbers, k.Resized, k.stamps = was.Generation, false, nil, "", was.stamps
		if !exists {
			k.Generation = c.old.lastGeneration(name) + 1
		}
		if err := k.check(); err != nil {
			return err
		}
		if !exists {
			return c.create(c.stampedAsNew(k, c.old.NewKeyspace(s.opts.File, name)))
		}
		return c.putResized(was, k)
	})
	if err != nil {
		return nil, fmt.Errorf("put keyspace: %w", err)
	}
	return v, nil
}

// updateKeyspace writes an administrator's update. While N is changing, the update must win over
// another node's concurrent finishResizes.
func (c *change) updateKeyspace(was, k Keyspace) error {
	if was.Resizing() {
		return c.putKeyspace(was, k, c.putWithPriority)
	}
	return c.putKeyspace(was, k, c.put)
}

// putKeyspace replaces was with k, unless they are the same.
func (c *change) putKeyspace(was, k Keyspace, put func(key string, body any) error) error {
	key := keyspaceKey(k.Name)
	k.id, k.InRestore = was.id, was.InRestore
	k.RequiresBase = c.requiresBase(was, k)
	if reflect.DeepEqual(was, k) {
		return nil
	}
	return put(key, c.stamped(was, k, c.old.doc.records[key].version+1).body())
}

// requiresBase returns Keyspace.RequiresBase for k, which replaces was.
func (c *change) requiresBase(was, k Keyspace) bool {
	return k.RequiresBase || (k.Conflict == config.PolicyResolver && !c.old.mayMergeWithoutBase(was))
}

// mayMergeWithoutBase reports whether the active resolver of k may be one that needs a base.
func (v *View) mayMergeWithoutBase(k Keyspace) bool {
	b, isBound := v.Active(k.Name)
	return k.Conflict == config.PolicyResolver && isBound && !b.NeedsNoBase
}

// mergeKeyspaces returns joined, the join of ours and theirs, with the changes of options that the join
// has discarded. It returns nil if there are none.
func (s *State) mergeKeyspaces(joined, ours, theirs records) (records, error) {
	var merged []Keyspace
	for _, key := range slices.Sorted(maps.Keys(theirs)) {
		loser, known := ours[key]
		if !known || !strings.HasPrefix(key, kindKeyspace+"/") || bytes.Equal(loser.body, theirs[key].body) {
			continue
		}
		if theirs[key].less(loser) {
			loser = theirs[key]
		}
		if k, changed := s.mergeOptions(joined[key], loser); changed {
			merged = append(merged, k)
		}
	}
	if len(merged) == 0 {
		return nil, nil
	}
	c := s.newChange()
	d := c.old.doc
	d.records = joined
	var err error
	if c.old, err = newView(d, c.old); err != nil {
		return nil, err
	}
	for _, k := range merged {
		if was, ok := c.old.Keyspace(k.Name); ok {
			if err := c.putResized(was, k); err != nil {
				return nil, err
			}
		}
	}
	return c.next, nil
}

// mergeOptions returns the keyspace of winner with the options that loser has changed later, and
// whether there are any. It warns about options that both have changed at once.
func (s *State) mergeOptions(winner, loser record) (k Keyspace, changed bool) {
	k, ok := decodeKeyspace(winner.body)
	other, otherOK := decodeKeyspace(loser.body)
	bothExist := ok && otherOK && !k.Dropped && !other.Dropped
	if !bothExist || k.Generation != other.Generation {
		return k, false
	}
	options, wanted, later := k.Options(), other.Options(), stampsOf(other, loser)
	k.stamps = stampsOf(k, winner)
	for _, o := range config.KeyspaceOptions() {
		switch ours, theirs := k.stamps[o.Name], later[o.Name]; {
		case !differs(o, options, wanted) || theirs == 0 || theirs < ours || o.Automatic(wanted):
		case theirs > ours && o.Set(&options, o.Get(wanted)) == nil:
			k.stamps[o.Name], changed = theirs, true
		default:
			s.log.Warn("keyspace option was changed concurrently; one value is discarded",
				"keyspace", k.Name, "option", o.Name, "kept", o.Get(options), "discarded", o.Get(wanted))
		}
	}
	options.R, options.W = min(options.R, options.N), min(options.W, options.N)
	k.Remembers, k.Numbers = k.Remembers || other.Remembers, nil
	k.SetOptions(options)
	return k, changed
}

// decodeKeyspace decodes the body of a keyspace record.
func decodeKeyspace(body []byte) (Keyspace, bool) {
	var b keyspaceBody
	if json.Unmarshal(body, &b) != nil || b.check() != nil {
		return Keyspace{}, false
	}
	return b.keyspace(), true
}
