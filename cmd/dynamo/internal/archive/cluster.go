package archive

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"

	"dynamo/node/causal"
	"dynamo/node/schema"
)

// assignClusters sets Point.Cluster.
func (a *Archive) assignClusters() {
	for _, p := range a.points {
		m := p.Manifest
		if m == nil {
			continue
		}
		if p.Cluster = cmp.Or(m.ClusterID, m.Cluster); m.ClusterID != "" {
			continue
		}
		if i := slices.IndexFunc(a.points, func(later *Point) bool {
			return later.Manifest != nil && later.Manifest.Adopts >= p.ID && later.Manifest.Cluster == m.Cluster
		}); i >= 0 {
			p.Cluster = a.points[i].Manifest.ClusterID
		}
	}
}

// Clusters returns the distinct values of Point.Cluster among the finished points.
func (a *Archive) Clusters() (clusters []string) {
	for _, p := range a.points {
		if p.Finished && p.Manifest != nil && !slices.Contains(clusters, p.Cluster) {
			clusters = append(clusters, p.Cluster)
		}
	}
	return clusters
}

// lastPointOf returns the last finished point of a cluster that has a readable manifest, or nil. It
// warns if the newest point of the location is another one.
func (a *Archive) lastPointOf(ctx context.Context, c schema.BackupCatalog, warn func(string, ...any)) (*Point, error) {
	newest, adoptable := true, true
	for _, p := range slices.Backward(a.points) {
		if !p.Finished {
			continue
		}
		if err := a.describe(ctx, p); err != nil {
			return nil, err
		}
		m := p.Manifest
		switch {
		case m == nil:
		case m.ClusterID == c.ClusterID || slices.Contains(c.Disks, m.ClusterID):
			return p, nil
		case m.ClusterID == "" && m.Cluster == c.Cluster && adoptable:
			adoptable = false
			if own, err := a.isOrigin(ctx, c, p); own || err != nil {
				return p, err
			}
		}
		if newest && m == nil {
			warn("the last restore point cannot be extended: %v", p.Err)
		} else if newest {
			warn("the last restore point, %s with %d keys, is of another cluster (%s; this is %s). This cluster gets its own chain, and restore needs --at",
				p.ID, m.Keys(), cmp.Or(m.ClusterID, m.Cluster), c.ClusterID)
		}
		newest = false
	}
	return nil, nil
}

// isOrigin reports whether a point without a cluster ID, which release 0.3 has written, continues
// in the given cluster. The name does not prove that, so it needs one of three facts:
//
//   - The cluster has recorded the point as its last backup.
//   - All keyspaces of the point were restored into the cluster.
//   - A disk of the cluster has written one of the point's objects.
func (a *Archive) isOrigin(ctx context.Context, c schema.BackupCatalog, p *Point) (bool, error) {
	recorded := slices.ContainsFunc(c.Keyspaces, func(k schema.BackupKeyspace) bool {
		var info schema.KeyspaceInfo
		return json.Unmarshal(k.Options, &info) == nil && info.LastBackup.Equal(p.Manifest.Time)
	})
	restored := !slices.ContainsFunc(p.Manifest.Keyspaces, func(k schema.BackupKeyspace) bool {
		return c.Restored[k.Name] != RestoreID(p.ID, k.Name)
	})
	if recorded || restored {
		return true, nil
	}
	if err := a.load(ctx, p); err != nil {
		return false, err
	}
	s, err := a.Salvage(ctx, p)
	if err != nil {
		return false, exceptDamage(err)
	}
	return s.writtenBy(ctx, c.Disks)
}

// RestoreID identifies the exact restore of a whole keyspace to the cluster.
func RestoreID(point, keyspace string) string { return point + "/" + keyspace }

// writtenBy reports whether the context of some object names one of the disks.
func (s *Snapshot) writtenBy(ctx context.Context, disks []string) (bool, error) {
	errFound := errors.New("found")
	isOwn := func(seen causal.Seen) bool { return slices.Contains(disks, hex.EncodeToString(seen.Actor.Node[:])) }
	for id := range s.layers {
		_, err := s.Objects(ctx, id, nil, func(entries []Entry) error {
			for _, e := range entries {
				if o, err := causal.DecodeObject(e.Object); err == nil && slices.ContainsFunc(o.Context, isOwn) {
					return errFound
				}
			}
			return nil
		})
		if errors.Is(err, errFound) {
			return true, nil
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}
