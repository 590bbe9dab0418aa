// Package ring maps keys to nodes. It hashes a key to one of Q equal partitions, assigns each
// partition's token to a member, and computes a preference list for each partition. Start reading
// at [New] and [Ring.PreferenceList].
//
// The scheme is strategy 3 of the Dynamo paper (section 6.2): Q partitions of
// equal size, Q/S tokens to each of S nodes, here in proportion to their
// weights. Nothing is negotiated. A [Ring] is a pure function of the membership
// record (who joined and who left, in which order), so that nodes which agree on
// the record agree on every preference list. The record is folded event by event,
// and each event moves as few tokens as it can.
//
// The package uses only integer arithmetic, without clocks, external randomness or I/O, so a record
// gives the same ring on every machine. Changing the algorithm would move data in existing
// clusters; a golden test guards against that.
package ring
