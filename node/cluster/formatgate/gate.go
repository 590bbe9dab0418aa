// Package formatgate decides when the cluster activates the latest storage format.
//
// Each process announces the highest format that it accepts in the nonce of its handshakes ([cluster.Announce]). The
// first node that finds the latest format announced by all members records it in the cluster metadata, which is
// permanent. A node that has the record writes that format ([cluster.View.Allows]), and refuses peers that announce
// less. It marks its data directory before it stores the record or an object of that format, whichever comes first, so
// no request waits for an agreement.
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

// retryInterval is the pause between checks while the latest format is not active. A handshake can change the result
// without changing the metadata.
const retryInterval = time.Second

// Metadata is the node's copy of the cluster metadata.
type Metadata interface {
	View() *cluster.View
	RecordFormat(format int) error
}

// Gate activates storage formats. All fields are required.
type Gate struct {
	Self string
	// Own is what this node announces.
	Own      cluster.Announcement
	Metadata Metadata
	// LastProcess returns the process of a member's latest handshake with this node, or "".
	LastProcess func(id string) string
	// Changed receives a value after each change of the metadata.
	Changed concurrent.Signal
	Logger  *slog.Logger
}

// CheckStart fails if a node that accepts formats up to maxFormat finds a later one in its data directory.
func CheckStart(found, maxFormat int) error {
	switch {
	case found > schema.LatestFormat:
		return fmt.Errorf("the cluster has activated storage format %d, but this node runs an older release; upgrade it", found)
	case found > maxFormat:
		return fmt.Errorf("the cluster has activated storage format %d, so a downgrade is no longer possible; start this node without --max-format %d", found, maxFormat)
	}
	return nil
}

// Sync activates the highest format that all members accept.
func (g Gate) Sync() error {
	if g.obstacle(g.Metadata.View()) != "" {
		return g.Metadata.RecordFormat(schema.LowestFormat)
	}
	return g.Metadata.RecordFormat(schema.LatestFormat)
}

// Run calls Sync until the latest format is active or ctx ends.
func (g Gate) Run(ctx context.Context) {
	retry := time.NewTicker(retryInterval)
	defer retry.Stop()
	for hasFailed := false; !g.Metadata.View().Allows(schema.LatestFormat); {
		select {
		case <-ctx.Done():
			return
		case <-g.Changed:
		case <-retry.C:
		}
		err := g.Sync()
		if err != nil && !hasFailed && ctx.Err() == nil {
			g.Logger.Warn("failed to update the storage format; retrying", "err", err)
		}
		hasFailed = err != nil
	}
}

// Info returns the format for the cluster status.
func (g Gate) Info() schema.FormatInfo {
	v := g.Metadata.View()
	active := max(v.ActiveFormat(), schema.LowestFormat)
	info := schema.FormatInfo{Active: active, Available: max(active, schema.LatestFormat)}
	if active < schema.LatestFormat {
		if obstacle := g.obstacle(v); obstacle != "" {
			info.Available, info.Reason = active, fmt.Sprintf("format %d is held back: %s", schema.LatestFormat, obstacle)
		}
	}
	return info
}

// obstacle says which member holds back the latest format, or returns "".
func (g Gate) obstacle(v *cluster.View) string {
	for _, m := range v.Members {
		if m.ID == g.Self {
			continue
		}
		// A member that is down counts with its last process. A handshake shows a downgrade before the metadata does,
		// and is all that the founder of a cluster has.
		claimed, hasClaimed := cluster.AnnouncedBy(v.MemberState(m.ID).Claim.Process)
		greeted, hasGreeted := cluster.AnnouncedBy(g.LastProcess(m.ID))
		switch {
		case hasGreeted && greeted.MaxFormat < schema.LatestFormat:
			return greeted.Remedy(m.ID)
		case hasClaimed && claimed.MaxFormat < schema.LatestFormat:
			return claimed.Remedy(m.ID)
		case !hasClaimed && !hasGreeted:
			return fmt.Sprintf("node %s has not connected yet; start it, or remove it from the cluster", m.ID)
		}
	}
	if g.Own.MaxFormat < schema.LatestFormat {
		return g.Own.Remedy(g.Self)
	}
	return ""
}
