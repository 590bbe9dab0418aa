package cluster

import (
	"context"
	"encoding/json"
	"fmt"
)

func autoAncestorsKey(keyspace string) string { return "auto-ancestors/" + keyspace }

// StartAncestors sets Remembers in all keyspaces that have Ancestors. The caller has checked that
// every member can read objects with ancestors.
func (s *State) StartAncestors(ctx context.Context) error {
	return s.applyIfNeeded(ctx, func(c *change) error {
		for _, k := range c.old.present {
			if k.Ancestors && !k.Remembers {
				if err := c.enableAncestors(k); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// enableAncestors puts ancestors into effect in a keyspace.
func (c *change) enableAncestors(was Keyspace) error {
	k, key := was, keyspaceKey(was.Name)
	k.Ancestors, k.Remembers, k.AutoAncestors = true, true, false
	old := c.old.doc.records[key]
	if old.writer != "" {
		return c.updateKeyspace(was, k)
	}
	// The record is from the cluster file, and this node may have started with an empty disk behind a
	// network partition. With the same version and a writer, the new record replaces the one from the
	// file, but no change that an administrator has made elsewhere.
	body, err := json.Marshal(k.body())
	if err != nil {
		return fmt.Errorf("record %s: %w", key, err)
	}
	c.write(key, record{version: old.version, writer: c.self, body: body})
	return nil
}
