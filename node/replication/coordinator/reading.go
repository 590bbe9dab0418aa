package coordinator

// Listings and explanations (below node/services) take several steps on one view of the cluster. A Reading lends them
// the steps of a GET one by one, so that they see a key exactly as a client's read would.

import (
	"cmp"
	"context"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/scan"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/replication/memory"
	"dynamo/resolver"
)

// The request and the result of Reading.Scan.
type (
	// ScanRequest asks all members for their next keys.
	ScanRequest = scan.Request
	// ScanResult has the keys in the range that all replies cover.
	ScanResult = scan.Result
	// ScannedKey is a key that at least one member has listed.
	ScannedKey = scan.Key
)

// Reading is a request that reads a key or a keyspace. Its methods are safe for concurrent use.
type Reading struct {
	c       *Coordinator
	p       plan.Request
	options Options
}

// Open begins a request for one key. Membership changes wait for it, so the caller must close it.
func (c *Coordinator) Open(keyspace string, key []byte, o Options) (Reading, error) {
	p, err := c.open(keyspace, key, o)
	return Reading{c: c, p: p, options: o}, err
}

// OpenKeyspace is like Open, for a request that is about a whole keyspace.
func (c *Coordinator) OpenKeyspace(keyspace string, o Options) (Reading, error) {
	return c.Open(keyspace, anyKey(), o)
}

// Close ends the request. Only the methods that describe it, Peers and Scan may be used afterwards.
func (r *Reading) Close() { r.c.end(r.p.Generation) }

// View returns the cluster metadata with which the request was planned.
func (r *Reading) View() *cluster.View { return r.p.View }

// Keyspace returns the keyspace, as View has it.
func (r *Reading) Keyspace() cluster.Keyspace { return r.p.Keyspace }

// Policy returns how the keyspace treats siblings.
func (r *Reading) Policy() conflict.Policy { return r.p.Policy }

// Target names the key in messages.
func (r *Reading) Target() wire.Target { return r.p.Target }

// Nodes returns the key's preference list, which has all members.
func (r *Reading) Nodes() []string { return r.p.List }

// Primaries returns the start of that list.
func (r *Reading) Primaries() []string { return r.p.Primaries() }

// NowMs returns the time at which the request evaluates deadlines.
func (r *Reading) NowMs() uint64 { return r.p.NowMs }

// Visible returns o with markers in place of the values that have expired by NowMs.
func (r *Reading) Visible(o causal.Object) causal.Object { return r.p.Shown(o) }

// Peers calls other nodes on behalf of a request, and tells the failure detector about the results.
type Peers interface {
	Transport
	Unreachable(node string) bool
	LongestRoundTrip(nodes ...string) time.Duration
}

// Peers returns the request's way to other nodes.
func (r *Reading) Peers() Peers { return r.c.peers }

// Scan returns the next keys of the keyspace. It needs R replicas of every partition.
func (r *Reading) Scan(ctx context.Context, req ScanRequest) (ScanResult, error) {
	return r.c.scanner.Scan(ctx, &r.p.Plan, r.p.Policy.Conflict, req)
}

// Copy is the join of the objects that a quorum has of a key.
type Copy struct {
	Object causal.Object
	// Partial means that it may lack acknowledged writes.
	Partial bool
	// ReservedBytes is what the read has charged to the request's memory, even if it has failed.
	ReservedBytes int
}

// Read reads the request's key from R replicas. mem may be nil.
func (r *Reading) Read(ctx context.Context, mem *memory.Reservation) (Copy, error) {
	return r.c.readCopy(ctx, &r.p, mem)
}

// ReadKey is like Read, for any key of the keyspace.
func (r *Reading) ReadKey(ctx context.Context, key []byte, mem *memory.Reservation) (Copy, error) {
	p, err := r.c.planner.Plan(r.p.Generation, r.p.Keyspace.Name, key, Options{R: r.p.AskedR, PrimariesOnly: !r.p.Sloppy})
	if err != nil {
		return Copy{}, err
	}
	return r.c.readCopy(ctx, &p, mem)
}

func (c *Coordinator) readCopy(ctx context.Context, p *plan.Request, mem *memory.Reservation) (Copy, error) {
	f, err := c.replicas.Read(ctx, &p.Plan, replicas.Query{Memory: mem})
	return Copy{Object: f.Object, Partial: f.Partial, ReservedBytes: f.ReservedBytes}, err
}

// AvoidsOwnDisk reports whether this node's disk hangs, so that ReadLocal must not be called.
func (r *Reading) AvoidsOwnDisk() bool { return r.c.checkDisk() != nil }

// ReadLocal returns this node's copy of a key, if it has one with the hash that the scan has found.
func (r *Reading) ReadLocal(k *ScannedKey) (_ causal.Object, found bool) {
	settings := &r.c.settings
	if !k.HasOwner(settings.Self) {
		return causal.Object{}, false
	}
	target := r.p.Target
	target.Key = k.Key
	o, hash, err := settings.Local.ReadHashed(target, false)
	return o, err == nil && hash == k.Hash
}

// At returns the part of the request with which to show o, the object of a key. It must not be closed.
func (r *Reading) At(key []byte, o causal.Object) (at Reading, err error) {
	at = *r
	at.p.Target.Key = key
	if o.NeedsMerge() { // only a merge needs the replicas of the key itself
		at.p, err = r.c.planner.Plan(r.p.Generation, r.p.Keyspace.Name, key, r.options)
		at.p.NowMs = r.p.NowMs
	}
	return at, err
}

// Respond returns the response to a GET that has read o.
func (r *Reading) Respond(ctx context.Context, path conflict.Path, o causal.Object) (Response, error) {
	return r.c.viewer.Respond(ctx, path, r.p, o, false)
}

// Show is like Respond, but makes no context.
func (r *Reading) Show(ctx context.Context, path conflict.Path, o causal.Object) (Response, error) {
	resp, _, err := r.c.viewer.Show(ctx, path, r.p, o, false)
	return resp, err
}

// Merge merges the siblings of a visible object as a GET would, and records the steps. It leaves a long merge to the key's
// queue, and does not wait for that. It fails only if ctx has ended.
func (r *Reading) Merge(ctx context.Context, o causal.Object) (conflict.Result, error) {
	c, p := r.c, r.p
	p.Policy = c.viewer.ReaderPolicy(p)
	res := c.settings.Merger.Merge(ctx, conflict.PathExplain, p.Policy, p.Target.Key, o)
	if res.Code == string(resolver.CodeCanceled) && ctx.Err() != nil {
		return res, ctx.Err()
	}
	if res.Long {
		c.viewer.StartCheckpoint(p, o)
	}
	if res.Kind == conflict.Single && p.HasExpired(res.Value) {
		res.Kind = conflict.Deleted
	}
	return res, nil
}

// Diagnosis tells whether the siblings of a key can be merged.
type Diagnosis struct {
	// Count is the number of siblings, and Since the time of the second oldest.
	Count int
	Since time.Time
	// Why and Detail are the reason why they are not merged. Otherwise Merged names the resolver.
	Why, Detail, Merged string
}

// Diagnose tries to merge the siblings of o, which Read has returned. It notes a failure; see unmerged.go.
func (r *Reading) Diagnose(ctx context.Context, o causal.Object) Diagnosis {
	c, p := r.c, r.p
	o = p.Shown(o).WithoutMarkers()
	p.Policy.Brief = c.viewer.StoresCheckpoints(p)
	res := c.settings.Merger.Merge(ctx, conflict.PathConflicts, p.Policy, p.Target.Key, o)
	d := Diagnosis{Count: res.Count, Merged: res.Merged, Since: view.ConflictBegan(o)}
	if res.Long {
		d.Count = len(o.Versions)
		c.viewer.StartCheckpoint(p, o)
		if failure, ok := c.findMissingHistory(ctx, p, o); ok {
			res = failure
		}
	}
	c.viewer.NoteMerge(ctx, &p, o, res)
	if res.Kind == conflict.Conflict {
		d.Why, d.Detail = cmp.Or(view.FailureCode(res), conflict.CodeNoResolver), res.Detail
		if d.Why == string(resolver.CodeCanceled) {
			d.Why = conflict.CodePending // the request has run out of time, and nothing has failed
		}
	}
	return d
}

// findMissingHistory begins a long merge, which fails early if its versions are gone. No checkpoint ends such a
// conflict, so it must not be listed as pending.
func (c *Coordinator) findMissingHistory(ctx context.Context, p plan.Request, o causal.Object) (_ conflict.Result, found bool) {
	ctx, cancel := context.WithTimeout(ctx, min(replicas.HistoryTimeout, time.Until(c.peers.Deadline(ctx))/8))
	defer cancel()
	p.Policy.Brief = false
	res := c.settings.Merger.Merge(ctx, conflict.PathConflicts, p.Policy, p.Target.Key, o)
	return res, view.FailureCode(res) == conflict.CodeHistoryMissing && ctx.Err() == nil
}
