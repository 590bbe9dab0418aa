package formatgate

import (
	"context"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/problem"
)

// Version is the part of a Gate that controls one storage format. It is safe for concurrent use.
type Version struct {
	gate   *Gate
	number int
}

// Active reports whether this format or a higher one is active, and the data directory is marked.
func (v Version) Active() bool { return v.gate.activeFormat() >= v.number }

// Available reports whether the format is active or all members allow its activation.
func (v Version) Available() bool { return v.Check() == nil }

// Check returns nil if the format is available, and otherwise a conflict problem that names the member
// that prevents it. The error is shared and must not be modified.
func (v Version) Check() error {
	if v.Active() {
		return nil
	}
	return v.gate.availability().errs[v.number]
}

// Activate activates the format if it is available, and otherwise returns the error of Check. It
// waits for the local disk once, and never for other nodes.
func (v Version) Activate(context.Context) error {
	if err := v.Check(); err != nil {
		return err
	}
	return v.Adopt()
}

// Adopt activates the format on this node because another node has done so. It writes the identity
// file and does not touch the database, so the store may call it during an update.
func (v Version) Adopt() error {
	if v.Active() {
		return nil
	}
	g := v.gate
	if g.opts.Max < v.number {
		return &problem.Error{Code: problem.NotReady, Detail: excluded(v.number, g.ownRemedy(v.number)), Retryable: true}
	}
	if err := g.opts.Disk.MarkFormat(v.number); err != nil {
		detail := fmt.Sprintf("failed to mark the data directory for storage format %d", v.number)
		return &problem.Error{Code: problem.NotReady, Detail: detail, Retryable: true, Err: err}
	}
	if g.raiseActive(v.number) {
		g.opts.Logger.Info("storage format activated: a downgrade to a release without it is no longer possible", "format", v.number)
		g.opts.Changed.Notify()
	}
	return nil
}

// availability holds the results of Check for one view, indexed by format.
type availability struct {
	view *cluster.View
	errs [Latest + 1]error
}

func (g *Gate) availability() *availability {
	v := g.opts.Metadata.View()
	a := g.cached.Load()
	if a == nil || a.view != v {
		a = &availability{view: v}
		for format := Base + 1; format <= Latest; format++ {
			a.errs[format] = g.check(v, format)
		}
		g.cached.Store(a)
	}
	return a
}

func (g *Gate) check(v *cluster.View, format int) error {
	if g.opts.Max < format {
		return unavailable(format, g.ownRemedy(format))
	}
	if v.ActiveFormat() >= format {
		return nil
	}
	for _, m := range v.Members {
		// A member that has never connected does not prevent activation. Otherwise a new cluster
		// with one node missing could not use exact merges, which need format 3. If the member
		// turns out to run an older release, AdmitHandshake rejects it.
		if announced, known := v.MaxFormat(m.ID); m.ID != g.opts.Self && known && announced < format {
			return unavailable(format, peerRemedy(m.ID, announced, format))
		}
	}
	return nil
}
