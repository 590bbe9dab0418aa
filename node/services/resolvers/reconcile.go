package resolvers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
	"dynamo/resolver"
)

const (
	// bindRetry is the pause after a failed attempt to bind a keyspace's first resolver.
	bindRetry = time.Second
	// loadTimeout bounds how long a running node waits for the active resolvers, and how long a starting
	// one repeats failed fetches.
	loadTimeout = 2 * time.Second
	// loadRetry is the delay after a failed attempt to fetch a module.
	loadRetry = 100 * time.Millisecond
)

// BindInitial binds the resolvers in the cluster file to keyspaces that have never had one. Every
// node calls it, and all arrive at the same binding. It also renews old engines.
func (r *Resolvers) BindInitial(ctx context.Context, keyspaces []config.Keyspace) {
	defer r.bindErr.Store(nil)
	r.renewEngines(ctx)
	for _, ks := range keyspaces {
		for ks.Conflict == config.PolicyResolver && ctx.Err() == nil {
			err := r.bindInitial(ctx, ks)
			if err == nil {
				break
			}
			r.settings.Logger.Error("failed to bind the keyspace's resolver", "keyspace", ks.Name, "resolver", ks.Resolver, "err", err)
			if e, ok := errors.AsType[*problem.Error](err); !ok || !e.Retryable {
				break
			}
			r.bindErr.Store(new(fmt.Errorf("failed to load the resolver of keyspace %s: %w", ks.Name, err)))
			jobs.Pause(ctx, bindRetry)
		}
	}
	if ctx.Err() == nil {
		r.WarnDifferences(keyspaces)
	}
}

// BindError returns the last error that made a running BindInitial retry, or nil.
func (r *Resolvers) BindError() error {
	if err := r.bindErr.Load(); err != nil {
		return *err
	}
	return nil
}

func (r *Resolvers) bindInitial(ctx context.Context, ks config.Keyspace) error {
	v := r.settings.Catalog.View()
	now, ok := v.Keyspace(ks.Name)
	if !ok || now.Generation != 1 || now.Conflict != config.PolicyResolver || len(v.Bindings(ks.Name)) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.settings.Limits.MaxTimeout)
	defer cancel()
	u, err := uploadOf(ks)
	if err == nil {
		_, err = r.Upload(ctx, ks.Name, u)
	}
	return err
}

// uploadOf reads the resolver that the cluster file names for a keyspace.
func uploadOf(ks config.Keyspace) (u schema.Upload, err error) {
	u = schema.Upload{Check: schema.CheckWarn, Alone: true, FromClusterFile: true}
	if name, builtin := strings.CutPrefix(ks.Resolver, config.BuiltinPrefix); builtin {
		u.Builtin = name
		return u, nil
	}
	u.Media, u.Name = MediaOf(ks.Resolver), filepath.Base(ks.Resolver)
	u.Module, err = os.ReadFile(ks.Resolver)
	return u, err
}

// WarnDifferences logs each resolver of the cluster file that is not the active one of its keyspace.
func (r *Resolvers) WarnDifferences(keyspaces []config.Keyspace) {
	v := r.settings.Catalog.View()
	var ignored []ignoredResolver
	for _, ks := range keyspaces {
		if _, ok := v.Keyspace(ks.Name); !ok || ks.Resolver == "" {
			continue
		}
		u, err := uploadOf(ks)
		if err == nil && u.Builtin == "" {
			err = r.translate(&u)
			r.replaceOldBuiltin(&u)
		}
		active, _ := v.Active(ks.Name)
		switch {
		case err != nil:
			r.settings.Logger.Warn("failed to read a resolver of the cluster file", "keyspace", ks.Name, "err", err)
		case ks.Resolver == config.BuiltinPrefix+active.Builtin: // its module may be from another release
		case resolver.Identity(u.Module, u.Config) == active.SHA256:
		case contentsFrom(u.Module, u.Config).hasSameSource(r.contentsOf(active.SHA256)): // only the engine differs
		default:
			logrepeat.Always(r.settings.Logger).Warn("resolver in the cluster file differs from the active one and is ignored",
				"keyspace", ks.Name, "resolver", ks.Resolver, "advice", cluster.ApplyAdvice(ks.Name))
			ignored = append(ignored, ignoredResolver{ks.Name, ks.Resolver, active.SHA256})
		}
	}
	r.ignored.Store(&ignored)
}

// ignoredResolver is a resolver of the cluster file, and the module that was active instead.
type ignoredResolver struct {
	keyspace, source string
	active           [32]byte
}

// IgnoredSettings describes the resolvers that WarnDifferences last reported, unless another one has
// been activated since.
func (r *Resolvers) IgnoredSettings() (out []string) {
	ignored := r.ignored.Load()
	if ignored == nil {
		return nil
	}
	v := r.settings.Catalog.View()
	for _, i := range *ignored {
		_, exists := v.Keyspace(i.keyspace)
		if active, _ := v.Active(i.keyspace); exists && active.SHA256 == i.active {
			out = append(out, fmt.Sprintf("keyspace %s: the resolver %s is not active; %s", i.keyspace, i.source, cluster.ApplyAdvice(i.keyspace)))
		}
	}
	return out
}

// LoadActive compiles the active modules so that the first conflict does not have to, and loads
// their quarantine state.
//
// If booting is true, it waits for every fetch and compilation, which have their own time limits. It also
// retries failed fetches until loadTimeout: when all nodes start together, the node that has the module
// may not be reachable yet. It does not wait for a module that fails to load, because a node that
// returns siblings is more useful than one that never becomes ready.
func (r *Resolvers) LoadActive(ctx context.Context, booting bool) {
	limited, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	if !booting {
		ctx = limited
	}
	v := r.settings.Catalog.View()
	var wg sync.WaitGroup
	for _, ks := range v.Keyspaces() {
		if b, ok := v.Active(ks.Name); ok && ks.Conflict == config.PolicyResolver {
			if q := r.settings.Merger.Quarantined(replica.PolicyOf(v, ks)); q != nil {
				r.settings.Logger.Warn("the active resolver is in quarantine on this node", "keyspace", ks.Name, "since", q.Since, "reason", q.Reason)
			}
			wg.Go(func() {
				_, err := r.settings.Merger.Load(ctx, b.SHA256)
				for booting && err != nil && resolver.CodeOf(err) == "" && jobs.Pause(limited, loadRetry) {
					_, err = r.settings.Merger.Load(ctx, b.SHA256)
				}
				switch {
				case err == nil:
				case errors.Is(err, ctx.Err()):
					// Only the wait has ended. On a busy machine, a compilation often takes longer.
					r.settings.Logger.Info("resolver is still loading", "keyspace", ks.Name)
				default:
					r.settings.Logger.Warn("resolver not loaded yet", "keyspace", ks.Name, "err", err)
				}
			})
		}
	}
	wg.Wait()
}

// PreloadActive fetches and compiles missing active modules in the background.
func (r *Resolvers) PreloadActive() {
	v := r.settings.Catalog.View()
	for _, ks := range v.Keyspaces() {
		if b, ok := v.Active(ks.Name); ok && ks.Conflict == config.PolicyResolver {
			r.settings.Merger.Preload(b.SHA256)
		}
	}
}

// UnloadUnused frees the memory of the versions that are neither active nor a shadow, and that no request
// has used recently.
func (r *Resolvers) UnloadUnused(ctx context.Context) error {
	return r.settings.Merger.UnloadUnused(ctx, runningVersions(r.settings.Catalog.View()))
}

// FollowShadows starts and stops shadow resolvers to match the cluster metadata. following maps
// keyspaces to the shadows seen by the previous call, and is updated in place. Only changes since
// that call are applied, because a peer may have started or stopped a shadow on this node before
// the metadata has arrived. If prune is true, all shadows that are not in the metadata are stopped.
func (r *Resolvers) FollowShadows(following map[string][32]byte, prune bool) {
	v := r.settings.Catalog.View()
	now := make(map[string][32]byte)
	for _, ks := range v.Keyspaces() {
		if candidate, ok := v.Shadow(ks.Name); ok {
			now[ks.Name] = candidate
		}
	}
	if prune {
		r.settings.Merger.PruneShadows(func(keyspace string) bool {
			_, runs := now[keyspace]
			return runs
		})
	}
	for keyspace := range following {
		if _, runs := now[keyspace]; !runs {
			r.settings.Merger.StopShadow(keyspace)
			delete(following, keyspace)
		}
	}
	for keyspace, candidate := range now {
		if following[keyspace] == candidate {
			continue
		}
		if err := r.settings.Merger.StartShadow(keyspace, candidate); err != nil {
			r.settings.Logger.Warn("failed to start the shadow resolver", "keyspace", keyspace, "err", err)
			continue // the next call retries
		}
		following[keyspace] = candidate
	}
}
