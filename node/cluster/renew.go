package cluster

import (
	"context"
	"encoding/json"
	"fmt"
)

// Renew replaces the active version of epoch b.Epoch and module was by b, which is the same resolver with another
// engine. It assigns Epoch and Time, and copies the source. Errors wrap ErrUnknown if another version is active.
//
// No user has asked for a renewal, so each record that it writes loses to any concurrent change. Any node may therefore
// renew, also during a network partition. If several do, they activate the same version.
func (s *State) Renew(ctx context.Context, was [32]byte, b Binding) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		now, ok := c.old.Active(b.Keyspace)
		if !ok || now.Epoch != b.Epoch || now.SHA256 != was {
			return fmt.Errorf("binding %d of keyspace %.64q: %w", b.Epoch, b.Keyspace, ErrUnknown)
		}
		b.Epoch = c.old.epochs[b.Keyspace] + 1
		b.Time = uint64(max(0, s.opts.ClusterNow().UnixMilli()))
		if err := c.putWithoutPriority(bindingKey(b), b.body()); err != nil {
			return err
		}
		k, _ := c.old.Keyspace(b.Keyspace)
		if source, ok := c.old.Sources(k)[was]; ok {
			if source.FromFile(now) {
				source.FileEpoch = b.Epoch
			}
			source.SHA256 = b.SHA256
			if err := c.putWithoutPriority(sourcesKey(k), c.old.sourcesWith(k, source)); err != nil {
				return err
			}
		}
		return c.putWithoutPriority(activeKey(b.Keyspace), activation{Keyspace: b.Keyspace, Generation: b.Generation, Epoch: b.Epoch, SHA256: b.SHA256})
	})
	if err != nil {
		return fmt.Errorf("renew resolver: %w", err)
	}
	return nil
}

// putWithoutPriority writes a record that wins a join with the one that it replaces, and loses to all that win over
// that one. It keeps the version, and extends the writer by a character that sorts before those of a node ID.
func (c *change) putWithoutPriority(key string, body any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("record %s: %w", key, err)
	}
	was := c.old.doc.records[key]
	c.write(key, record{version: was.version, writer: was.writer + "+", body: b})
	return nil
}
