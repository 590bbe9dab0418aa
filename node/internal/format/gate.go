// Package format decides when a node may use storage format 3.
//
// Every process announces the highest format that it accepts ([cluster.AnnounceFormat]). Format 3
// is available while no member's latest announcement is lower, and its first use activates it. A
// node activates by marking its data directory, which older releases then refuse to open. The other
// members follow when they receive the metadata record or data in the new format, whichever comes
// first, so no request waits for agreement. Activation is permanent.
package format

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/disk"
	"dynamo/node/problem"
)

const (
	// Previous is the format of release 0.2, which a cluster uses until it activates Latest.
	Previous = 2
	// Latest is the highest format of this release.
	Latest = 3

	// retryInterval is the pause after a failed Sync.
	retryInterval = time.Second
)

// Disk is the node's data directory.
type Disk interface {
	Identity() disk.Identity
	// Format3 reports whether MarkFormat3 has succeeded, in this run or an earlier one.
	Format3() bool
	// MarkFormat3 durably closes the directory to older releases.
	MarkFormat3() error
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
	// Max is the highest format that this node accepts: Previous or Latest.
	Max      int
	Disk     Disk
	Metadata Metadata
	// Changed has a buffer of one and receives a value after each change of the metadata. The Gate
	// sends on it too.
	Changed chan struct{}
	Logger  *slog.Logger
}

// Gate tracks whether format 3 is available and active. It is safe for concurrent use.
type Gate struct {
	opts   Options
	active atomic.Bool
	cached atomic.Pointer[availability]
	// outdated maps the peers whose last handshake announced less than Latest to that announcement.
	outdated sync.Map
}

// availability is the result of Check for one view.
type availability struct {
	view *cluster.View
	err  error
}

// Open returns the gate of a node. It fails if format 3 is active and o.Max forbids it.
func Open(o Options) (*Gate, error) {
	g := &Gate{opts: o}
	if o.Disk.Format3() && o.Max >= Latest {
		g.active.Store(true)
	} else if o.Disk.Format3() || o.Metadata.View().ActiveFormat() >= Latest {
		if err := g.Adopt(); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// Active reports whether format 3 is active and this node's data directory is marked.
func (g *Gate) Active() bool { return g.active.Load() }

// Available reports whether format 3 is active or all members allow its activation.
func (g *Gate) Available() bool { return g.Check() == nil }

// Check returns nil if format 3 is available, and otherwise a conflict problem that names the member
// that prevents it. The error is shared and must not be modified.
func (g *Gate) Check() error {
	if g.Active() {
		return nil
	}
	v := g.opts.Metadata.View()
	a := g.cached.Load()
	if a == nil || a.view != v {
		a = &availability{v, g.check(v)}
		g.cached.Store(a)
	}
	return a.err
}

func (g *Gate) check(v *cluster.View) error {
	if g.opts.Max < Latest {
		return unavailable(g.opts.Self, g.opts.Max)
	}
	if v.ActiveFormat() >= Latest {
		return nil
	}
	for _, m := range v.Members {
		// A member that has never connected does not prevent activation. Otherwise a new cluster
		// with one node missing could not use exact merges, which need format 3. If the member
		// turns out to run an older release, AdmitHandshake rejects it.
		if f, known := v.MaxFormat(m.ID); m.ID != g.opts.Self && known && f < Latest {
			return unavailable(m.ID, f)
		}
	}
	return nil
}

// Activate activates format 3 if it is available, and otherwise returns the error of Check. It
// waits for the local disk once, and never for other nodes.
func (g *Gate) Activate(context.Context) error {
	if err := g.Check(); err != nil {
		return err
	}
	return g.Adopt()
}

// Adopt activates format 3 on this node because another node has done so. It writes the identity
// file and does not touch the database, so the store may call it during an update.
func (g *Gate) Adopt() error {
	if g.Active() {
		return nil
	}
	if g.opts.Max < Latest {
		return &problem.Error{Code: problem.NotReady, Detail: excluded(g.opts.Self, g.opts.Max), Retryable: true}
	}
	if err := g.opts.Disk.MarkFormat3(); err != nil {
		return &problem.Error{Code: problem.NotReady, Detail: "failed to mark the data directory for storage format 3", Retryable: true, Err: err}
	}
	if g.active.CompareAndSwap(false, true) {
		g.opts.Logger.Info("storage format activated: a downgrade is no longer possible", "format", Latest)
		select {
		case g.opts.Changed <- struct{}{}:
		default:
		}
	}
	return nil
}

// Sync brings the data directory and the metadata into agreement: if either says that format 3 is
// active, so does the other.
func (g *Gate) Sync(ctx context.Context) error {
	if !g.Active() && g.opts.Metadata.View().ActiveFormat() < Latest {
		return g.opts.Metadata.RetireDisks(ctx, g.opts.Disk.Identity().Node, g.opts.Max)
	}
	if err := g.Adopt(); err != nil {
		return err
	}
	return g.opts.Metadata.RecordFormat(ctx, Latest)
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
	if announced, ok := g.outdated.Load(node); ok && g.Active() {
		// Every release stops serving clients when most of its peers answer not_a_member.
		return &problem.Error{Code: problem.NotMember, Detail: excluded(node, announced.(int))}
	}
	return nil
}

func unavailable(node string, announced int) error {
	return &problem.Error{Code: problem.Conflict, Detail: "storage format 3 is not available: " + remedy(node, announced)}
}

func excluded(node string, announced int) string {
	return "the cluster has activated storage format 3, but " + remedy(node, announced)
}

func remedy(node string, announced int) string {
	if announced == 0 {
		return fmt.Sprintf("node %s runs an older release; upgrade it to 0.3 or later", node)
	}
	return fmt.Sprintf("node %s runs with --max-format %d; start it without that flag", node, announced)
}
