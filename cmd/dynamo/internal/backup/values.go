package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/bulk"
	"dynamo/cmd/dynamo/internal/resolverfile"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/schema"
	"dynamo/node/services/resolvers"
	"dynamo/resolver"
)

// mergeTimeout is generous because fuel already bounds a merge.
const mergeTimeout = time.Minute

// valueReader turns objects into the values that a read showed at the time of the backup. It runs
// the backup's resolver in this process, since the cluster may have another one by now.
type valueReader struct {
	runtime *resolver.Runtime
	merger  *conflict.Merger
	policy  conflict.Policy
	now     time.Time
	ttl     *time.Duration
	// hasRenewed is set once ttl has replaced a deadline.
	hasRenewed atomic.Bool
}

func newValueReader(ctx context.Context, k schema.BackupKeyspace, module *schema.BackupModule, now time.Time, ttl *time.Duration) (_ *valueReader, err error) {
	var info schema.KeyspaceInfo
	if err := json.Unmarshal(k.Options, &info); err != nil {
		return nil, fmt.Errorf("decode the options: %w", err)
	}
	r := &valueReader{now: now, ttl: ttl, policy: conflict.Policy{
		Keyspace: k.Name, Conflict: config.Policy(info.Conflict), MaxValueBytes: info.MaxValueBytes, Remembers: info.Ancestors,
		RequiresBase: k.RequiresBase,
	}}
	limits := resolvers.ResolverLimits(config.DefaultLimits())
	limits.OutputBytes, limits.Timeout = info.MaxValueBytes, mergeTimeout
	blobs := make(map[[32]byte][]byte)
	if module != nil {
		r.policy.Module, r.policy.Builtin = resolver.Identity(module.Code, module.Config), k.Resolver.Builtin
		binding := cluster.Binding{Outcome: k.Resolver.Outcome}
		r.policy.Violation, r.policy.KeyViolation = binding.Violation(), binding.HasKeyViolation()
		limits.Fuel, limits.MemoryBytes, limits.CallDepth = k.Resolver.Fuel, k.Resolver.MemoryBytes, k.Resolver.CallDepth
		limits.ModuleBytes = max(limits.ModuleBytes, len(module.Code), len(module.Config))
		for _, b := range [][]byte{module.Code, module.Config, resolver.Manifest(module.Code, module.Config)} {
			blobs[sha256.Sum256(b)] = b
		}
	}
	logger := slog.New(slog.DiscardHandler)
	if r.runtime, err = resolverfile.NewRuntime(logger, limits); err != nil {
		return nil, err
	}
	r.merger = conflict.New(conflict.Options{
		Runtime: r.runtime, Logger: logger, Now: time.Now, ViewBytes: 1 << 20, IsRules: resolvers.IsRules,
		Fetch: func(_ context.Context, sha [32]byte) ([]byte, error) { return blobs[sha], nil },
	})
	if module != nil {
		if _, err := r.merger.Load(ctx, r.policy.Module); err != nil {
			r.close(ctx)
			return nil, fmt.Errorf("load the resolver: %w", err)
		}
	}
	return r, nil
}

// close releases the resolver. That only frees memory, so errors are ignored.
func (r *valueReader) close(ctx context.Context) {
	_ = r.merger.Close(ctx)
	_ = r.runtime.Close(ctx)
}

// values returns the values to restore for a key: a single value, or unmerged siblings from oldest
// to newest. It returns none for a deleted or expired key.
func (r *valueReader) values(ctx context.Context, e archive.Entry) ([]bulk.Value, error) {
	o, err := causal.DecodeObject(e.Object)
	if err != nil {
		return nil, err
	}
	if r.policy.Conflict == config.PolicyLWW {
		o = o.Last() // before expiry, so that a value which lost does not come back
	}
	o.Versions = r.applyDeadlines(o.Versions)
	result := r.merger.Merge(ctx, conflict.PathConflicts, r.policy, e.Key, o)
	if result.Code != "" && result.Code != conflict.CodeNoResolver {
		return nil, fmt.Errorf("the siblings cannot be merged (%s); restore the keyspace with --as to inspect them", cmp.Or(result.Detail, result.Code))
	}
	if result.Kind == conflict.Single {
		return []bulk.Value{batchValue(result.Value)}, nil
	}
	slices.SortStableFunc(result.Siblings, func(a, b causal.Value) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
	var values []bulk.Value
	for _, v := range result.Siblings {
		values = append(values, batchValue(v))
	}
	return values, nil
}

// applyDeadlines renews the deadlines if a TTL is set, and drops the expired versions.
func (r *valueReader) applyDeadlines(siblings []causal.Version) (live []causal.Version) {
	for _, v := range siblings {
		if v.ExpiresMs != 0 && r.ttl != nil {
			r.hasRenewed.Store(true)
			v.ExpiresMs = 0
			if *r.ttl != 0 {
				v.ExpiresMs = uint64(r.now.Add(*r.ttl).UnixMilli())
			}
		}
		if !v.Expired && (v.ExpiresMs == 0 || v.ExpiresMs > uint64(r.now.UnixMilli())) {
			live = append(live, v)
		}
	}
	return live
}

func batchValue(v causal.Value) bulk.Value {
	out := bulk.Value{Bytes: append([]byte{}, v.Bytes...), ContentType: cmp.Or(v.ContentType, "application/octet-stream")}
	if v.ExpiresMs != 0 {
		out.Expires = time.UnixMilli(int64(v.ExpiresMs)).UTC()
	} else {
		out.TTL = json.RawMessage("0") // the keyspace may have a default
	}
	if len(v.Metadata) > 0 {
		out.Meta = make(map[string]string)
	}
	for _, f := range v.Metadata {
		out.Meta[f.Name] = f.Value
	}
	return out
}
