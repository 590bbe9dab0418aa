package storm

// This file records what the nemesis has done to nodes and links, for the checker in availability.go.

import (
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/assembly"
	"dynamo/sim"
	"dynamo/sim/plan"
)

const (
	// hangNoticeTime is how long a node may take to notice that its disk hangs. An idle node probes it every second.
	hangNoticeTime = 2200 * time.Millisecond
	// slowNoticeTime is the same for a slow disk, on which the node must also have asked the others for their health.
	slowNoticeTime = 3 * time.Second
)

// uptime records since when nodes and links have been working. It is safe for concurrent use.
type uptime struct {
	sync.Mutex
	// nodes has every node that has started, and has not left the cluster.
	nodes map[string]*nodeUptime
	// broken has the links that do not work now, and fixedAt the time at which each other link last began to.
	// The link from a node to itself stands for the node.
	broken  map[sim.Link]bool
	fixedAt map[sim.Link]time.Duration
	// hasFailed is set once any node or link has stopped working.
	hasFailed bool
	// movingUntil is a second after partitions were last seen moving. A move may end during a request.
	movingUntil time.Duration
	// forgotAt is when a former member was last removed from nodes. An earlier request may still depend on it.
	forgotAt time.Duration
	// recreation lasts from the drop of the keyspace fleeting until all nodes have the new one.
	recreation period
	// faults has the time during which each fault was active, by its index in the plan.
	faults map[int]period
	// changedResolvers are the keyspaces whose resolver a fault has begun to change.
	changedResolvers []string
}

// nodeUptime is the record of one node.
type nodeUptime struct {
	// process is nil after the node has stopped.
	process *assembly.Node
	// boots counts its starts, the last of which was at bootedAt.
	boots    int
	bootedAt time.Duration
	// joinedAt is when the operator last asked the cluster to add it. A new node cannot finish its start before that.
	joinedAt time.Duration
	// failedAt is when the node, or one of its links, last stopped working. For a disk that hangs, it is when the
	// node must have noticed that.
	failedAt time.Duration
	// late is the time during which its messages were delayed.
	paused, late, hung period
	// isReplaced means that its disk has lost data, and that the cluster has not converged since.
	isReplaced bool
}

// period is the latest time during which a condition held.
type period struct {
	isOpen       bool
	began, ended time.Duration
}

// update records whether the condition holds now, and reports whether it has just begun to.
func (p *period) update(holds bool, now time.Duration) (begins bool) {
	begins = holds && !p.isOpen
	if begins {
		p.began = now
	}
	if p.isOpen {
		p.ended = now
	}
	p.isOpen = holds
	return begins
}

// since reports whether the condition has held at any time after t.
func (p period) since(t time.Duration) bool { return p.isOpen || (p.ended > 0 && p.ended > t) }

func newUptime() *uptime {
	return &uptime{nodes: map[string]*nodeUptime{}, fixedAt: map[sim.Link]time.Duration{}, faults: map[int]period{}}
}

func selfLink(id string) sim.Link { return sim.Link{From: id, To: id} }

// node returns a copy of a node's record, which is zero if the node has not started.
func (u *uptime) node(id string) nodeUptime {
	u.Lock()
	defer u.Unlock()
	if n := u.nodes[id]; n != nil {
		return *n
	}
	return nodeUptime{}
}

// failLocked records that a node, or a link of it, stops working at a given time.
func (u *uptime) failLocked(id string, at time.Duration) {
	u.hasFailed = true
	if n := u.nodes[id]; n != nil {
		n.failedAt = max(n.failedAt, at)
	}
}

// noteBoot records that a node has started.
func (r *run) noteBoot(id string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	if r.uptime.nodes[id] == nil {
		r.uptime.nodes[id] = &nodeUptime{}
	}
	n := r.uptime.nodes[id]
	n.process, n.bootedAt = r.c.Node(id), r.elapsed()
	n.boots++
	n.hung.update(false, r.elapsed()) // the new process has to notice a hang by itself
	r.uptime.fixedAt[selfLink(id)] = r.elapsed()
}

// noteJoin records that the operator is about to add a node.
func (r *run) noteJoin(id string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	if n := r.uptime.nodes[id]; n != nil {
		n.joinedAt = r.elapsed()
	}
}

// noteStop records that a node is about to stop.
func (r *run) noteStop(id string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	r.uptime.failLocked(id, r.elapsed())
	if n := r.uptime.nodes[id]; n != nil {
		n.process = nil // a crash closes the transport while the cluster still lists the node
	}
}

// forgetFormerMembers is called when all moves have ended, so that no partition depends on these nodes any more.
func (r *run) forgetFormerMembers() {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	for id := range r.uptime.nodes {
		if r.members.lost[id] {
			delete(r.uptime.nodes, id)
			r.uptime.forgotAt = r.elapsed()
		}
	}
}

// noteFatalError records that a node has just stopped working. Its disk may have had the fault for a while.
func (r *run) noteFatalError(id string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	r.uptime.failLocked(id, r.elapsed())
}

// noteMoving records whether a node sees partitions moving. That counts only in a plan that moves them.
func (r *run) noteMoving(moving bool) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	if moving && r.plan.MovesPartitions() {
		r.uptime.movingUntil = r.elapsed() + quorumAge
	}
}

// noteRecreation records the start or the end of the recreation of the keyspace fleeting.
func (r *run) noteRecreation(isUnderWay bool) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	r.uptime.recreation.update(isUnderWay, r.elapsed())
}

// noteResolverChange records that a keyspace is about to get another resolver.
func (r *run) noteResolverChange(keyspace string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	r.uptime.changedResolvers = append(r.uptime.changedResolvers, keyspace)
}

// noteReplacedDisk records that a node's disk is no longer intact.
func (r *run) noteReplacedDisk(id string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	if n := r.uptime.nodes[id]; n != nil {
		n.isReplaced = true
	}
}

// noteFilledDisks records that all disks are intact again.
func (r *run) noteFilledDisks() {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	for id, n := range r.uptime.nodes {
		if n.isReplaced {
			n.isReplaced = false
			r.uptime.fixedAt[selfLink(id)] = r.elapsed()
		}
	}
}

// noteBrokenLinks records which links are cut, and which nodes the active faults keep from working.
func (r *run) noteBrokenLinks(cut []sim.Link) {
	broken := make(map[sim.Link]bool)
	for _, link := range cut {
		broken[link] = true
	}
	losesMessages := false
	for i := range r.nemesis.active {
		losesMessages = losesMessages || r.plan.Faults[i].Kind == plan.LossyNetwork
	}
	u, now := r.uptime, r.elapsed()
	u.Lock()
	defer u.Unlock()
	for i := range r.plan.Faults {
		active := u.faults[i]
		active.update(r.nemesis.active[i], now)
		u.faults[i] = active
	}
	for id, n := range u.nodes {
		n.paused.update(r.hasFault(id, plan.Pause), now)
		// The delays of a slow node can add up to more than the timeout of a request.
		n.late.update(r.hasFault(id, plan.Slow, plan.Reorder), now)
		if n.hung.update(r.hasFault(id, plan.HangKinds()...), now) {
			u.failLocked(id, now+r.noticeTime(id))
		}
		hasBadDisk := r.nemesis.damaged[id] || r.hasFault(id, plan.SyncError, plan.ReadError, plan.DiskFull, plan.NoSpace)
		if losesMessages || hasBadDisk || n.late.isOpen || n.hung.isOpen {
			broken[selfLink(id)] = true
		}
		u.hasFailed = u.hasFailed || n.paused.isOpen
	}
	for link := range u.broken {
		if !broken[link] {
			u.fixedAt[link] = now
		}
	}
	for link := range broken {
		if !u.broken[link] {
			u.failLocked(link.From, now)
			u.failLocked(link.To, now)
		}
	}
	u.broken = broken
}

// noticeTime returns how long a node may take to notice the fault of its disk.
func (r *run) noticeTime(id string) time.Duration {
	if r.hasFault(id, plan.SlowDisk) {
		return slowNoticeTime
	}
	return hangNoticeTime
}

// wasUp reports whether a node has been running on an intact disk, and connected with via, since a given time.
func (r *run) wasUp(id, via string, since time.Duration) bool {
	n, u := r.uptime.node(id), r.uptime
	u.Lock()
	defer u.Unlock()
	works := func(link sim.Link) bool { return !u.broken[link] && u.fixedAt[link] <= since }
	isRunning := n.process != nil && n.process == r.c.Node(id)
	return isRunning && !n.isReplaced && slicesx.All([]sim.Link{selfLink(id), {From: id, To: via}, {From: via, To: id}}, works)
}

// hadTroubleSince reports whether any node has failed, paused or been slow since a given time.
func (u *uptime) hadTroubleSince(t time.Duration) bool {
	return slices.ContainsFunc(u.ids(), func(id string) bool {
		n := u.node(id)
		return n.failedAt > t || n.late.since(t) || n.paused.since(t) || n.hung.since(t)
	})
}

// wasReconnectedAfter reports whether a link from a node to another has begun to work again after a given time.
func (u *uptime) wasReconnectedAfter(id string, t time.Duration) bool {
	ids := u.ids()
	u.Lock()
	defer u.Unlock()
	return slices.ContainsFunc(ids, func(to string) bool { return to != id && u.fixedAt[sim.Link{From: id, To: to}] > t })
}

// ids lists the nodes that have started, and have not left the cluster.
func (u *uptime) ids() []string {
	u.Lock()
	defer u.Unlock()
	return slices.Sorted(maps.Keys(u.nodes))
}
