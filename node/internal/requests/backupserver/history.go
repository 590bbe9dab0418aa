package backupserver

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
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

func (s *Service) installModule(ctx context.Context, m *schema.BackupModule) error {
	if m == nil {
		return fail(problem.BadRequest, "the module is missing")
	}
	_, err := s.Resolvers.Install(ctx, m.Code, m.Config)
	return err
}

// restoreHistory appends the backup's inactive resolver versions to the keyspace's history. It skips
// those with which that history already ends: the cluster file may have bound the first version, and
// an earlier attempt may have added all of them.
func (r *restore) restoreHistory(ctx context.Context) error {
	k := r.req.Keyspace
	var history []cluster.Binding
	var have, want []string
	for _, v := range k.History {
		b := cluster.Binding{Builtin: v.Builtin, Size: v.Size, ABI: v.ABI, Time: uint64(max(v.Time.UnixMilli(), 0)), Lawful: v.Lawful, Outcome: v.Outcome}
		sha, err := hex.DecodeString(v.SHA256)
		if err != nil || len(sha) != len(b.SHA256) {
			return fail(problem.BadRequest, "the resolver history has the invalid hash %.80q", v.SHA256)
		}
		b.SHA256 = [32]byte(sha)
		history, want = append(history, b), append(want, v.SHA256)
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
