package cluster

import (
	"fmt"
	"maps"
	"slices"

	"dynamo/node/model/ring"
)

// ZoneOwners returns the owners of p that are in a zone, once for each active ring and N. A member
// whose zone is changing counts for its old zone in the old ring, and for its new zone in the new one.
func (v *View) ZoneOwners(p ring.Partition, ks Keyspace, zone string) (sets [][]string) {
	for _, l := range v.placements {
		for _, copies := range ks.activeCopies() {
			var owners []string
			for _, id := range l.owners(p, copies.N) {
				if m, _ := l.entry(id); m.Zone == zone {
					owners = append(owners, id)
				}
			}
			sets = append(sets, owners)
		}
	}
	return sets
}

// MinWriteCopies returns the minimum number of q's owners that have stored a write when it is
// acknowledged with the keyspace's default quorum. This is W or, with w=local, a majority of the
// owners in the smallest zone if that is less.
func (v *View) MinWriteCopies(ks Keyspace, q Quorum) int {
	copies := q.W
	if !ks.LocalW {
		return copies
	}
	for _, l := range v.placements {
		perZone := make(map[string]int)
		for _, id := range q.Owners {
			if m, ok := l.entry(id); ok {
				perZone[m.Zone]++
			}
		}
		for _, n := range perZone {
			copies = min(copies, n/2+1)
		}
	}
	return copies
}

// WriteCopies returns the fewest nodes that acknowledge a write with the keyspace's default W. That many unreachable
// members can have a write that a backup or an export lacks.
func (v *View) WriteCopies(ks Keyspace) int {
	fewest := ks.W
	if !ks.LocalW && !ks.Resizing() && !v.Moving() {
		return fewest
	}
	for p := range ring.Partition(v.Ring.Q()) {
		quorums := v.Quorums(p, ks)
		if quorums == nil {
			quorums = []Quorum{{v.Owners(p, ks), ks.copies()}}
		}
		for _, q := range quorums {
			fewest = min(fewest, v.MinWriteCopies(ks, q))
		}
	}
	return fewest
}

// LocalWriteWarning returns a warning if the keyspace's default w=local can mean a single disk, or "".
func (v *View) LocalWriteWarning(ks Keyspace) string {
	if !ks.LocalW || ks.N == 1 {
		return ""
	}
	for p := range ring.Partition(v.Ring.Q()) {
		if v.MinWriteCopies(ks, Quorum{v.newest().owners(p, ks.N), ks.copies()}) == 1 {
			return fmt.Sprintf("keyspace %s has w=local and only one replica in some zone (n=%d): losing one disk can lose acknowledged writes; raise n to at least twice the number of zones", ks.Name, ks.N)
		}
	}
	return ""
}

// maxZoneOverload is the factor by which a zone's data may exceed its share of the weights without a warning.
const maxZoneOverload = 1.5

// ZoneWarnings names the zones that get a replica of every key on a ring, and have too few nodes for that.
func (v *View) ZoneWarnings(r *ring.Ring) (warnings []string) {
	weights := make(map[string]int)
	nodes, totalWeight := 0, 0
	for _, m := range v.Members {
		if r.Tokens(m.ID) > 0 {
			weights[m.Zone] += m.Weight
			totalWeight += m.Weight
			nodes++
		}
	}
	n := v.Copies()
	if len(weights) > n || nodes <= n {
		return nil
	}
	for _, zone := range slices.Sorted(maps.Keys(weights)) {
		if overload := float64(totalWeight) / float64(n*weights[zone]); overload > maxZoneOverload {
			warnings = append(warnings, fmt.Sprintf("zone %s gets a replica of every key, so its nodes store at least %.1f times their share: add nodes to it, or use zones of similar size", zone, overload))
		}
	}
	return warnings
}
