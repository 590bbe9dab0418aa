package ring

import "slices"

// Move is the transfer of one replica of a partition to another member.
type Move struct {
	Partition Partition
	// From is the member whose replica To takes over. If there is none because the number of
	// replicas grows, From is the partition's owner in the old ring and only serves as the source.
	// The new ring determines whether it keeps its replica.
	From string
	To   string
}

// Plan lists the transfers between two rings, ordered by partition.
type Plan struct {
	Moves []Move
}

// Diff returns the transfers from the old ring with n replicas per partition to the new ring with
// m: one move for each member that becomes a primary of a partition. Dropping a replica is not a
// move. Diff panics if the rings differ in Q, which is fixed at bootstrap.
func Diff(old, new *Ring, n, m int) Plan {
	if old.Q() != new.Q() {
		panic("ring: Diff of rings with different Q")
	}
	var plan Plan
	for p := range Partition(old.Q()) {
		before, after := first(old.PreferenceList(p), n), first(new.PreferenceList(p), m)
		source := 0 // index of the next candidate in before
		for _, to := range after {
			if slices.Contains(before, to) {
				continue
			}
			for source < len(before) && slices.Contains(after, before[source]) {
				source++
			}
			from := old.Owner(p)
			if source < len(before) {
				from = before[source]
				source++
			}
			plan.Moves = append(plan.Moves, Move{Partition: p, From: from, To: to})
		}
	}
	return plan
}

func first(list []string, n int) []string {
	return list[:max(0, min(n, len(list)))]
}
