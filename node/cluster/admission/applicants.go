package admission

import (
	"maps"
	"slices"

	"dynamo/node/cluster"
)

// applicantRounds is the number of probe rounds without contact after which a refused process is
// assumed to have stopped.
const applicantRounds = 10

// applicant is a running process that this node refuses.
type applicant struct {
	*credentials
	verdict verdict
	// setAside tells the process at its next contact to restart with an empty database.
	setAside bool
	// idle counts the rounds since its last contact.
	idle int
}

// noteApplicant records the verdict on a peer. c.mu must be held.
func (c *Controller) noteApplicant(peer *credentials, v verdict) {
	old := c.mu.applicants[peer.Node]
	switch {
	case v.Code == setAside:
	case v.needsOperator():
		granted := old != nil && old.setAside && old.Process == peer.Process
		c.mu.applicants[peer.Node] = &applicant{credentials: peer, verdict: v, setAside: granted || c.alreadyJoined(peer, v)}
	case old != nil && old.Address == peer.Address:
		delete(c.mu.applicants, peer.Node)
	}
}

// alreadyJoined reports whether a refused peer may set its database aside without a further
// command. That is the case if an administrator ran the join command before the peer started, and
// the cluster does not need the data in that database.
func (c *Controller) alreadyJoined(peer *credentials, v verdict) bool {
	view := c.opts.State.View()
	m, _ := view.Member(peer.Node)
	if m.Status != cluster.Joining || c.Refusal() != nil {
		return false
	}
	if v.Code == removed || v.Code == earlierLife {
		return peer.Life < m.Life && peer.HasData
	}
	_, ownerIsMember := view.Member(peer.Owner)
	ownerRuns := peer.Owner == c.opts.Self || (c.mu.sessions[peer.Owner] != nil && c.opts.State.Reachable(peer.Owner))
	ownerHasItsDisk := ownerRuns && !view.ChangedDisk(peer.Owner)
	return v.Code == wrongNode && (!ownerIsMember || ownerHasItsDisk)
}

func (c *Controller) expireApplicants() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.mu.applicants, func(_ string, a *applicant) bool {
		a.idle++
		return a.idle > applicantRounds
	})
}

// Database describes the database of a refused process, which must be set aside before it can join.
type Database struct {
	// Foreign is set if the database belongs to another cluster.
	Foreign bool
	// Owner is the member whose replicas are in the database, or "" if it has no data of this
	// cluster.
	Owner string
	// Address is the canonical peer address of the process.
	Address string
	// SetAside makes the process move the database aside and restart.
	SetAside func()
}

// RefusedDatabase returns the database that keeps a running node from being admitted.
func (c *Controller) RefusedDatabase(node string) (Database, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.mu.applicants[node]
	if a == nil {
		return Database{}, false
	}
	view := c.opts.State.View()
	refusedWhileEmpty := a.Empty && a.verdict.Code != duplicate
	// A join is enough for a removed node without data, provided that it outranks the node's own record of the removal.
	// It does not if the members have lost that record, as in a rollback to snapshots.
	knowsRemoval := view.MemberState(node).Version >= a.Self.Version
	if refusedWhileEmpty || (a.verdict.Code == removed && !a.HasData && knowsRemoval) {
		return Database{}, false
	}
	db := Database{Foreign: a.verdict.Code == foreign || a.verdict.Code == wrongCluster, Address: a.Address}
	if a.HasData && a.Cluster.SameCluster(view.Lineage()) {
		db.Owner = a.Owner
	}
	db.SetAside = func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		a.setAside, a.idle = true, 0
		c.mu.applicants[node] = a
		c.wake.Notify()
	}
	return db, true
}

// Warnings explains why this node, or other running nodes, are not admitted.
func (c *Controller) Warnings() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.quarantine.needsOperator() {
		return []string{c.mu.quarantine.message(c.opts.Self) + c.outageAdvice()}
	}
	var out []string
	for _, node := range slices.Sorted(maps.Keys(c.mu.applicants)) {
		if a := c.mu.applicants[node]; !a.setAside && a.verdict.Code != removed && a.verdict.Code != notMember {
			out = append(out, "the process at "+a.Address+" is refused: "+a.verdict.message(node))
		}
	}
	return out
}
