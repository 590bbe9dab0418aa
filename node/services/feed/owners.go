package feed

import (
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/model/ring"
)

// ownerSets has the distinct sets of members that hold all data of some partition. A member is an index into the
// list from which the sets were made. A watch needs a member of each set, however many others are down.
type ownerSets [][]int

// newOwnerSets returns the sets of a keyspace. It omits owners that are not among the members.
func newOwnerSets(v *cluster.View, keyspace string, members []string) (sets ownerSets) {
	ks, _ := v.Keyspace(keyspace)
	for p := range ring.Partition(v.Ring.Q()) {
		owners := v.Established(p, ks).Owners
		var set []int
		for _, id := range owners[:min(len(owners), ks.N)] { // N may be falling
			if i := slices.Index(members, id); i >= 0 {
				set = append(set, i)
			}
		}
		if len(set) > 0 {
			slices.Sort(set)
			sets = append(sets, set)
		}
	}
	slices.SortFunc(sets, slices.Compare)
	return slices.CompactFunc(sets, slices.Equal)
}

// among returns the largest number of the members that one set has, and whether a set consists only of them.
func (sets ownerSets) among(members []int) (most int, wholeSet bool) {
	for _, set := range sets {
		count := 0
		for _, owner := range set {
			if slices.Contains(members, owner) {
				count++
			}
		}
		most = max(most, count)
		wholeSet = wholeSet || count == len(set)
	}
	return most, wholeSet
}

// haveQuorum reports whether r members of every set, or all of a smaller one, are included. isIncluded has an element
// for each member.
func (sets ownerSets) haveQuorum(isIncluded []bool, r int) bool {
	for _, set := range sets {
		count := 0
		for _, owner := range set {
			if isIncluded[owner] {
				count++
			}
		}
		if count < min(r, len(set)) {
			return false
		}
	}
	return true
}

// coveredUntil returns the latest time that some member of every set has reached. times has one for each member.
func (sets ownerSets) coveredUntil(times []time.Time) (covered time.Time) {
	for i, set := range sets {
		var latest time.Time
		for _, owner := range set {
			if times[owner].After(latest) {
				latest = times[owner]
			}
		}
		if i == 0 || latest.Before(covered) {
			covered = latest
		}
	}
	return covered
}
