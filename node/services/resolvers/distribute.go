package resolvers

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/diskwatch"
	"dynamo/node/cluster/peer"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
)

const (
	// distributeTimeout bounds how long an upload waits for the other members to compile a module.
	distributeTimeout = 20 * time.Second
	// reachabilityInterval is how often an upload checks that a member for which it waits is still reachable.
	reachabilityInterval = 100 * time.Millisecond
	// probeInterval is how often it checks that member's disk.
	probeInterval = 500 * time.Millisecond
)

// StillCompiling is [schema.StillCompiling].
const StillCompiling = schema.StillCompiling

// storeAndCompile stores a version locally and loads it into the Merger. If retry is true, an
// earlier compilation failure is forgotten first.
func (r *Resolvers) storeAndCompile(ctx context.Context, id [32]byte, module, config []byte, retry bool) (*resolver.Module, error) {
	if err := r.settings.Merger.Check(module); err != nil {
		return nil, err
	}
	blobs := [][]byte{module}
	if len(config) > 0 {
		if len(config) > r.settings.Limits.ResolverModuleBytes {
			return nil, &resolver.Error{Code: resolver.CodeTooLarge, Message: fmt.Sprintf("configuration of %d bytes, limit %d", len(config), r.settings.Limits.ResolverModuleBytes)}
		}
		blobs = append(blobs, config, resolver.Manifest(module, config))
	}
	for _, b := range blobs {
		sha := sha256.Sum256(b)
		r.markUsed(sha) // before storing it, so that a concurrent sweep keeps it
		if err := r.settings.Modules.PutModule(sha, b); err != nil {
			return nil, fmt.Errorf("store module: %w", err)
		}
	}
	if retry {
		// Failed trials are keyed by the module's hash, without the configuration.
		for _, sha := range [][32]byte{sha256.Sum256(module), id} {
			if err := r.settings.Merger.Retry(sha); err != nil {
				return nil, err
			}
		}
	}
	m, err := r.settings.Merger.Load(ctx, id)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		const detail = StillCompiling + ", and nothing was activated: repeat the request, which waits for the same compilation"
		return nil, &problem.Error{Code: problem.NotReady, Detail: detail, Retryable: true}
	}
	return m, err
}

// modulePutError converts a load error to the response for the peer that sent the module.
func modulePutError(err error) error {
	e, isProblem := errors.AsType[*problem.Error](err)
	switch code := resolver.CodeOf(err); {
	case isProblem && e.Code == problem.NotReady:
		// The sender would take not_ready for a node that is starting, and activate the module without this one.
		return &problem.Error{Code: problem.Overloaded, Detail: e.Detail, Retryable: true}
	case code == "":
		return err
	case isTransient(code):
		return &problem.Error{Code: problem.Overloaded, Detail: err.Error(), Retryable: true}
	}
	return &problem.Error{Code: problem.ResolverInvalid, Detail: err.Error()}
}

// distribute makes all reachable members store and compile a module concurrently. It fails if any
// of them rejects the module or does not finish, because that member would return siblings where
// the others merge. Members that are unreachable or starting, or whose disks hang, fetch the module later.
// It returns those as missed.
func (r *Resolvers) distribute(ctx context.Context, m *wire.ModulePut) (missed []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, distributeTimeout)
	defer cancel()
	var members []string
	for _, id := range cluster.IDs(r.settings.Catalog.View().Members) {
		switch {
		case id == r.settings.Self:
		case r.answers(id):
			members = append(members, id)
		default:
			missed = append(missed, id)
		}
	}
	var cause *problem.Error
	var details []string
	for _, res := range peer.Broadcast[*wire.Ack](ctx, peer.TransportFunc(r.callWhileReachable), members, m) {
		if res.Err == nil {
			continue
		}
		e, ok := errors.AsType[*problem.Error](r.distributeError(res.Node, res.Err))
		if !ok {
			missed = append(missed, res.Node)
			continue
		}
		details = append(details, fmt.Sprintf("node %s: %s", res.Node, e.Detail))
		if cause == nil || e.Code == problem.ResolverInvalid {
			cause = e
		}
	}
	if cause == nil {
		slices.Sort(missed)
		return missed, nil
	}
	slices.Sort(details)
	return nil, &problem.Error{Code: cause.Code, Retryable: cause.Retryable, Detail: "nothing was activated: " + strings.Join(details, "; ")}
}

// answers reports whether a member is worth waiting for. A slow one is: it needs each module, and may be the only
// node that has one.
func (r *Resolvers) answers(member string) bool {
	if r.settings.Answers == nil {
		return r.settings.Members.Reachable(member)
	}
	return r.settings.Answers(member)
}

// callWhileReachable is like Transport.Call, but gives up as soon as the member is known to be down.
func (r *Resolvers) callWhileReachable(ctx context.Context, member string, m wire.Message) (wire.Message, error) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	var isDown atomic.Bool
	watcher.Go(func() {
		for jobs.Pause(ctx, reachabilityInterval) {
			if !r.answers(member) {
				isDown.Store(true)
				cancel()
			}
		}
	})
	// A member whose disk has begun to hang says so only in its reply to another request.
	watcher.Go(func() {
		for jobs.Pause(ctx, probeInterval) {
			_, _ = r.settings.Transport.Call(ctx, member, diskwatch.Probe()) // the transport tells the failure detector
		}
	})
	reply, err := r.settings.Transport.Call(ctx, member, m)
	if err != nil && isDown.Load() {
		return nil, peer.ErrUnreachable
	}
	return reply, err
}

// prepareVersion compiles a previously uploaded version on this node and all reachable members.
func (r *Resolvers) prepareVersion(ctx context.Context, ks cluster.Keyspace, id [32]byte) error {
	module, config, err := conflict.Parts(ctx, r.Fetch, id)
	if errors.Is(err, errModuleNotFound) {
		return &problem.Error{Code: problem.NotFound, Detail: err.Error(), Err: err}
	}
	if err != nil {
		return &problem.Error{Code: problem.NotReady, Detail: err.Error(), Retryable: true, Err: err}
	}
	m, err := r.storeAndCompile(ctx, id, module, config, true)
	if err != nil {
		return resolverError(err)
	}
	if err := checkAncestorsFor(m, ks); err != nil {
		return err
	}
	_, err = r.distribute(ctx, &wire.ModulePut{Module: module, Config: config})
	return err
}

// distributeError classifies a member's failure to compile a module. It returns nil if the member
// is unavailable and will fetch the module later.
func (r *Resolvers) distributeError(member string, err error) error {
	e, responded := errors.AsType[*problem.Error](err)
	switch {
	case responded && e.Code == problem.ResolverInvalid:
		return &problem.Error{Code: problem.ResolverInvalid, Detail: e.Detail, Err: err}
	case responded && e.Code == problem.NotReady, !responded && !r.settings.Members.Reachable(member), errors.Is(err, peer.ErrUnreachable):
		r.settings.Logger.Warn("failed to send a resolver module; the member will fetch it later", "member", member, "err", err)
		return nil
	}
	detail := "has not compiled the module yet: " + err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		detail = StillCompiling
	}
	return &problem.Error{Code: problem.NotReady, Detail: detail, Retryable: true, Err: err}
}
