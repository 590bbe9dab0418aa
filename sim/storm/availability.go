package storm

// A request must not get a 503 if a majority of its key's primaries has been running on intact disks, and
// connected with the coordinator, from a second before the request until its answer. A node whose disk hangs or is
// very slow counts as down.
//
// Each exception needs a cause in the plan of faults (uptime.go) or in the requests so far (calls.go). What a node
// says can only narrow an exception: the checker looks at its ring and its readiness, and at the code and the
// flag MaybeStored of an error, but never at the text.
//
// A pause is no definite failure, so it excuses only a request that has waited for most of its timeout. That also
// holds for the requests that are in progress when the pause begins.

import (
	"cmp"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/assembly"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// QuorumIsEnough names the guarantee that this file checks.
const QuorumIsEnough = "a quorum is enough"

const (
	// quorumAge is how long a quorum must have been up before a request.
	quorumAge = time.Second
	// slowStartTime is how long a node may take to start beside a distant or slow member.
	slowStartTime = 4 * time.Second
	// detourRoundTrips is what a write takes beside a failed primary. Forwarding it twice and claiming it take three. A
	// vote then takes three, and two more if it was interrupted. An exact merge takes up to four to look for a version
	// that only the failed primary has, and one to replicate the write.
	detourRoundTrips = 8
	// expiredSearchRoundTrips is what a commit group takes to find that no node has the versions of an expired context.
	expiredSearchRoundTrips = 5
)

// refusal is a request that has just ended with a 503, and what the checker knows about its time.
type refusal struct {
	*run
	call
	err *problem.Error
	// coordinator is the process of via, and info its description of the cluster.
	coordinator *assembly.Node
	info        schema.ClusterInfo
	// primaries has all members if the request has no key. copies is N.
	members, primaries []string
	copies             int
	hasAncestors       bool
}

// exception is a case in which a request may get a 503 although a quorum is up.
type exception struct {
	// row is a part of its row in docs/internals/testing.md.
	row     string
	applies func(refusal) bool
}

// exceptions returns the whole list.
func exceptions() []exception {
	return []exception{
		{"It asks all primaries", refusal.lacksAll},
		{"The node that was storing the write", refusal.lostItsWriter},
		{"Data is moving", refusal.movesBesideFailure},
		{"a version that an exact merge needs", refusal.lacksVersions},
		{"A conditional write needs a primary that has just restarted", refusal.needsRestartedVoter},
		{"a write may have to fetch versions", refusal.searchedDistantLogs},
		{"wait for other conditional writes of its key", refusal.queuedFarAway},
		{"repeat its vote during a fault", refusal.detouredFarAway},
		{"during a fault or a move of data", refusal.repeatedVoteFarAway},
		{"search for an expired context", refusal.searchedDistantReplicas},
		{"That takes up to ten round trips", refusal.searchedDistantReplicasTwice},
		{"The node has just started", refusal.metSlowStart},
		{"It is joining or leaving", refusal.ownsNothing},
	}
}

// checkRefusal reports a violation if a quorum was up during the request, and no exception applies.
func (r *run) checkRefusal(c call, err *problem.Error) {
	if !r.mayRefuse(c, err) {
		r.violation(QuorumIsEnough, c.name.String(), "a request via %s at %.3fs got: %v", c.via, c.began.Seconds(), err)
	}
}

// mayRefuse reports whether a request may end with err now.
func (r *run) mayRefuse(c call, err *problem.Error) bool {
	f := refusal{run: r, call: c, err: err, coordinator: r.c.Node(c.via)}
	if f.coordinator == nil || !f.isUsable(c.via) || !f.locate() || !f.hadQuorum() {
		return true
	}
	return slices.ContainsFunc(exceptions(), func(e exception) bool { return e.applies(f) })
}

// locate finds the members and primaries. It reports false if nothing is promised, because the keyspace is being
// dropped or the coordinator has left the cluster.
func (f *refusal) locate() bool {
	f.info = f.coordinator.Cluster().Info()
	f.noteMoving(f.info.Moving)
	// A removed node stays on the ring until the leader has added one without it.
	var removedOwners []string
	for _, m := range f.info.Members {
		if m.Status != "removed" {
			f.members = append(f.members, m.ID)
		} else if m.Replicas > 0 {
			removedOwners = append(removedOwners, m.ID)
		}
	}
	var isLocated bool
	if f.primaries, isLocated = primariesOf(f.coordinator, f.name); !isLocated {
		f.primaries = slices.Concat(f.members, removedOwners)
	}
	ks, err := f.coordinator.Keyspaces().Keyspace(f.name.keyspace)
	f.copies, f.hasAncestors = ks.N, ks.Ancestors
	f.uptime.Lock()
	defer f.uptime.Unlock()
	isRecreated := f.name.keyspace == fleeting && f.uptime.recreation.since(f.call.began)
	return err == nil && !isRecreated && slices.Contains(f.members, f.via)
}

// primariesOf returns the primaries of a key in a node's view. It reports false for a request without a key, and
// if the node refuses to locate it.
func primariesOf(n *assembly.Node, name keyName) ([]string, bool) {
	at, err := n.Requests().Locate(name.keyspace, []byte(name.key))
	return at.PreferenceList[:min(at.N, len(at.PreferenceList))], err == nil
}

// since is the time from which a node must have been working to count for the request.
func (f refusal) since() time.Duration { return f.call.began - quorumAge }

func (f refusal) took() time.Duration { return f.elapsed() - f.call.began }

func (f refusal) isUp(id string) bool { return f.wasUp(id, f.via, f.since()) }

func (f refusal) isUsable(id string) bool {
	return f.isUp(id) && !f.uptime.node(id).paused.since(f.since())
}

// isAllUsable includes the removed nodes that are still primaries.
func (f refusal) isAllUsable() bool {
	return slicesx.All(slices.Concat(f.members, f.primaries), f.isUsable)
}

// hasEndedEarly reports whether a ready node has given up on a key in the first half of the timeout.
func (f refusal) hasEndedEarly() bool {
	return f.name.key != "" && isReady(f.coordinator) && f.took() < cmp.Or(f.timeout, f.limits.RequestTimeout)/2
}

func (f refusal) hadQuorum() bool {
	if f.hasEndedEarly() {
		return f.isQuorum(f.isUp)
	}
	return f.isQuorum(f.isUsable)
}

func (f refusal) isQuorum(counts func(id string) bool) bool {
	return 2*len(slicesx.Without(f.primaries, counts)) < f.copies
}

func (f refusal) wasMoving() bool {
	f.uptime.Lock()
	defer f.uptime.Unlock()
	return f.call.began < f.uptime.movingUntil
}

func (f refusal) lacksAll() bool { return f.needsAll && !f.isAllUsable() }

// lostItsWriter reports whether a node that may have claimed the write has failed, was slow, or has lost the key.
// No other node can know the outcome then.
func (f refusal) lostItsWriter() bool {
	if !f.isWrite || !f.err.MaybeStored {
		return false
	}
	writers := f.primaries
	if f.wasMoving() {
		writers = f.uptime.ids() // the nodes may disagree about the primaries
	}
	wasInterrupted := func(id string) bool {
		n := f.uptime.node(id)
		waitedForPause := n.paused.began >= f.call.began && !f.hasEndedEarly()
		return n.failedAt >= f.call.began || n.late.since(f.since()) || waitedForPause
	}
	proposers := f.proposersOf(f.name)
	hasLostKey := func(id string) bool { return !slices.Contains(proposers, id) }
	return slices.ContainsFunc(writers, wasInterrupted) || (f.wasMoving() && slices.ContainsFunc(f.proposers, hasLostKey))
}

func (f refusal) movesBesideFailure() bool {
	f.uptime.Lock()
	hadFormerMember := f.call.began < f.uptime.forgotAt
	f.uptime.Unlock()
	return f.wasMoving() && (hadFormerMember || !slicesx.All(f.uptime.ids(), f.isUsable))
}

// lacksVersions reports whether a version of the key may be only on unusable nodes. An acknowledged write is on two
// nodes, unless one of them has lost it.
func (f refusal) lacksVersions() bool {
	if f.err.Code != problem.HistoryUnreachable {
		return false
	}
	unusable := len(slicesx.Without(f.uptime.ids(), f.isUsable))
	writes := f.writes.of(f.name)
	others := writes.running
	if f.isWrite {
		others--
	}
	inBatches := f.writes.of(keyName{keyspace: f.name.keyspace})
	mayBeLone := writes.hasLoneVersion || others > 0 || inBatches != keyWrites{} || f.mayConflict(f.name.keyspace)
	return unusable > 1 || (unusable == 1 && (mayBeLone || f.name.key == ""))
}

// needsRestartedVoter reports whether a primary may be a restored snapshot, whose vote counts only beside those of all
// running primaries, while one of those cannot vote.
func (f refusal) needsRestartedVoter() bool {
	isCatchingUp := func(id string) bool {
		n := f.uptime.node(id)
		return f.isUsable(id) && n.boots > 1 && (f.hasJustStarted(id) || n.process.Recovering())
	}
	cannotVote := func(id string) bool {
		n := f.uptime.node(id)
		return n.process != nil && !n.isReplaced && !n.hung.since(f.since()) && !f.isUsable(id)
	}
	return f.isConditional && slices.ContainsFunc(f.primaries, isCatchingUp) && slices.ContainsFunc(f.primaries, cannotVote)
}

func (f refusal) hasJustStarted(id string) bool {
	n := f.uptime.node(id)
	return f.call.began-max(n.bootedAt, n.joinedAt) < slowStartTime
}

// hasJustResumedStart reports whether a node's own disk has held up its start until a moment ago.
func (f refusal) hasJustResumedStart(id string) bool {
	n := f.uptime.node(id)
	hungDuringStart := n.hung.began < n.bootedAt+slowStartTime
	return hungDuringStart && n.hung.since(f.call.began-slowStartTime)
}

func (f refusal) timedOutFarAway() bool { return f.distant && f.took() >= f.limits.RequestTimeout }

// searchedDistantLogs reports whether the local log had a reason to lack versions, and the search for them has taken
// a third of the timeout.
func (f refusal) searchedDistantLogs() bool {
	f.uptime.Lock()
	mayLackVersions := f.uptime.hasFailed || f.plan.SmallHistory
	f.uptime.Unlock()
	return mayLackVersions && f.timedOutFarAway() && f.searches.duration(f.name, f.call.began) >= f.limits.RequestTimeout/3
}

// queuedFarAway reports whether a conditional write has timed out while another one of its key was running.
func (f refusal) queuedFarAway() bool {
	writes := f.writes.of(f.name)
	hasOverlapped := writes.runningConditions > 1 || writes.conditionEndedAt > f.call.began
	return f.isConditional && hasOverlapped && f.timedOutFarAway()
}

// detouredFarAway reports whether a write with a vote or an exact merge has timed out beside a failed primary, with zones
// so far apart that the detour needs the whole timeout.
func (f refusal) detouredFarAway() bool {
	hasFailed := func(id string) bool { return !f.isUsable(id) || (f.hasJustStarted(id) && f.uptime.node(id).boots > 1) }
	hasDetour := f.isConditional || (f.isWrite && f.hasAncestors)
	return hasDetour && f.hadNoTimeFor(detourRoundTrips) && slices.ContainsFunc(f.primaries, hasFailed)
}

func (f refusal) hadNoTimeFor(roundTrips int) bool {
	return f.timedOutFarAway() && time.Duration(roundTrips)*f.longestRoundTrip >= f.limits.RequestTimeout
}

// repeatedVoteFarAway is like detouredFarAway, for a vote that a change of the active rings may have interrupted.
func (f refusal) repeatedVoteFarAway() bool {
	return f.isConditional && f.wasMoving() && f.hadNoTimeFor(detourRoundTrips)
}

// searchedDistantReplicas is like detouredFarAway, for a write that has shared its queue with an expired context. If
// garbage collection has pruned the dots of that context, the queue asks the other primaries for them, then the
// fallback that has created them, the primaries again, and finally the logs.
func (f refusal) searchedDistantReplicas() bool {
	metExpiredContext := f.writes.of(f.name).expiredContextUntil > f.call.began
	return f.isWrite && f.hasAncestors && metExpiredContext && f.hadNoTimeFor(detourRoundTrips)
}

// searchedDistantReplicasTwice reports whether a write has shared its queue with at least two expired contexts, with zones
// so far apart that two searches need the whole timeout. A search does not cover the writes that arrive while it runs.
func (f refusal) searchedDistantReplicasTwice() bool {
	metTwoExpiredContexts := f.writes.of(f.name).earlierExpiredContextUntil > f.call.began
	return f.isWrite && f.hasAncestors && metTwoExpiredContexts && f.hadNoTimeFor(2*expiredSearchRoundTrips)
}

// metSlowStart reports whether the request needed a node that had a reason to be still starting.
func (f refusal) metSlowStart() bool {
	isStarting := func(id string) bool {
		n := f.uptime.node(id)
		mayBeStarting := f.hasJustStarted(id) || f.hasJustResumedStart(id)
		if n.process == nil || !mayBeStarting {
			return false
		}
		// After a crash, the start of a voter ends with comparing its proposals.
		if f.isConditional && f.distant && n.boots > 1 && f.hasJustStarted(id) {
			return true
		}
		// A late or lost message can cost a start a whole timeout, even if the fault ends just after it was sent.
		hasSlowMember := f.distant || f.uptime.hadTroubleSince(n.bootedAt) || !f.wasUp(id, id, n.bootedAt)
		// An empty node waits for a silent member, which may know that the node has had another disk.
		awaitsSilentMember := n.boots == 1 && !f.isAllUsable()
		wasStarting := slices.Contains(f.starting, id) || !isReady(n.process)
		// A node that has started in a partition has found no majority at first, so its next steps wait for each silent member.
		unreached := slicesx.Without(f.members, func(member string) bool { return f.wasUp(member, id, n.bootedAt) })
		lackedMajority := 2*len(unreached) >= len(f.members)
		startedInPartition := lackedMajority && f.uptime.wasReconnectedAfter(id, n.bootedAt) && !f.isAllUsable()
		return wasStarting && (hasSlowMember || awaitsSilentMember || startedInPartition)
	}
	return isStarting(f.via) || !f.isQuorum(func(id string) bool { return f.isUsable(id) && !isStarting(id) })
}

func (f refusal) ownsNothing() bool {
	isEmptyHanded := func(m schema.MemberInfo) bool { return m.ID == f.via && m.Replicas == 0 }
	return f.plan.JoinsOrLeaves(f.via) && (slices.ContainsFunc(f.info.Members, isEmptyHanded) || f.isJoinUnknown())
}

// isJoinUnknown reports whether only unusable nodes know that the coordinator has joined, as after a join through an
// isolated member. The coordinator's own ring then comes from its cluster file.
func (f refusal) isJoinUnknown() bool {
	isCoordinator := func(m schema.MemberInfo) bool { return m.ID == f.via }
	knowsJoin := func(id string) bool {
		process := f.uptime.node(id).process
		return id != f.via && process != nil && f.isUsable(id) && slices.ContainsFunc(process.Cluster().Info().Members, isCoordinator)
	}
	return !f.isAllUsable() && !slices.ContainsFunc(f.members, knowsJoin)
}
