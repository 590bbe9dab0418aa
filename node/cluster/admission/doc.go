// Package admission decides which clusters, disks and processes may exchange data.
//
// On every new connection, two nodes exchange credentials, and both evaluate the pure function
// checkAdmission for both of them (decide.go). Metadata and data flow only if both are admitted.
//
// A [Controller] collects the verdicts on its own node. It resolves those that need no operator,
// for example by taking a new disk ID. Otherwise it quarantines the node: the process keeps running
// and keeps its data, has no connections, and reports the reason and the next command.
//
// A node starts with a survey, in which it exchanges credentials with all reachable peers but admits
// none. An outdated peer that happens to answer first can therefore not admit a disk that the
// others would refuse.
//
// The node is always in one phase. The pure function step (phase.go) takes the phase and an event, and
// returns the next phase and what to do; actions.go carries that out.
package admission
