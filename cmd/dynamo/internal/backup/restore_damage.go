package backup

import (
	"errors"
	"fmt"
	"slices"

	"dynamo/cmd/dynamo/internal/archive"
)

// addProblem records and prints a part of the restore that has failed without ending it.
func (r *restoreRun) addProblem(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(r.summary.Problems, err.Error()) {
		r.summary.Problems = append(r.summary.Problems, err.Error())
		r.Meter.Printf("%v", err)
	}
}

// addLoss records and lists the keys of a partition that damage has cost, if any. intact is the
// number of its keys that were read.
func (r *restoreRun) addLoss(k *source, id archive.TreeID, loss archive.Loss, intact int) (found bool) {
	if len(loss.Keys) == 0 && !loss.Unnamed {
		return false
	}
	r.addProblem(loss.Cause)
	for _, key := range loss.Keys {
		r.Meter.Printf("lost: keyspace %s, key %q", k.Name, key)
	}
	lost := int64(len(loss.Keys))
	switch unnamed := int64(k.snapshot.Root(id).Count) - int64(intact) - lost; {
	case loss.Unnamed && r.filter() != nil:
		r.Meter.Printf("lost: keyspace %s, possibly keys of partition %d whose names are unreadable", k.Name, id.Partition)
	case loss.Unnamed && unnamed > 0:
		r.Meter.Printf("lost: keyspace %s, %d keys of partition %d whose names are unreadable", k.Name, unnamed, id.Partition)
		lost += unnamed
	}
	k.lost.Add(lost)
	k.damaged.Store(true)
	return true
}

// addMissingTrees counts the keys of the partitions that have disappeared together with a table of
// contents. Only the total in the manifest reveals them.
func (r *restoreRun) addMissingTrees(k *source) {
	if len(k.snapshot.Gaps) == 0 || r.filter() != nil {
		return
	}
	if n := int64(k.Keys) - int64(k.snapshot.Keys(k.Name)); n > 0 && k.point.Final {
		r.Meter.Printf("lost: keyspace %s, %d keys whose names are unreadable", k.Name, n)
		k.lost.Add(n)
	}
}

// suggestEarlierPoint tells the user where the lost keys of a keyspace may still be.
func (r *restoreRun) suggestEarlierPoint(k *source) {
	if k.damaged.Load() && earlierPoint(r.Archive.Points(), k.point, func(p *archive.Point) bool { return p.Manifest.Covers(k.Name) }) != nil {
		r.Meter.Printf(`keyspace %s: an earlier point may have older values of the lost keys; find a sound one with "dynamo backup verify", and add them with --at ID --missing`, k.Name)
	}
}

// Err returns an error if the restore has left out a part of the backup.
func (s RestoreSummary) Err() error {
	var keys int64
	for _, k := range s.Keyspaces {
		keys += k.Refused + k.Lost
	}
	switch {
	case keys > 0:
		return fmt.Errorf("keys not restored: %d", keys)
	case len(s.Problems) > 0:
		return errors.New("the restore is incomplete: " + s.Problems[0])
	}
	return nil
}
