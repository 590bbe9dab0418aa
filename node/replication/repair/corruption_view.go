package repair

import (
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
)

// ReplicasOf splits the preference list of a partition into the primaries that have all its data and
// the other members. It implements CorruptionOptions.Replicas.
func ReplicasOf(v *cluster.View, p ring.Partition, keyspace uint64) (primaries, fallbacks []string) {
	if int(p) >= v.Ring.Q() {
		return nil, nil
	}
	ks, ok := v.StoredByID(keyspace)
	if !ok {
		ks.N = v.Ring.Q() // the keyspace was purged, so any node may hold a replica
	}
	// A new owner counts as a fallback until its transfer ends, because it may lack any key.
	established := v.Established(p, ks).Owners
	list, _ := v.PreferenceList(p, ks)
	for _, id := range list {
		switch _, member := v.Member(id); {
		case !member:
		case slices.Contains(established, id):
			primaries = append(primaries, id)
		default:
			fallbacks = append(fallbacks, id)
		}
	}
	return primaries, fallbacks
}

// Replacement returns the object that CorruptionOptions.Replace must store: o, reduced to its last
// version in a last-write-wins keyspace.
func Replacement(v *cluster.View, keyspace uint64, o causal.Object) causal.Object {
	for _, ks := range v.Stored() {
		if ks.ID() == keyspace && ks.Conflict == config.PolicyLWW {
			return o.Last()
		}
	}
	return o
}
