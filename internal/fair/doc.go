// Package fair shares a limited resource among users, so that one of them cannot keep it from the others.
//
// Shares are not configured. A lone user can have the whole resource, and the users that compete for it get
// equal parts of it (max-min fairness). A [User] belongs to a group. The resource is divided among the groups
// first, and then among the users of each group. An issuer with a million subjects thus has the same share as
// one static token.
//
// There are two kinds of resources, which use the same accounts:
//
//   - A [Limiter] is for those that are held briefly, such as request slots, memory and merge slots. A caller
//     can wait for them, and the user who holds the least is served first.
//   - A [Pool] is for those that are held indefinitely, such as connections and watches. Waiting for them is
//     useless, so a full pool takes a place away from a heavier user.
//
// Only users that hold or wait for something need an account, so memory does not grow with the number of users
// that have ever been seen. Decisions depend only on the order of calls and on the injected clock, which keeps
// simulations deterministic.
package fair
