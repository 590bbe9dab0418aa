package mutants

// majorityChecks returns a mutant for each rule of the read by which a client's update looks for a majority.
func majorityChecks() []Mutant {
	const (
		coordinator = "node/coordinator.Coordinator."
		missing     = "node/cluster.State.Missing"
		writable    = "a node reports promptly that most primaries are missing"
		notLost     = "a slow primary does not count as missing"
	)
	return []Mutant{
		drilled("majority-is-killed", "killed-node-is-slow", "a primary whose connection has failed counts as slow at first", writable,
			never(missing, "Silent")),
		drilled("majority-falls-silent", "check-always-waits", "a check waits for primaries that have long been silent", writable,
			before(coordinator+"refuseWithoutMajority", "", "return nil")),
		drilled("majority-falls-silent", "every-read-checks", "an ordinary strict read does not wait for silent primaries", quorumIsEnough,
			before(coordinator+"Get", "", "req.ChecksMajority = req.PrimariesOnly")),
		drilled("majority-pauses-briefly", "idle-node-is-missing", "the time before a primary became suspect counts as silence", notLost,
			always(missing, "isProbedFor")),
		drilled("majority-is-slow", "late-answers-are-silence", "a primary is missing although it answers late", notLost,
			always(missing, "AnsweredWithin")),
		drilled("majority-is-slow", "round-trip-is-silence", "a slow primary is missing between its answers", notLost,
			before("node/cluster.failureDetector.latestRTT", "", "return 0")),
		drilled("majority-is-slow", "timeout-is-no-majority", "a check that has timed out reports a missing majority", notLost,
			before(coordinator+"reportSlowMajority", "", "return err")),
		drilled("majority-refuses", "starting-node-may-vote", "a primary that is not ready counts as slow", writable,
			always(coordinator+"reportSlowMajority", "NotReady")),
	}
}
