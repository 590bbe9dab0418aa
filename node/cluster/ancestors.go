package cluster

import (
	"context"
	"encoding/json"
	"fmt"
)

func autoAncestorsKey(keyspace string) string { return "auto-ancestors/" + keyspace }

// StartAncestors puts the ancestors option into effect ([Keyspace.Remembers]) in all keyspaces that
// ask for it ([Keyspace.Ancestors]). The caller must have checked that every member can read
// objects with ancestors.
func (s *State) StartAncestors(ctx context.Context) error {
	return s.applyIfNeeded(ctx, func(c *change) error {
		for _, k := range c.old.present {
			if k.Ancestors && !k.Remembers {
				if err := c.enableAncestors(k, k); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// enableAncestors replaces was with k, and puts ancestors into effect in it.
func (c *change) enableAncestors(was, k Keyspace) error {
	key := keyspaceKey(k.Name)
	k.Ancestors, k.Remembers, k.AutoAncestors = true, true, false
	old := c.old.doc.records[key]
	if old.writer != "" || k.Conflict != was.Conflict {
		return c.updateKeyspace(was, k)
	}
	// The old record was derived from the cluster file. This node may have started with an empty
	// disk behind a network partition, and so may have missed an administrator's change. Keep the
	// version and only add a writer: the new record then wins over the record from the file, but
	// loses to any such change, which has a higher version.
	body, err := json.Marshal(c.stamped(was, k, old.version).body())
	if err != nil {
		return fmt.Errorf("record %s: %w", key, err)
	}
	c.write(key, record{version: old.version, writer: c.self, body: body})
	return nil
}
