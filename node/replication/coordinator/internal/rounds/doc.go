// Package rounds is the Paxos proposer for conditional writes. Package paxos has the rules, and replica.Voter is
// the acceptor. It knows nothing of conditions, queues or merges.
//
// There is no log: a proposal is the key's finished object, and once it is stored, the replicas are the state.
// A round has four steps (round.go):
//
//	step     method   the primaries                                  the proposer waits for
//	-------  -------  ---------------------------------------------  ---------------------------------
//	Prepare  promise  refuse lower ballots from now on, and return   a majority
//	                  their open proposal, or else their object
//	Accept   decide   sync the proposal, hidden from readers         a majority; the proposal is chosen
//	Apply    store    join the object, as for any write              a majority that has also accepted
//	Release  release  drop the proposal                              nothing
//
// A commit group calls Prepare, which repeats promise until no earlier proposal is unfinished. It then calls
// Propose for a new write, or CancelUndecided if it has only refusals. decide calls store and release
// itself. Propose also waits for W replicas, which may be more than a majority. With three primaries, the first
// two steps usually share a message; see short.go.
//
// Invariants:
//
//   - A proposer checks a condition only after it has completed any proposal that the promises reveal.
//   - No replica stores a proposal before it is chosen, and no acceptor drops one before a majority has
//     stored it. So every later round finds it, as a proposal or in an object.
//   - Once Accept has been sent, the write may take effect without this node. A failure is then reported
//     with MaybeStored, unless a later ballot of this node has cancelled the proposal.
//
// Example: n1 proposes x under ballot 10, and only n2 accepts it before n3 sends Prepare with ballot 11.
// n1 misses its majority, but cannot simply check its condition again. If n3 got its promises from n2 and
// itself, it has found x and completes it. n1's condition would then fail because of n1's own write. So n1
// prepares ballot 12 and looks at the objects; see Round.learnOutcome.
package rounds
