package status

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/cluster/reporting"
	"dynamo/node/model/ring"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// Info implements api.Cluster.
func (s *Reporter) Info() schema.ClusterInfo {
	v := s.Members.View()
	info := schema.ClusterInfo{
		Name: s.File.Name, Partitions: v.Ring.Q(), Node: s.Self, Version: v.Version, Digest: hex.EncodeToString(v.Digest[:]),
		Members: []schema.MemberInfo{}, Moving: v.Moving(), Format: s.Format(),
	}
	hints, n := s.hintStats(), s.maxReplicas(v)
	for _, m := range slices.Concat(v.Members, v.Former) {
		info.Members = append(info.Members, schema.MemberInfo{
			ID: m.ID, Zone: m.Zone, Weight: m.Weight, HTTP: m.HTTP, Peer: m.Peer, Gossip: m.Gossip, Status: string(m.Status),
			Reachable:  s.answers(m.ID),
			Partitions: v.Ring.Tokens(m.ID), Replicas: v.Ring.Replicas(m.ID, n),
			Hints: s.hintInfo(hints[m.ID]),
		})
	}
	info.ID = v.ClusterID()
	info.Warnings = slices.Concat(s.AdmissionWarnings(), s.Warnings(v), s.ChangeWarnings(), s.IgnoredSettings(), s.IssuerWarnings())
	info.Horizons = s.Horizon.Keyspaces()
	return info
}

func (s *Reporter) hintInfo(h store.HintStat) schema.HintInfo {
	return schema.HintInfo{Count: h.Count, Bytes: h.Bytes, OldestSeconds: h.LongestWait.Seconds()}
}

// maxReplicas returns the largest N of any keyspace, or the default N if there is none.
func (s *Reporter) maxReplicas(v *cluster.View) int {
	return cmp.Or(v.Copies(), s.File.Replication.N)
}

// Ring implements api.Cluster.
func (s *Reporter) Ring() schema.RingInfo {
	v := s.Members.View()
	r, n := v.Ring, s.maxReplicas(v)
	info := schema.RingInfo{Partitions: r.Q(), N: n, Primaries: make([][]string, r.Q())}
	for p := range info.Primaries {
		list := r.PreferenceList(ring.Partition(p))
		info.Primaries[p] = list[:min(n, len(list))]
	}
	return info
}

// Locate implements api.Cluster.
func (s *Reporter) Locate(keyspace string, key []byte) (schema.Location, error) {
	return s.Locator.Locate(keyspace, key)
}

// Census implements api.Cluster.
func (s *Reporter) Census(ctx context.Context) map[string]schema.KeyspaceCounts {
	return reporting.CollectCountsByName(ctx, s.Transport, s.Members.View())
}
