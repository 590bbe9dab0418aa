// Package formatgate decides when a node may use storage formats 3 to 7.
//
// Every process announces the highest format that it accepts ([cluster.AnnounceFormat]). A format
// is available while no member's latest announcement is lower. Its first use activates it and all
// lower formats. A node activates by marking its data directory, which older releases then refuse
// to open. The other members follow when they receive the metadata record or data in the new
// format, whichever comes first, so no request waits for agreement. Activation is permanent.
package formatgate

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/disk"
	"dynamo/node/internal/model/concurrent"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

const (
	// Base is the format of release 0.2. It needs no activation.
	Base = 2
	// Latest is the highest format of this release.
	Latest = schema.LatestFormat

	// retryInterval is the pause after a failed Sync.
	retryInterval = time.Second
)

// Disk is the node's data directory.
type Disk interface {
	Identity() disk.Identity
	// MarkedFormat returns the highest format passed to MarkFormat, in this run or an earlier one, or 0.
	MarkedFormat() int
	// MarkFormat durably closes the directory to releases that lack the format.
	MarkFormat(format int) error
}

// Metadata is the node's copy of the cluster metadata.
type Metadata interface {
	View() *cluster.View
	RecordFormat(ctx context.Context, active int) error
	RetireDisks(ctx context.Context, current [16]byte, maxFormat int) error
}

// Options configure a Gate. All fields are required.
type Options struct {
	Self string
	// Max is the highest format that this node accepts, from Base to Latest.
	Max      int
	Disk     Disk
	Metadata Metadata
	// Changed has a buffer of one and receives a value after each change of the metadata. The Gate
	// sends on it too.
	Changed concurrent.Signal
	Logger  *slog.Logger
}

// Gate tracks which formats are available and active. It is safe for concurrent use.
type Gate struct {
	// Version is format 3. Use For to get another format.
	Version

	opts Options
	// active is the highest active format. It never decreases.
	active atomic.Int64
	cached atomic.Pointer[availability]
	// outdated maps the peers whose last handshake announced less than Latest to that announcement.
	outdated sync.Map
}

// Open returns the gate of a node. It fails if a format above o.Max is active.
func Open(o Options) (*Gate, error) {
	g := &Gate{opts: o}
	g.Version = g.For(3)
	marked := o.Disk.MarkedFormat()
	g.raiseActive(max(Base, min(marked, o.Max)))
	if err := g.For(max(marked, o.Metadata.View().ActiveFormat())).Adopt(); err != nil {
		return nil, err
	}
	return g, nil
}

// For returns the gate of one format. Formats up to Base are always active. A format above Latest
// supports only Active and Adopt, which fails.
func (g *Gate) For(format int) Version { return Version{g, format} }

func (g *Gate) activeFormat() int { return int(g.active.Load()) }

// raiseActive makes format the active one, unless that is at least as high. It reports whether it did.
func (g *Gate) raiseActive(format int) bool {
	for old := g.active.Load(); old < int64(format); old = g.active.Load() {
		if g.active.CompareAndSwap(old, int64(format)) {
			return true
		}
	}
	return false
}

// Sync brings the data directory and the metadata into agreement: if either says that a format is
// active, so does the other.
func (g *Gate) Sync(ctx context.Context) error {
	if err := g.For(g.opts.Metadata.View().ActiveFormat()).Adopt(); err != nil {
		return err
	}
	active := g.activeFormat()
	if active > Base {
		if err := g.opts.Metadata.RecordFormat(ctx, active); err != nil {
			return err
		}
	}
	if active < Latest {
		return g.opts.Metadata.RetireDisks(ctx, g.opts.Disk.Identity().Node, g.opts.Max)
	}
	return nil
}

// Run calls Sync after each change until ctx ends.
func (g *Gate) Run(ctx context.Context) {
	var retry <-chan time.Time
	for {
		if err := g.Sync(ctx); err == nil {
			retry = nil
		} else {
			if retry == nil && ctx.Err() == nil {
				g.opts.Logger.Warn("failed to update the storage format; retrying", "err", err)
			}
			retry = time.After(retryInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-g.opts.Changed:
		case <-retry:
		}
	}
}

// AdmitHandshake notes the format that a peer announces and returns the result of Admit.
func (g *Gate) AdmitHandshake(node string, announced int) error {
	if announced < Latest {
		g.outdated.Store(node, announced)
	} else {
		g.outdated.Delete(node)
	}
	return g.Admit(node)
}

// Admit rejects a peer that cannot use the active format. Such a peer has a connection only if it
// was downgraded while another node activated the format.
func (g *Gate) Admit(node string) error {
	announced, ok := g.outdated.Load(node)
	if active := g.activeFormat(); ok && active > max(announced.(int), Base) {
		// Every release stops serving clients when most of its peers answer not_a_member.
		return &problem.Error{Code: problem.NotMember, Detail: excluded(active, peerRemedy(node, announced.(int), active))}
	}
	return nil
}

func unavailable(format int, remedy string) error {
	return &problem.Error{Code: problem.Conflict, Detail: fmt.Sprintf("storage format %d is not available: %s", format, remedy)}
}

func excluded(format int, remedy string) string {
	return fmt.Sprintf("the cluster has activated storage format %d, but %s", format, remedy)
}

// ownRemedy says why this node does not accept a format, and what to do.
func (g *Gate) ownRemedy(format int) string {
	if format > Latest {
		return fmt.Sprintf("node %s runs an older release; upgrade it", g.opts.Self)
	}
	return flagRemedy(g.opts.Self, g.opts.Max)
}

// peerRemedy says why a peer does not accept a format, and what to do. Up to 0.5, release 0.n introduced
// format n; 0.6 added none, 0.7 format 6, and 0.8 format 7. A release announces the same as a later release
// with --max-format n.
func peerRemedy(node string, announced, format int) string {
	switch {
	case announced == 0 && format > 5:
		return fmt.Sprintf("node %s runs an older release; upgrade it to 0.%d or later", node, format+1)
	case announced == 6:
		return fmt.Sprintf("node %s runs release 0.7 or with --max-format 6; upgrade it, or start it without that flag", node)
	case announced == 5:
		return fmt.Sprintf("node %s runs release 0.5 or 0.6, or with --max-format 5; upgrade it, or start it without that flag", node)
	case announced == 0:
		return fmt.Sprintf("node %s runs an older release; upgrade it to 0.%d or later", node, format)
	case announced <= Base:
		return flagRemedy(node, announced)
	}
	return fmt.Sprintf("node %s runs release 0.%d or with --max-format %[2]d; upgrade it, or start it without that flag", node, announced)
}

func flagRemedy(node string, maxFormat int) string {
	return fmt.Sprintf("node %s runs with --max-format %d; start it without that flag", node, maxFormat)
}
