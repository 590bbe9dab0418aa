// Package paxos has the rules by which the primaries of a key decide its conditional writes. It does
// no I/O: node/replication/replica runs the acceptor, and node/replication/coordinator the proposer.
//
// One round decides one write:
//
//  1. Prepare. A majority promises to refuse lower ballots, and returns its replicas and records. If
//     a record has a proposal, the proposer completes it and starts again. Otherwise it checks the
//     condition on the join of the replicas.
//  2. Accept. A majority syncs the proposal, which is the finished object, as a record. Readers do not
//     see records, so a write that loses never becomes a sibling.
//  3. Apply. The object is replicated like that of any write.
//  4. Release. The acceptors drop the proposal, and usually the whole record.
//
// With three primaries, a short round sends steps 1 and 2 in one message; short.go has its rules.
//
// There is no log: the replicas are the state, and a key at rest has no record. Clocks only help
// ballots to grow. Safety needs neither them nor a single proposer.
//
// docs/internals/decisions/0018-conditional-writes.md has the reasons, and the rules for membership changes and
// lost disks.
package paxos
