// Package backlog describes what a node still lacks, and decides what follows from that: whether its replicas
// count for reads and votes, whether it is synced, and what it warns of.
//
// The jobs that copy objects, votes, versions and modules each contribute their items. A node tells the others
// the conclusions, so that no node has to infer the state of another.
//
//	cause       the disk                          its replicas count              it votes
//	----------  --------------------------------  ------------------------------  -------------------------------
//	FirstDisk   has all that it has acknowledged  at once                         at once
//	Restart     is intact, as far as it can tell  at once, beside the replies of  at once, beside the promises of
//	                                              the members in From             the members in From
//	Unpurge     has dropped a keyspace too early  as after a Restart              after a copy from all owners
//	Unverified  is empty, and may replace one     no                              no
//	NewDisk     replaces another, or is outdated  after a copy from all owners    after a copy from all owners
//	Damage      has lost keys that it cannot name after a copy from all owners    after a copy from all owners
//
// A restart trusts the disk, as Raft and Paxos stores do. Three things can still be missing without a trace:
// writes of a buffered keyspace, a damaged end of the journal, and all that followed a restored snapshot. The
// running members have those, so a quorum includes them until the node has caught up. A member that is down is
// not waited for.
//
// Example: n1 and n2 acknowledge a write while n3 is cut off. n1 then starts from an older snapshot, and n3
// returns. n1 and n3 are a majority that lacks the write. But n1 says that it is behind n2, so a read or a round
// that counts n1 also takes the reply of n2. Had n1 got an empty disk, it would wait for n2 even if n2 were down.
package backlog

import (
	"fmt"
	"slices"

	"dynamo/internal/slicesx"
)

// Kind is a kind of state that nodes copy from each other.
type Kind uint8

// The kinds of state. Votes include receipts.
const (
	Objects Kind = iota
	Votes
	Versions
	Modules
)

// Cause is the reason why a node lacks some state; see the table above.
type Cause uint8

// The causes. Missed is that of versions and modules, which a node can lack for any of the other reasons.
const (
	Missed Cause = iota
	FirstDisk
	Restart
	Unpurge
	Unverified
	NewDisk
	Damage
)

// Item is one kind of state that a node lacks for one cause.
type Item struct {
	Kind  Kind
	Cause Cause
	// From lists the members that have yet to supply it. After a Restart, it has only those that are running.
	From []string
	// Copies lists the members from which the node has restored its Votes, in one group for each copy. A key
	// needs all its other owners in one group.
	Copies [][]string
	// Count is the number of keys that lack Versions, or of missing Modules. Unsearched means that the node has
	// not asked the members for some of them yet.
	Count      int
	Unsearched bool
	// Unreported means that the cluster metadata does not show yet which Objects of a Damage no other owner has.
	Unreported bool
}

// Backlog is all that a node lacks. It is empty most of the time, and is immutable.
type Backlog []Item

// find returns the first item of a kind that has one of the causes.
func (b Backlog) find(kind Kind, causes ...Cause) (item Item, found bool) {
	for _, item := range b {
		if item.Kind == kind && slices.Contains(causes, item.Cause) {
			return item, true
		}
	}
	return Item{}, false
}

func (b Backlog) has(kind Kind, causes ...Cause) bool {
	_, found := b.find(kind, causes...)
	return found
}

func among(members, set []string) []string {
	return slicesx.Filter(members, func(id string) bool { return slices.Contains(set, id) })
}

// Recovering reports whether the node is comparing its replicas with the other members, after a restart or
// with an empty disk.
func (b Backlog) Recovering() bool { return b.has(Objects, Restart, Unverified) }

// IsUnverified reports whether the node does not know yet if its empty disk replaces another one.
func (b Backlog) IsUnverified() bool { return b.has(Objects, Unverified) }

// Refilling reports whether the disk lacks writes that the node has acknowledged.
func (b Backlog) Refilling() bool { return b.has(Objects, NewDisk, Damage) }

// HasUnreportedLoss reports whether the disk has lost keys, which the cluster metadata does not show yet.
func (b Backlog) HasUnreportedLoss() bool {
	item, _ := b.find(Objects, Damage)
	return item.Unreported
}

// Unfilled lists the members from which the node must fetch before all its replicas count.
func (b Backlog) Unfilled() []string {
	item, _ := b.find(Objects, Unverified, NewDisk, Damage)
	return item.From
}

// Replica is the state of a node's replica of one partition.
type Replica struct {
	// Unverified and Missing each keep the replica out of quorums. Missing lists the owners from which it has
	// yet to be filled.
	Unverified bool
	Missing    []string
	// Behind lists the owners that a quorum must include if it counts the replica.
	Behind []string
}

// Replica returns the state of a replica that has these other owners.
func (b Backlog) Replica(others []string) Replica {
	refill, _ := b.find(Objects, NewDisk, Damage)
	restart, _ := b.find(Objects, Restart)
	return Replica{Unverified: b.IsUnverified(), Missing: among(others, refill.From), Behind: among(others, restart.From)}
}

func (b Backlog) lostVotes() (Item, bool) { return b.find(Votes, Unpurge, Unverified, NewDisk, Damage) }

// LostVotes reports whether the node has lost votes, and has not restored all of them.
func (b Backlog) LostVotes() bool {
	_, lost := b.lostVotes()
	return lost
}

// VoteSources lists the members from which the node has yet to restore the votes that it has lost.
func (b Backlog) VoteSources() []string {
	item, _ := b.lostVotes()
	return item.From
}

// MayVote reports whether the node may vote on a key that has these other owners.
func (b Backlog) MayVote(others []string) bool {
	item, lost := b.lostVotes()
	if !lost {
		return true
	}
	coversOwners := func(group []string) bool { return len(among(others, group)) == len(others) }
	return item.Cause != Unverified && (len(others) == 0 || slices.ContainsFunc(item.Copies, coversOwners))
}

// DoubtsProposals reports whether the proposals that the node has found on its disk may have been overruled.
// That holds from a restart until it has compared them with those of the running members.
func (b Backlog) DoubtsProposals() bool { return b.has(Votes, Restart) }

// Unfetched lists the members whose objects the node has not fetched since its disk was empty or damaged.
func (b Backlog) Unfetched() []string {
	item, _ := b.find(Objects, FirstDisk, Unpurge, Unverified, NewDisk, Damage)
	return item.From
}

// FillingFrom lists the running members from which the node has yet to fetch objects, votes or receipts.
func (b Backlog) FillingFrom(isRunning func(id string) bool) []string {
	sources := slices.Concat(b.Unfetched(), b.VoteSources())
	slices.Sort(sources)
	return slicesx.Filter(slices.Compact(sources), isRunning)
}

// CopyingVotes reports whether the node has lost votes that a running member can supply.
func (b Backlog) CopyingVotes(isRunning func(id string) bool) bool {
	return slices.ContainsFunc(b.VoteSources(), isRunning)
}

// DelaysReadiness reports whether a starting node should wait a moment, because its disk is being filled. A
// rolling replacement of disks would otherwise go on before the node counts.
func (b Backlog) DelaysReadiness(isRunning func(id string) bool) bool {
	beginsRefill := b.Recovering() && b.has(Objects, FirstDisk, Unverified, NewDisk, Damage)
	return beginsRefill || b.CopyingVotes(isRunning)
}

// Fetching returns the Count of Versions or Modules, and whether the node is not synced because of them.
func (b Backlog) Fetching(kind Kind, isRunning func(id string) bool) (count int, fetching bool) {
	item, _ := b.find(kind, Missed)
	return item.Count, item.Unsearched || slices.ContainsFunc(item.From, isRunning)
}

// Warnings names the members that keep the node self from counting, as far as isBlocking is true for them.
func (b Backlog) Warnings(self string, isBlocking func(id string) bool) []string {
	format := "node %s has not copied the votes of %s, and does not vote on conditional writes of their shared partitions"
	sources := b.VoteSources()
	if b.Refilling() {
		format = "the new disk of node %s has not been filled from %s, and does not count for reads of their shared partitions"
		sources = b.Unfilled()
	}
	var warnings []string
	for _, id := range slicesx.Filter(sources, isBlocking) {
		warnings = append(warnings, fmt.Sprintf(format+": unless it is running, start, replace or remove %[2]s", self, id))
	}
	return warnings
}
