package backupserver

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// isActive reports whether b is the resolver that merges the siblings of its keyspace.
func isActive(v *cluster.View, b cluster.Binding) bool {
	ks, _ := v.Keyspace(b.Keyspace)
	active, ok := v.Active(b.Keyspace)
	return ok && ks.Conflict == config.PolicyResolver && b.Epoch == active.Epoch && b.SHA256 == active.SHA256
}

func describeVersion(b cluster.Binding) schema.BackupResolverVersion {
	return schema.BackupResolverVersion{
		SHA256: hex.EncodeToString(b.SHA256[:]), Builtin: b.Builtin, Size: b.Size, ABI: b.ABI,
		Time: time.UnixMilli(int64(b.Time)).UTC(), Lawful: b.Lawful, Outcome: b.Outcome,
	}
}

func (r *restore) installModule(ctx context.Context) error {
	m := r.req.Module
	if m == nil {
		return fail(problem.BadRequest, "the module is missing")
	}
	if _, err := r.service.Resolvers.Install(ctx, m.Code, m.Config); err != nil {
		return err
	}
	id := resolver.Identity(m.Code, m.Config)
	if !r.req.OwnModulesOnly || r.uploadedModules()[id] {
		return nil
	}
	// The step that restores the history may reach another node.
	return r.service.State.RecordSource(ctx, r.ks, cluster.Source{SHA256: id})
}

// uploadedModules returns the versions whose modules the keyspace has been sent, and not only their hashes.
func (r *restore) uploadedModules() map[[32]byte]bool {
	uploaded := make(map[[32]byte]bool)
	for id := range r.view.Sources(r.ks) {
		uploaded[id] = true
	}
	for _, b := range r.view.Bindings(r.ks.Name) {
		uploaded[b.SHA256] = true
	}
	return uploaded
}

// restoreHistory appends the backup's inactive resolver versions to the keyspace's history. It skips
// those with which that history already ends: the cluster file may have bound the first version, and
// an earlier attempt may have added all of them.
func (r *restore) restoreHistory(ctx context.Context) error {
	k := r.req.Keyspace
	var history []cluster.Binding
	var have, want []string
	uploaded := r.uploadedModules()
	if m := r.req.Module; m != nil {
		uploaded[resolver.Identity(m.Code, m.Config)] = true
	}
	for _, v := range k.History {
		b := cluster.Binding{Builtin: v.Builtin, Size: v.Size, ABI: v.ABI, Time: uint64(max(v.Time.UnixMilli(), 0)), Lawful: v.Lawful, Outcome: v.Outcome}
		sha, err := hex.DecodeString(v.SHA256)
		if err != nil || len(sha) != len(b.SHA256) {
			return fail(problem.BadRequest, "the resolver history has the invalid hash %.80q", v.SHA256)
		}
		b.SHA256 = [32]byte(sha)
		// The keyspace's readers can download each version of its history, and the hash may be another keyspace's.
		if uploaded[b.SHA256] || !r.req.OwnModulesOnly {
			history, want = append(history, b), append(want, v.SHA256)
		}
	}
	if len(history) < len(k.History) {
		r.status.Warning = strings.TrimPrefix(fmt.Sprintf(
			"%s; keyspace %s: earlier resolver versions without a module were left out of the history, because the token is restricted to specific keyspaces",
			r.status.Warning, r.ks.Name), "; ")
	}
	if k.Resolver != nil {
		want = append(want, k.Resolver.SHA256)
	}
	for _, b := range r.service.State.View().Bindings(r.ks.Name) {
		have = append(have, hex.EncodeToString(b.SHA256[:]))
	}
	overlap := min(len(have), len(want))
	for !slices.Equal(have[len(have)-overlap:], want[:overlap]) {
		overlap--
	}
	if overlap >= len(history) {
		return nil
	}
	return r.service.State.AppendHistory(ctx, r.ks, history[overlap:])
}
