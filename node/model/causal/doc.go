// Package causal defines the state that a replica stores for a key, and the two operations that
// change it, [Object.Put] and [Object.Join]. Start reading at object.go.
//
// An [Object] is a version vector ([Context]) and a set of sibling [Version]s. A [Dot] identifies
// one client write. Each version has a label, the set of dots that it represents, and a live set,
// the dots of the label that have not been superseded. This extends the dotted version vectors of
// Preguiça, Baquero et al. ("Dotted Version Vectors", 2012) so that a merged value can represent
// several writes without a new dot.
//
// Correctness depends on two invariants:
//   - A dot is never reused for another value. Package store ensures this through the identity,
//     incarnation and sequence of actors.
//   - A replica whose context contains a dot has seen all earlier dots of that actor for the key,
//     live or superseded. Replicas ensure this by always sending the whole context with all siblings.
//
// Values are immutable: operations return new values that share byte slices with their inputs. They
// use no locks, clocks or randomness.
package causal
