package cluster

import (
	"context"
	"encoding/json"
	"fmt"
)

// Every node keeps the metadata in memory, so a keyspace keeps only the sources of its latest uploads.
const (
	maxSources     = 32
	maxSourceBytes = 32 << 10 // of all texts together
)

// Source is the part of a resolver upload that its module and configuration do not preserve. Merges do
// not depend on it, so a lost one does no harm.
type Source struct {
	SHA256 hash `json:"sha256"`
	// Name is the name of the uploaded file, if the client sent it.
	Name string `json:"name,omitempty"`
	// Text holds merge rules as they were written, with their comments.
	Text string `json:"text,omitempty"`
	// FileEpoch is the epoch of the binding that a cluster file has made with this module, or 0. A later
	// rollback to the module has another epoch, and so does not count as the file's.
	FileEpoch uint64 `json:"file_epoch,omitempty"`
}

// FromFile reports whether b, a binding of this source's module, is known to come from a cluster file.
func (s Source) FromFile(b Binding) bool { return s.FileEpoch != 0 && s.FileEpoch == b.Epoch }

func sourcesKey(k Keyspace) string {
	return fmt.Sprintf("%s/%s/%d", kindSources, k.Name, k.Generation)
}

// sources returns the sources of a keyspace, newest first.
func (v *View) sources(k Keyspace) []Source {
	var list []Source
	if json.Unmarshal(v.doc.records[sourcesKey(k)].body, &list) != nil {
		return nil // there is no record, or it is from a later release
	}
	return list
}

// Sources returns the recorded sources of a keyspace's resolvers, by their hashes.
func (v *View) Sources(k Keyspace) map[[32]byte]Source {
	byHash := make(map[[32]byte]Source)
	for _, source := range v.sources(k) {
		byHash[source.SHA256] = source
	}
	return byHash
}

// RecordSource replaces the source of a resolver. It drops a text that is too large, and the oldest
// sources if they no longer fit.
func (s *State) RecordSource(ctx context.Context, k Keyspace, source Source) error {
	if len(source.Text) > maxSourceBytes {
		source.Text = ""
	}
	err := s.applyIfNeeded(ctx, func(c *change) error { return c.put(sourcesKey(k), c.old.sourcesWith(k, source)) })
	if err != nil {
		return fmt.Errorf("record resolver source: %w", err)
	}
	return nil
}

// sourcesWith returns the sources of a keyspace after source has been recorded.
func (v *View) sourcesWith(k Keyspace, source Source) []Source {
	list, size := []Source{source}, len(source.Text)
	for _, old := range v.sources(k) {
		if old.SHA256 == source.SHA256 {
			continue
		}
		size += len(old.Text)
		if size > maxSourceBytes || len(list) == maxSources {
			break
		}
		list = append(list, old)
	}
	return list
}
