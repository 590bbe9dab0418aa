// Package formatgate keeps the storage format in the cluster metadata.
//
// This release writes one storage format, and reads all earlier ones. Three things carry its number: the
// identity file of the data directory, the cluster metadata, and the nonce of each handshake
// ([cluster.Announce]). A release that adds a format writes it only once all members announce it.
package formatgate

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/schema"
)

// retryInterval is the pause after a failed Sync.
const retryInterval = time.Second

// Metadata is the node's copy of the cluster metadata.
type Metadata interface {
	View() *cluster.View
	RecordFormat(ctx context.Context, active int) error
}

// Gate keeps the storage format in the cluster metadata. All fields are required.
type Gate struct {
	Metadata Metadata
	// Changed receives a value after each change of the metadata.
	Changed concurrent.Signal
	Logger  *slog.Logger
}

// Check fails if the cluster has activated the format of a later release.
func (g Gate) Check() error {
	if active := g.Metadata.View().ActiveFormat(); active > schema.LatestFormat {
		return fmt.Errorf("the cluster has activated storage format %d, but this node runs an older release; upgrade it", active)
	}
	return nil
}

// Sync records the format. Nodes of the previous release activate it when they see the record.
func (g Gate) Sync(ctx context.Context) error {
	if err := g.Check(); err != nil {
		return err
	}
	return g.Metadata.RecordFormat(ctx, schema.LatestFormat)
}

// Run calls Sync after each change until ctx ends.
func (g Gate) Run(ctx context.Context) {
	var retry <-chan time.Time
	for {
		if err := g.Sync(ctx); err == nil {
			retry = nil
		} else {
			if retry == nil && ctx.Err() == nil {
				g.Logger.Warn("failed to update the storage format; retrying", "err", err)
			}
			retry = time.After(retryInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-g.Changed:
		case <-retry:
		}
	}
}

// Info returns the format for the cluster status.
func (g Gate) Info() schema.FormatInfo {
	return schema.FormatInfo{Active: schema.LatestFormat, Available: schema.LatestFormat}
}
