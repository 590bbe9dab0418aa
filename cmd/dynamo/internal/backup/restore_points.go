package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/internal/slicesx"
)

// keyspaceNames returns the keyspaces that a run was to copy, including those that failed.
func keyspaceNames(m *archive.Manifest) []string {
	names := slices.Clone(m.Failed)
	for _, k := range m.Keyspaces {
		names = append(names, k.Name)
	}
	slices.Sort(names)
	return names
}

// isCandidate reports whether a restore of the named keyspaces, or of all, may choose a point without
// being given its id. The run must have included all of them, and have copied one completely.
func isCandidate(m *archive.Manifest, names []string) bool {
	all := keyspaceNames(m)
	if len(names) == 0 {
		return !m.Partial || slices.ContainsFunc(all, m.Covers)
	}
	return slices.ContainsFunc(names, m.Covers) && slicesx.All(names, func(name string) bool { return slices.Contains(all, name) })
}

// findPoint returns the restore point that at selects (see RestoreOptions.At). It does not pass over
// a damaged point, which would silently restore older data.
func findPoint(points []*archive.Point, at string, keyspaces []string) (*archive.Point, error) {
	if i := slices.IndexFunc(points, func(p *archive.Point) bool { return p.ID == at }); i >= 0 {
		return points[i], nil
	}
	limit, err := time.Parse(time.RFC3339, at)
	if at != "" && err != nil {
		return nil, fmt.Errorf(`--at %q is neither a restore point (see "dynamo backup list") nor a time such as 2027-01-31T18:00:00Z`, at)
	}
	if at != "" {
		points = slicesx.Without(points, func(p *archive.Point) bool { return p.Manifest != nil && p.Manifest.Time.After(limit) })
	}
	if err := checkOneCluster(points, keyspaces); err != nil {
		return nil, err
	}
	for _, p := range slices.Backward(points) {
		switch m := p.Manifest; {
		case !p.Finished:
		case m == nil:
			return nil, fmt.Errorf("%w; select an earlier point with --at", p.Err)
		case isCandidate(m, keyspaces):
			return p, nil
		}
	}
	if len(keyspaces) > 0 {
		return nil, fmt.Errorf(`found no complete restore point with the keyspaces %q; see "dynamo backup list"`, keyspaces)
	}
	return nil, errors.New(`found no complete restore point; see "dynamo backup list"`)
}

// checkOneCluster fails if several clusters have backed up the keyspaces. The newest point may then be
// of a rebuilt cluster that is still empty. The error lists the best point of each cluster.
func checkOneCluster(points []*archive.Point, keyspaces []string) error {
	var choices []*archive.Point
	for _, p := range slices.Backward(points) {
		m := p.Manifest
		if !p.Finished || m == nil || (len(keyspaces) > 0 && !slices.ContainsFunc(keyspaceNames(m), func(name string) bool { return slices.Contains(keyspaces, name) })) {
			continue
		}
		if i := slices.IndexFunc(choices, func(c *archive.Point) bool { return c.Cluster == p.Cluster }); i < 0 {
			choices = append(choices, p)
		} else if !isCandidate(choices[i].Manifest, keyspaces) && isCandidate(m, keyspaces) {
			choices[i] = p
		}
	}
	if len(choices) < 2 {
		return nil
	}
	var list strings.Builder
	for _, p := range choices {
		fmt.Fprintf(&list, "  --at %s  %d keys, cluster %s\n", p.ID, p.Manifest.Keys(), p.Cluster)
	}
	return fmt.Errorf("the location has backups of %d clusters; their last points are:\n%sselect one of them with --at", len(choices), &list)
}

// earlierPoint returns the last finished point before p that is of the same cluster and passes a
// test, or nil.
func earlierPoint(points []*archive.Point, p *archive.Point, test func(*archive.Point) bool) *archive.Point {
	for _, e := range slices.Backward(points) {
		isEarlier := e.Cluster == p.Cluster && e.ID < p.ID
		usable := e.Finished && e.Manifest != nil
		if isEarlier && usable && test(e) {
			return e
		}
	}
	return nil
}

// pointFor returns the point from which a keyspace is restored, or nil. That is the selected point,
// unless its run has not copied the keyspace completely.
func (r *restoreRun) pointFor(selected *archive.Point, name string) *archive.Point {
	p := r.choosePoint(selected, name)
	if p != nil && slices.Contains(p.Manifest.Incomplete, name) {
		r.Meter.Warnf("keyspace %s is incomplete in restore point %s, and may lack writes that unreachable nodes had acknowledged", name, p.ID)
	}
	return p
}

// choosePoint passes over the points in which a keyspace has failed or is partial.
func (r *restoreRun) choosePoint(selected *archive.Point, name string) *archive.Point {
	_, has := selected.Manifest.Keyspace(name)
	switch {
	case selected.Manifest.Covers(name):
		return selected
	case has && r.opts.At == selected.ID:
		r.Meter.Warnf("keyspace %s is partial in restore point %s, and may lack acknowledged writes", name, selected.ID)
		return selected
	}
	p := earlierPoint(r.Archive.Points(), selected, func(p *archive.Point) bool { return p.Manifest.Covers(name) })
	switch {
	case p != nil:
		r.Meter.Warnf("restore point %s has no complete copy of keyspace %s; using the earlier point %s for it", selected.ID, name, p.ID)
	case has:
		r.addProblem(fmt.Errorf("keyspace %s has no complete restore point; --keyspace %[1]s --at %s restores a partial one", name, selected.ID))
	default:
		r.addProblem(fmt.Errorf("keyspace %s has no restore point, because its backup failed", name))
	}
	return p
}

// warnAbout prints what the user may not expect of the selected point.
func (r *restoreRun) warnAbout(point *archive.Point) {
	for _, p := range r.Archive.Points() {
		if r.opts.At == "" && p.ID > point.ID && p.Final && !p.Finished {
			r.Meter.Warnf("the later point %s has no manifest, but can be restored with --at", p.ID)
		}
	}
	if len(r.opts.Keyspaces) > 0 || r.opts.At != "" {
		return
	}
	known := keyspaceNames(point.Manifest)
	for _, p := range r.Archive.Points() {
		if !p.Finished || p.Manifest == nil {
			continue
		}
		for _, k := range p.Manifest.Keyspaces {
			if p.Manifest.Covers(k.Name) && !slices.Contains(known, k.Name) {
				known = append(known, k.Name)
				r.Meter.Warnf("keyspace %s is only in earlier points; --keyspace %[1]s restores it", k.Name)
			}
		}
	}
}
