package cluster

import "dynamo/node/ring"

// ZoneOwners returns the owners of p that are in a zone, once for each active ring and N. A member
// whose zone is changing counts for its old zone in the old ring, and for its new zone in the new one.
func (v *View) ZoneOwners(p ring.Partition, ks Keyspace, zone string) (sets [][]string) {
	for _, l := range v.placements {
		for _, copies := range ks.inForce() {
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
