package admission

// phase is how far a node has come on its way into the cluster. Only step changes it.
//
//	empty disk:   searching ──► adopting ──┐
//	                  └─── founds a cluster ┴─► active
//	other disks:  surveying ─────────────────► active
//	                  └────► quarantined ◄───────┘
//
// A quarantined node becomes active once the objections have ended, and one that takes a new disk ID surveys
// again. A node returns to searching if it abandons its cluster, or gets an objection while it is empty.
type phase int

const (
	// searching is the phase of an empty node that admits no peer: it has found no cluster that it may adopt.
	searching phase = iota
	// adopting is the phase of an empty node that fetches the metadata from a peer, its source.
	adopting
	// surveying is the phase in which a node with metadata collects the verdicts on it, and admits no peer.
	surveying
	// quarantined lasts from a verdict that needs an operator until the node is active again.
	quarantined
	// active is the phase of a node whose process is recorded as the current one of its member.
	active
)

func firstPhase(hasMetadata bool) phase {
	if hasMetadata {
		return surveying
	}
	return searching
}

// isEmpty reports whether the node has yet to record itself in the metadata of a cluster.
func (p phase) isEmpty() bool { return p == searching || p == adopting }

func (p phase) admitsPeers() bool { return p == adopting || p == active }

// event is one of the types below.
type event interface{ isEvent() }

type (
	// quarantineBegan means that the node has a new verdict that needs an operator.
	quarantineBegan struct{}
	// metadataFetched, metadataDiscarded and claimRecorded report the results of actions.
	metadataFetched   struct{}
	metadataDiscarded struct{}
	claimRecorded     struct{ isQuarantined bool }
)

// roundEnded has what the node knows after a round of probes.
type roundEnded struct {
	// mustSetAside means that an administrator has told the node to join with an empty database.
	mustSetAside bool
	// isIncompatible means that the node cannot work beside the running members; see compatible.go.
	isIncompatible bool
	// isQuarantined means that a verdict on the node needs an operator.
	isQuarantined bool
	// isRejected means that most peers do not regard the node as a member.
	isRejected bool

	// The next three fields concern an empty node. hasMetadata means that a peer has sent it the metadata,
	// and hasSource that it can fetch the metadata from a peer.
	hasMetadata, hasSource bool
	founding               founding

	// isOutranked means that a peer belongs to a cluster for which the node has to abandon its own.
	isOutranked bool
	// isOldCopy means that a peer has recognized the disk as a snapshot or a former disk.
	isOldCopy bool
	// mayReuseDots means that the process has kept the incarnation of the last one, although not all
	// members have confirmed its disk.
	mayReuseDots bool
	// isPartial and isMarkedUsed are from the [cluster.Lineage]. isInUse means that the cluster has data,
	// or a keyspace that is not from the cluster file.
	isPartial, isMarkedUsed, isInUse bool
}

func (quarantineBegan) isEvent()   {}
func (metadataFetched) isEvent()   {}
func (metadataDiscarded) isEvent() {}
func (claimRecorded) isEvent()     {}
func (roundEnded) isEvent()        {}

// transition is the result of an event.
type transition struct {
	next phase
	// changes are made under the same lock as the change of the phase, so no handshake sees one without the other.
	changes []change
	// actions follow in their order, without the lock.
	actions []action
}

// change is an update of the controller's memory; see [Controller.apply].
type change int

const (
	closeSessions change = iota
	cancelHandshakes
	followSource
	forgetVerdicts
	forgetApplicantsAndVotes
)

// action is work that needs the disk or the network; see [Controller.perform].
type action int

const (
	restart action = iota
	fetchMetadata
	commitCluster
	discardMetadata
	markUsed
	renewOldCopy
	raiseIncarnation
	recoverReplicas
	recordClaim
	acceptRenewal
)

// step returns what a node in phase p does after an event.
func step(p phase, e event) transition {
	switch e := e.(type) {
	case roundEnded:
		return afterRound(p, e)
	case quarantineBegan:
		if p.isEmpty() {
			return transition{next: searching, changes: []change{closeSessions}}
		}
		return transition{next: quarantined, changes: []change{closeSessions}}
	case metadataFetched:
		return enterCluster(p)
	case metadataDiscarded:
		return transition{next: searching, changes: []change{forgetApplicantsAndVotes, forgetVerdicts}}
	case claimRecorded:
		t := transition{next: active}
		if e.isQuarantined {
			t.next = quarantined
		}
		if p.isEmpty() {
			t.changes = []change{forgetVerdicts}
		}
		return t
	}
	return transition{next: p}
}

func afterRound(p phase, r roundEnded) transition {
	switch {
	case r.mustSetAside:
		return transition{next: p, actions: []action{restart}}
	case r.isIncompatible:
		return transition{next: p}
	case p.isEmpty():
		return findCluster(p, r)
	case r.isOutranked, r.isRejected && r.isPartial && !r.isInUse:
		return changeIdentity(p, discardMetadata)
	case r.isQuarantined:
		return transition{next: p}
	case r.isOldCopy:
		return changeIdentity(p, renewOldCopy, recoverReplicas, recordClaim, acceptRenewal)
	case p != active:
		return endSurvey(p, r)
	case r.isInUse && !r.isMarkedUsed:
		return transition{next: p, actions: []action{markUsed}}
	}
	return transition{next: p}
}

// findCluster makes an empty node adopt the cluster of its peers, or found one if there is none.
func findCluster(p phase, r roundEnded) transition {
	switch {
	case r.hasMetadata:
		return enterCluster(p)
	case r.isQuarantined, r.isRejected:
		return transition{next: p}
	case r.hasSource:
		return transition{next: adopting, changes: []change{followSource}, actions: []action{fetchMetadata}}
	case r.founding.allAreEmpty() && !r.founding.isForbidden():
		return enterCluster(p)
	}
	return transition{next: p}
}

// founding has the facts that decide whether an empty node that has found no cluster founds one.
type founding struct {
	// isListed means that the cluster file lists the node. One that only matches the template never founds a cluster.
	isListed bool
	// hasClusterID and hasBootstrap say whether the cluster file has those settings.
	hasClusterID, hasBootstrap bool
	// allAnswered means that every node of the cluster file, and of the seed name, is running and has shown its disk.
	allAnswered bool
	hasSessions bool
	// peersAgree means that all peers are empty, and have the node's cluster_id.
	peersAgree bool
}

// allAreEmpty reports whether no node can have the cluster's data. One that is silent or refuses the handshake may
// have it. If the empty nodes served without it, they would report stored keys as missing, and let a condition hold a
// second time.
//
// Example: n1 and n2 lose their disks while n3 is down. They stay unready and name n3. When n3 returns, they adopt its
// cluster and are filled from it.
func (f founding) allAreEmpty() bool { return f.allAnswered && !f.hasSessions }

// isForbidden reports whether the cluster file makes the node wait for an existing cluster.
func (f founding) isForbidden() bool {
	mayBootstrap := f.hasBootstrap && f.allAreEmpty() && f.peersAgree
	return !f.isListed || (f.hasClusterID && !mayBootstrap)
}

// enterCluster records an empty node in the metadata that it has adopted or derived from its file.
func enterCluster(p phase) transition {
	return transition{next: p, actions: []action{commitCluster, recoverReplicas, recordClaim}}
}

// endSurvey activates a node to which no peer objects.
func endSurvey(p phase, r roundEnded) transition {
	var actions []action
	// The recovery may have timed out while the node had no peers.
	if p == quarantined {
		actions = append(actions, recoverReplicas)
	}
	// This directory may be a copy of a cleanly stopped one, and would then reuse the dots of the
	// original. Only a member that has seen the original run again can detect that.
	if r.mayReuseDots {
		actions = append(actions, raiseIncarnation)
	}
	return transition{next: p, actions: append(actions, recordClaim)}
}

// changeIdentity disconnects a node from its peers before actions that give it a new disk ID.
func changeIdentity(p phase, actions ...action) transition {
	if p == active {
		p = surveying
	}
	return transition{next: p, changes: []change{cancelHandshakes, closeSessions}, actions: actions}
}
