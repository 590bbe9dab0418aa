package storm

// A request must not get a 503 if a majority of its key's primaries has been running on intact disks, and
// connected with the coordinator, from a second before the request until its answer. The checker takes that
// from the injected faults, and never from what the nodes report about themselves.
//
// A pause is no definite failure, so it excuses only a request that has waited for most of its timeout. That also
// holds for the requests that are in progress when the pause begins.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node"
	"dynamo/node/coordinator"
	"dynamo/node/jobs"
	"dynamo/node/problem"
	"dynamo/node/sim"
	"dynamo/node/sim/plan"
)

// QuorumIsEnough names the guarantee that this file checks.
const QuorumIsEnough = "a quorum is enough"

const (
	// quorumAge is how long a quorum must have been up before a request.
	quorumAge = time.Second
	// slowStartTime is how long a node may take to start beside a distant or slow member.
	slowStartTime = 4 * time.Second
	// listingInterval is the pause between the listings of listPeriodically.
	listingInterval = 400 * time.Millisecond
)

// refusal is a request that has ended with a 503.
type refusal struct {
	via string
	// name has no key for a listing or a watch, which need a quorum of every partition.
	name  keyName
	began time.Duration
	// timeout is 0 for the default.
	timeout time.Duration
	// needsAll means that the client has asked for all replicas.
	needsAll      bool
	isConditional bool
	// maybeStored is the field of the error, and err its text.
	maybeStored bool
	err         string
}

// quorumState is what the checker knows about the cluster during a refused request.
type quorumState struct {
	// allUp means that every member and every primary is usable. A removed node is a primary until its
	// partitions have moved.
	allUp bool
	// movingFromLost means that partitions are changing their owners, and that a present or former member is not usable.
	movingFromLost bool
	// interrupted means that a node or a link has failed during the request, or that a node has delayed its messages.
	interrupted bool
	// lostPartition means that a move has ended during a round, and that the proposer is no longer a primary.
	lostPartition bool
	// isStartingSlowly means that a node has started just before, and that some member is distant, slow or has failed since.
	isStartingSlowly bool
	// isStartingEmpty means that the coordinator has just started for the first time.
	isStartingEmpty bool
	// isBehindNonVoter means that a primary is catching up after a restart, while another one runs on an intact
	// disk but cannot vote.
	isBehindNonVoter bool
	// timedOutFarAway means that the zones are distant, and that the request has used up its timeout.
	timedOutFarAway bool
	// searchedLogs means that nodes have spent a third of the timeout on asking distant ones for the key's versions.
	searchedLogs bool
	// ownsNothing means that the coordinator is joining or leaving, and has refused the request for that reason.
	ownsNothing bool
}

// exception returns why a refusal is permitted although a quorum is up, or "". This is the whole list.
func (f refusal) exception(s quorumState) string {
	switch {
	case f.needsAll && !s.allUp:
		return "the client has asked for more than a majority"
	case f.maybeStored && (s.interrupted || s.lostPartition):
		return "the node that had claimed the write cannot finish it, and no other can know the outcome"
	case f.isConditional && s.isBehindNonVoter:
		return "a restarted node may be a restored snapshot, so its vote counts only beside those of the running primaries"
	case s.isStartingSlowly:
		return "a start takes a dozen round trips, which with a distant or slow member is more than a second"
	case s.isStartingEmpty && !s.allUp:
		return "an empty node waits for a silent member, which may know that the node has had another disk"
	case f.isConditional && s.timedOutFarAway:
		return "the conditional writes of a key take turns, and between distant zones a few of them exceed the timeout"
	case s.searchedLogs && s.timedOutFarAway:
		return "the writes of a key wait for its merge, which takes round trips for each version that the local log lacks"
	case s.ownsNothing:
		return "a coordinator that is joining or leaving has no partitions, and is not ready"
	case s.movingFromLost:
		return "a moving partition needs a majority of both its old and its new owners"
	case strings.Contains(f.err, string(problem.HistoryUnreachable)) && !s.allUp:
		return "the versions that an exact merge needs are only on a node that is down"
	}
	return ""
}

// uptime records since when nodes and links have been working. It is safe for concurrent use.
type uptime struct {
	sync.Mutex
	// processes has the latest process of each node.
	processes map[string]*node.Node
	// broken has the links that do not work now, and fixedAt the time at which each other link last began to.
	// The link from a node to itself stands for the node.
	broken  map[sim.Link]bool
	fixedAt map[sim.Link]time.Duration
	// paused has the nodes that are paused now, and resumedAt the end of each node's last pause.
	paused    map[string]bool
	resumedAt map[string]time.Duration
	// pausedAt is when a pause last began.
	pausedAt time.Duration
	// bootedAt is when a node last started, and failedAt when a node or a link last stopped working.
	bootedAt, failedAt time.Duration
	// firstBootAt is when each node started with an empty disk, and lastBootAt when it last started.
	firstBootAt, lastBootAt map[string]time.Duration
	// delays is whether some node's messages are late now, and delayedUntil when they last were.
	delays       bool
	delayedUntil time.Duration
	// movingUntil is a second after partitions were last seen moving. A move may end during a request.
	movingUntil time.Duration
	// replaced has the nodes whose disk has lost data, until the cluster has converged.
	replaced map[string]bool
}

func newUptime() *uptime {
	return &uptime{
		processes: map[string]*node.Node{}, fixedAt: map[sim.Link]time.Duration{}, resumedAt: map[string]time.Duration{},
		firstBootAt: map[string]time.Duration{}, lastBootAt: map[string]time.Duration{}, replaced: map[string]bool{},
	}
}

// noteBoot records that a node has started.
func (r *run) noteBoot(id string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	r.uptime.processes[id] = r.c.Node(id)
	r.uptime.bootedAt = r.elapsed()
	r.uptime.lastBootAt[id] = r.elapsed()
	if _, hasStarted := r.uptime.firstBootAt[id]; !hasStarted {
		r.uptime.firstBootAt[id] = r.elapsed()
	}
	r.uptime.fixedAt[sim.Link{From: id, To: id}] = r.elapsed()
}

// noteMoving records whether a node sees partitions moving.
func (r *run) noteMoving(moving bool) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	if moving {
		r.uptime.movingUntil = r.elapsed() + quorumAge
	}
}

// noteStop records that a node is about to stop.
func (r *run) noteStop(id string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	r.uptime.processes[id] = nil // a crash closes the transport while the cluster still lists the node
	r.uptime.failedAt = r.elapsed()
}

// noteFatalError records that a node has just stopped working. Its disk may have had the fault for a while.
func (r *run) noteFatalError() {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	r.uptime.failedAt = r.elapsed()
}

// noteReplacedDisk records that a node's disk is no longer intact.
func (r *run) noteReplacedDisk(id string) {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	r.uptime.replaced[id] = true
}

// noteFilledDisks records that all disks are intact again.
func (r *run) noteFilledDisks() {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	for id := range r.uptime.replaced {
		r.uptime.fixedAt[sim.Link{From: id, To: id}] = r.elapsed()
	}
	clear(r.uptime.replaced)
}

// noteBrokenLinks records which links are cut, and which nodes the active faults keep from working.
func (r *run) noteBrokenLinks(cut []sim.Link) {
	broken := make(map[sim.Link]bool)
	for _, link := range cut {
		broken[link] = true
	}
	paused := make(map[string]bool)
	losesMessages, delays := false, false
	for i := range r.nemesis.active {
		losesMessages = losesMessages || r.plan.Faults[i].Kind == plan.LossyNetwork
	}
	for _, id := range r.existingNodes() {
		hasBadDisk := r.nemesis.damaged[id] || r.hasFault(id, plan.SyncError, plan.ReadError, plan.DiskFull, plan.NoSpace)
		// The delays of a slow node can add up to more than the timeout of a request.
		isLate := r.hasFault(id, plan.Slow, plan.Reorder)
		delays = delays || isLate
		paused[id] = r.hasFault(id, plan.Pause)
		if losesMessages || hasBadDisk || isLate {
			broken[sim.Link{From: id, To: id}] = true
		}
	}
	r.uptime.Lock()
	defer r.uptime.Unlock()
	for link := range r.uptime.broken {
		if !broken[link] {
			r.uptime.fixedAt[link] = r.elapsed()
		}
	}
	for link := range broken {
		if !r.uptime.broken[link] {
			r.uptime.failedAt = r.elapsed()
		}
	}
	for id, isPaused := range paused {
		if r.uptime.paused[id] {
			r.uptime.resumedAt[id] = r.elapsed()
		} else if isPaused {
			r.uptime.pausedAt = r.elapsed()
		}
	}
	r.uptime.paused = paused
	if r.uptime.delays {
		r.uptime.delayedUntil = r.elapsed()
	}
	r.uptime.broken, r.uptime.delays = broken, delays
}

// wasPaused reports whether a node has been paused since a given time.
func (r *run) wasPaused(id string, since time.Duration) bool {
	r.uptime.Lock()
	defer r.uptime.Unlock()
	return r.uptime.paused[id] || r.uptime.resumedAt[id] > since
}

// hasEndedEarly reports whether a node has begun a request for a key, and has given up in the first half of its
// timeout. A node that is starting begins none, so that clients turn to another.
func (r *run) hasEndedEarly(f refusal) bool {
	hasBegun := f.name.key != "" && !strings.Contains(f.err, "is starting")
	return hasBegun && r.elapsed()-f.began < cmp.Or(f.timeout, r.limits.RequestTimeout)/2
}

// wasUp reports whether a node has been running on an intact disk, and connected with via, since a given time.
func (r *run) wasUp(id, via string, since time.Duration) bool {
	u := r.uptime
	u.Lock()
	defer u.Unlock()
	works := func(link sim.Link) bool { return !u.broken[link] && u.fixedAt[link] <= since }
	isRunning := u.processes[id] != nil && u.processes[id] == r.c.Node(id)
	return isRunning && !u.replaced[id] && slicesx.All([]sim.Link{{From: id, To: id}, {From: id, To: via}, {From: via, To: id}}, works)
}

// checkRefusal reports a violation if a quorum was up during the request, and no exception applies.
func (r *run) checkRefusal(f refusal) {
	wasUp := func(id string) bool { return r.wasUp(id, f.via, f.began-quorumAge) }
	usable := func(id string) bool { return wasUp(id) && !r.wasPaused(id, f.began-quorumAge) }
	n := r.c.Node(f.via)
	if n == nil || !usable(f.via) {
		return
	}
	info := n.Cluster().Info()
	r.noteMoving(info.Moving)
	// A removed node stays on the ring until the leader has added one without it.
	var members, removedOwners []string
	for _, m := range info.Members {
		if m.Status != "removed" {
			members = append(members, m.ID)
		} else if m.Replicas > 0 {
			removedOwners = append(removedOwners, m.ID)
		}
	}
	ks, err := n.Keyspaces().Keyspace(f.name.keyspace)
	// The drop may reach a primary in the middle of a forwarded write, and before it reaches via.
	metDrop := f.name.keyspace == fleeting && strings.Contains(f.err, "there is no keyspace")
	isDropped := err != nil || metDrop || strings.Contains(f.err, string(problem.KeyspaceUnknown))
	if isDropped || !slices.Contains(members, f.via) {
		return // the keyspace was dropped, or the node has left
	}
	// Any of these nodes may be the primaries of a listing. The same goes for a key that the node refuses to locate.
	primaries := slices.Concat(members, removedOwners)
	if at, err := n.Requests().Locate(f.name.keyspace, []byte(f.name.key)); err == nil {
		primaries = at.PreferenceList[:min(at.N, len(at.PreferenceList))]
	}
	unusable := len(slicesx.Without(primaries, usable))
	if r.hasEndedEarly(f) {
		unusable = len(slicesx.Without(primaries, wasUp))
	}
	if 2*unusable >= ks.N {
		return
	}
	if f.exception(r.describeQuorum(f, members, primaries, usable)) == "" {
		r.violation(QuorumIsEnough, f.name.String(), "a request via %s at %.3fs got: %s", f.via, f.began.Seconds(), f.err)
	}
}

// describeQuorum returns the state of the cluster during a refused request.
func (r *run) describeQuorum(f refusal, members, primaries []string, usable func(id string) bool) quorumState {
	r.uptime.Lock()
	wasMoving := f.began < r.uptime.movingUntil
	everStarted := slices.Collect(maps.Keys(r.uptime.processes))
	replaced := maps.Clone(r.uptime.replaced)
	followsBoot := f.began-r.uptime.bootedAt < slowStartTime
	followsFirstBoot := f.began-r.uptime.firstBootAt[f.via] < slowStartTime
	wasDelayed := r.uptime.delays || r.uptime.delayedUntil > f.began-quorumAge
	// A late or lost message can cost a start a whole timeout, even if the fault ends just after it was sent.
	lastFaultAt := max(r.uptime.delayedUntil, r.uptime.failedAt, r.uptime.fixedAt[sim.Link{From: f.via, To: f.via}])
	lastFaultAt = max(lastFaultAt, r.uptime.pausedAt, r.uptime.resumedAt[f.via])
	hasSlowMember := r.distant || wasDelayed || lastFaultAt > r.uptime.lastBootAt[f.via]
	waitedForPause := r.uptime.pausedAt >= f.began && !r.hasEndedEarly(f)
	interrupted := wasDelayed || waitedForPause || r.uptime.failedAt >= f.began
	r.uptime.Unlock()

	isCatchingUp := func(id string) bool {
		n := r.c.Node(id)
		return n != nil && usable(id) && (followsBoot || n.Recovering())
	}
	isNonVoter := func(id string) bool { return r.c.Node(id) != nil && !replaced[id] && !usable(id) }
	// After a crash, the start of a voter ends with comparing its proposals.
	isStarting := strings.Contains(f.err, "is starting") || (r.distant && strings.Contains(f.err, "must first compare its proposal"))
	return quorumState{
		allUp:            slicesx.All(slices.Concat(members, primaries), usable),
		movingFromLost:   wasMoving && !slicesx.All(everStarted, usable),
		interrupted:      interrupted,
		lostPartition:    wasMoving && strings.Contains(f.err, "only a primary of the key"),
		isStartingSlowly: followsBoot && hasSlowMember && isStarting,
		isStartingEmpty:  followsFirstBoot && strings.Contains(f.err, "is starting"),
		isBehindNonVoter: slices.ContainsFunc(primaries, isCatchingUp) && slices.ContainsFunc(primaries, isNonVoter),
		timedOutFarAway:  r.distant && r.elapsed()-f.began >= r.limits.RequestTimeout,
		searchedLogs:     r.searches.duration(f.name, f.began) >= r.limits.RequestTimeout/3,
		ownsNothing:      strings.Contains(f.err, "has no partitions yet") || strings.Contains(f.err, "is leaving the cluster"),
	}
}

// checkError calls checkRefusal if the HTTP API would answer err with a 503.
func (r *run) checkError(via string, name keyName, began time.Duration, err error) {
	unavailable := []problem.Code{problem.QuorumUnmet, problem.NotReady, problem.Overloaded, problem.HistoryUnreachable}
	if e, ok := errors.AsType[*problem.Error](err); ok && slices.Contains(unavailable, e.Code) {
		isConditional := strings.Contains(e.Detail, "conditional write")
		r.checkRefusal(refusal{via: via, name: name, began: began, isConditional: isConditional, maybeStored: e.MaybeStored, err: e.Error()})
	}
}

// RoundTrip implements http.RoundTripper for the workloads that use HTTP. It checks their refusals.
func (r *run) RoundTrip(req *http.Request) (*http.Response, error) {
	began := r.elapsed()
	resp, err := r.c.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusServiceUnavailable {
		return resp, err
	}
	body, err := io.ReadAll(resp.Body)
	resp.Body = io.NopCloser(bytes.NewReader(body))

	// The path is /v1/ROUTE/KEYSPACE, or /v1/ROUTE/KEYSPACE/KEY.
	_, path, _ := strings.Cut(strings.TrimPrefix(req.URL.Path, "/v1/"), "/")
	keyspace, key, _ := strings.Cut(path, "/")
	query := req.URL.Query()
	isPurge := req.Method == http.MethodDelete && strings.HasPrefix(req.URL.Path, "/v1/history/")
	timeout, _ := time.ParseDuration(query.Get("timeout")) // 0 if there is none
	r.checkRefusal(refusal{
		via: req.URL.Host, name: keyName{keyspace, key}, began: began, timeout: timeout,
		needsAll:      isPurge || query.Get("r") == "all" || query.Get("w") == "all",
		isConditional: req.Header.Get("If-Match")+req.Header.Get("If-None-Match")+req.Header.Get("If-Unmodified-Since") != "",
		maybeStored:   bytes.Contains(body, []byte(`"maybe_stored":true`)),
		err:           req.Method + " " + req.URL.String() + ": " + strings.TrimSpace(string(body)),
	})
	return resp, err
}

// listPeriodically lists a keyspace through one member after the other, until ctx is done. The prefix matches no
// key, so that the listings repair nothing.
func (r *run) listPeriodically(ctx context.Context, keyspace string) {
	for turn := 0; jobs.Pause(ctx, listingInterval); turn++ {
		ids := r.memberIDs()
		via := ids[turn%len(ids)]
		n := r.c.Node(via)
		if n == nil {
			continue
		}
		r.noteMoving(n.Cluster().Info().Moving)
		began := r.elapsed()
		request, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.limits.RequestTimeout)
		_, err := n.Requests().List(request, coordinator.ListRequest{Keyspace: keyspace, Prefix: []byte("absent"), Limit: 1})
		cancel()
		r.checkError(via, keyName{keyspace: keyspace}, began, err)
	}
}
