package drill

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// slowNodeDrills lists the drills on a node whose round trips have grown.
func slowNodeDrills() []Drill {
	const (
		notFelt      = "a slow node costs no more than a dead one"
		createdOnce  = "a key is created once"
		noFalseAlarm = "only a node that alone is slow steps aside"
		quorum       = "a quorum is enough"
	)
	drill := func(name, promise string, nodes int, play func(*slowCluster)) Drill {
		return Drill{name, promise, nodes, func(s *stage) {
			n := s.newSlowCluster()
			defer n.requests.Wait()
			play(n)
		}, withInterceptionAndLongContexts}
	}
	return []Drill{
		drill("node-is-slow", notFelt, 4, nodeIsSlow),
		drill("route-grows-for-good", notFelt, 3, routeGrowsForGood),
		drill("creations-race-beside-slow-node", createdOnce, 3, creationsRaceBesideSlowNode),
		drill("creation-runs-during-hand-over", createdOnce, 3, creationRunsDuringHandOver),
		drill("creations-run-during-return", createdOnce, 3, creationsRunDuringReturn),
		drill("member-misses-hand-over", createdOnce, 5, memberMissesHandOver),
		drill("slow-node-is-needed", quorum, 3, slowNodeIsNeeded),
		drill("slow-node-is-cut-off", quorum, 3, slowNodeIsCutOff),
		drill("slow-node-has-little-time", quorum, 3, slowNodeHasLittleTime),
		drill("slow-node-is-last-resort", quorum, 5, slowNodeIsLastResort),
		drill("node-is-very-slow", quorum, 3, nodeIsVerySlow),
		drill("only-slow-node-has-module", quorum, 3, onlySlowNodeHasModule),
		drill("slow-node-joins-the-others", quorum, 3, slowNodeJoinsTheOthers),
		drill("slow-node-refills-the-others", quorum, 3, slowNodeRefillsTheOthers),
		drill("others-are-slow-too", noFalseAlarm, 5, othersAreSlowToo),
		drill("paused-node-is-not-slow", noFalseAlarm, 3, pausedNodeIsNotSlow),
		drill("node-lacks-processor-time", noFalseAlarm, 3, nodeLacksProcessorTime),
		drill("slowness-moves", noFalseAlarm, 5, slownessMoves),
	}
}

const (
	// handOverTime is the time after which a slow node must no longer be felt, and returnTime that after which a node
	// that has recovered must run its queues.
	handOverTime = 2 * time.Second
	returnTime   = 3 * time.Second
	// trafficInterval is the pause between the writes by which the nodes notice a slow one.
	trafficInterval = 100 * time.Millisecond
)

// slowCluster is a cluster with a strict keyspace, in which the node sick becomes slow.
type slowCluster struct {
	*stage
	// nodes is the preference list of all keys of newKey. sick is its first node, and next the second.
	nodes      []string
	sick, next string
	keys       int
	requests   sync.WaitGroup
}

func (s *stage) newSlowCluster() *slowCluster {
	s.Must(oracle.Setup(s.Ctx, s.Cluster, s.IDs, `{"ancestors":true,"strict":true}`))
	s.awaitRecovery(s.IDs...)
	_, nodes := s.pickKey(oracle.Keyspace, 0)
	n := &slowCluster{stage: s, nodes: nodes, sick: nodes[0], next: nodes[1]}
	n.increment(n.sick, "", promptly)
	n.expectAside("", detectionDelay)
	return n
}

// newKey returns an unused key whose queue is on the sick node.
func (n *slowCluster) newKey() string {
	for {
		n.keys++
		key := fmt.Sprint("key", n.keys)
		at, err := n.Node(n.sick).Requests().Locate(oracle.Keyspace, []byte(key))
		n.Must(err)
		if slices.Equal(at.PreferenceList, n.nodes) {
			return key
		}
	}
}

func (n *slowCluster) slowDown(roundTrip time.Duration, ids ...string) {
	n.Slow(peer.Faults{MinDelay: roundTrip / 2, MaxDelay: roundTrip/2 + time.Millisecond}, ids...)
}

// withdrawn returns the running nodes that tell clients to prefer others.
func (n *slowCluster) withdrawn() []string {
	return slicesx.Filter(n.IDs, func(id string) bool {
		return n.Node(id) != nil && n.Node(id).APIOptions().Prompt() != nil
	})
}

// sendTraffic makes each node write a new key, and lets trafficInterval pass.
func (n *slowCluster) sendTraffic() {
	key := n.opts.Now().Format(time.StampMilli)
	for _, id := range n.IDs {
		if n.Node(id) != nil {
			n.requests.Go(func() {
				_, _ = n.TryPut(sim.Call{Via: id, Keyspace: buffered, Key: key + id, Value: "v"}) // the faults may fail it
			})
		}
	}
	n.Wait(trafficInterval)
	if withdrawn := n.withdrawn(); len(withdrawn) > 1 {
		n.Fatalf("%v are aside at the same time", withdrawn)
	}
}

// expectAside checks for some time that exactly one node is aside, or none if id is "".
func (n *slowCluster) expectAside(id string, period time.Duration) {
	for range period / trafficInterval {
		n.sendTraffic()
		if got := strings.Join(n.withdrawn(), ""); got != id {
			n.Fatalf("the node that is aside is %q, want %q", got, id)
		}
	}
}

// awaitAside waits until a node is aside, or none if id is "".
func (n *slowCluster) awaitAside(id string, limit time.Duration) {
	for range limit / trafficInterval {
		n.sendTraffic()
		if strings.Join(n.withdrawn(), "") == id {
			return
		}
	}
	n.Fatalf("after %v, the nodes that are aside are %q, want %q", limit, n.withdrawn(), id)
}

// handOver slows the sick node down, and waits until the others know that they have its queues.
func (n *slowCluster) handOver(roundTrip time.Duration) {
	n.slowDown(roundTrip, n.sick)
	n.awaitAside(n.sick, time.Second+4*roundTrip)
	n.Wait(roundTrip)
}

func keyPath(key string) string { return "/v1/kv/" + oracle.Keyspace + "/" + key }

// increment sends an operation on a new key, which must succeed within a time.
func (n *slowCluster) increment(via, query string, limit time.Duration) {
	q := incrementRequest("")
	q.Path = keyPath(n.newKey()) + query
	began := n.opts.Now()
	r := q.Send(n.Ctx, n.Cluster, via)
	if took := n.opts.Now().Sub(began); r.Status != http.StatusNoContent || took > limit {
		n.Errorf("an operation via %s: got %v after %v, want 204 within %v", via, r, took, limit)
	}
}

// creation is a PUT without a context that begins after a delay.
type creation struct {
	via     string
	delay   time.Duration
	inBatch bool
}

// race starts creations of a new key in the background. Exactly one must succeed.
func (n *slowCluster) race(creations ...creation) {
	key, companion := n.newKey(), n.newKey()
	n.requests.Go(func() {
		var racers sync.WaitGroup
		errs := make([]error, len(creations))
		for i, c := range creations {
			racers.Go(func() {
				jobs.Pause(n.Ctx, c.delay)
				errs[i] = n.create(c, key, companion, i+1)
			})
		}
		racers.Wait()
		if winners := slicesx.Filter(errs, func(err error) bool { return err == nil }); len(winners) != 1 {
			n.Errorf("the creations %v of %s got the errors %v, want one success", creations, key, errs)
		}
	})
}

// create creates a key. A batch also creates the companion, because a lone line would run by itself.
func (n *slowCluster) create(c creation, key, companion string, count int) error {
	req := coordinator.WriteRequest{
		Keyspace: oracle.Keyspace, Key: []byte(key), Value: causal.Value{Bytes: putRequest("", count).Body, ContentType: "application/json"},
	}
	if c.inBatch {
		second := req
		second.Key = []byte(companion)
		ctx, cancel := context.WithTimeout(n.Ctx, n.limits.MaxTimeout)
		defer cancel()
		if r := n.Node(c.via).Requests().WriteMany(ctx, []coordinator.WriteRequest{req, second}, coordinator.BatchOptions{})[0]; !r.Alone {
			return r.Err
		}
	}
	_, err := n.TryWrite(c.via, req)
	return err
}

// delay holds each request back for the time that f returns.
func (n *slowCluster) delay(f func(sim.Request) time.Duration) {
	n.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		if d := f(r); d > 0 && !jobs.Pause(ctx, d) {
			return nil, ctx.Err()
		}
		return r.Send()
	})
}

// expectWarning checks whether the status of each node names the sick one.
func (n *slowCluster) expectWarning(want bool) {
	for _, id := range n.IDs {
		warnings := strings.Join(n.Node(id).Cluster().Info().Warnings, "\n")
		if strings.Contains(warnings, "node "+n.sick+" is slow") != want {
			n.Errorf("%s has the warnings %q, want one about a slow node: %t", id, warnings, want)
		}
	}
}

// nodeIsSlow follows a hand-over and the return.
func nodeIsSlow(n *slowCluster) {
	const roundTrip = 200 * time.Millisecond
	n.slowDown(roundTrip, n.sick)
	for range handOverTime / trafficInterval {
		n.sendTraffic()
	}
	for _, via := range n.nodes[1:] {
		n.increment(via, "", roundTrip/2)
		n.expectCheck(via, balancerCheck, "")
	}
	n.increment(n.sick, "", 2*roundTrip+promptly)
	n.expectCheck(n.sick, balancerCheck, "more slowly")
	n.expectCheck(n.sick, "/readyz?quorum=true", "")
	n.expectWarning(true)
	n.expectAside(n.sick, returnTime)

	n.ClearSlow()
	n.awaitAside("", returnTime)
	n.Wait(deliveryTime)
	n.expectCheck(n.sick, balancerCheck, "")
	n.expectWarning(false)
}

func routeGrowsForGood(n *slowCluster) {
	n.handOver(200 * time.Millisecond)
	n.Wait(100 * time.Second) // the alert must have time to fire
	n.expectAside(n.sick, time.Second)
	n.Wait(140 * time.Second)
	n.expectAside("", returnTime)
}

// creationsRaceBesideSlowNode has round trips so long that the sick node first takes the others for silent.
func creationsRaceBesideSlowNode(n *slowCluster) {
	n.handOver(500 * time.Millisecond)
	for i := range 20 {
		others := time.Duration(i%4) * 150 * time.Millisecond
		n.race(creation{via: n.sick, inBatch: i%5 == 4}, creation{via: n.next, delay: others}, creation{via: n.nodes[2], delay: others})
		n.sendTraffic()
	}
}

// creationRunsDuringHandOver lets the complaints arrive while a creation is on the sick node, but on no other.
func creationRunsDuringHandOver(n *slowCluster) {
	var isCreating atomic.Bool
	n.delay(func(r sim.Request) time.Duration {
		switch kind := r.Message.Kind(); {
		case kind == wire.KindComplaint && !isCreating.Load():
			return time.Minute
		case kind == wire.KindApply && r.From == n.sick && isCreating.Load():
			return 600 * time.Millisecond
		}
		return 0
	})
	n.slowDown(200*time.Millisecond, n.sick)
	n.expectAside("", detectionDelay)
	isCreating.Store(true)
	n.race(creation{via: n.sick}, creation{via: n.next, delay: 500 * time.Millisecond}, creation{via: n.sick, delay: 400 * time.Millisecond})
	n.awaitAside(n.sick, time.Second)
}

// creationsRunDuringReturn lets the sick node take its queues back while creations are on the next node, but on no other.
func creationsRunDuringReturn(n *slowCluster) {
	n.handOver(200 * time.Millisecond)
	n.ClearSlow()
	n.delay(func(r sim.Request) time.Duration {
		isReplication := r.Message.Kind() == wire.KindApply && r.From == n.next
		isRead := r.Message.Kind() == wire.KindRead && r.From == n.sick && r.To == n.next
		if isReplication || isRead {
			return 70 * time.Millisecond
		}
		return 0
	})
	for range returnTime / (50 * time.Millisecond) {
		n.race(creation{via: n.next}, creation{via: n.sick, delay: 60 * time.Millisecond})
		n.Wait(50 * time.Millisecond)
	}
	n.expectAside("", trafficInterval)
}

// memberMissesHandOver keeps the notices from a node, which goes on sending its writes to the sick one.
func memberMissesHandOver(n *slowCluster) {
	const roundTrip = 200 * time.Millisecond
	uninformed := n.nodes[2]
	n.delay(func(r sim.Request) time.Duration {
		if r.Message.Kind() == wire.KindQueueNotice && r.From == n.sick && r.To == uninformed {
			return time.Minute
		}
		return 0
	})
	n.handOver(roundTrip)
	n.increment(uninformed, "", roundTrip*3/2)
	for i := range 12 {
		n.race(creation{via: uninformed, inBatch: i%2 == 0}, creation{via: n.next, delay: time.Duration(i) * 40 * time.Millisecond})
	}
}

// slowNodeIsNeeded stops the third node. A write that the sick node passed on would take longer than its timeout.
func slowNodeIsNeeded(n *slowCluster) {
	const roundTrip = 500 * time.Millisecond
	n.handOver(roundTrip)
	n.Wait(detectionDelay)
	n.increment(n.sick, "?w=all", 2*roundTrip+promptly)
	n.Crash(n.nodes[2], 0)
	n.sendTraffic()
	n.increment(n.sick, "", n.limits.RequestTimeout) // only the next node knows of the crash
	n.expectCheck(n.next, balancerCheck, "")
	n.awaitAside("", returnTime)
	n.increment(n.sick, "", n.limits.RequestTimeout)
}

func slowNodeIsCutOff(n *slowCluster) {
	n.handOver(500 * time.Millisecond)
	n.Cut(n.nodes[:1], n.nodes[1:])
	n.increment(n.sick, "?w=1", n.limits.RequestTimeout)
	n.awaitAside("", returnTime)
}

// slowNodeHasLittleTime sends a write that needs one round trip on the sick node, and has no time for a second.
func slowNodeHasLittleTime(n *slowCluster) {
	const roundTrip = 400 * time.Millisecond
	n.handOver(roundTrip)
	n.increment(n.sick, "?w=1&timeout=700ms", roundTrip+promptly)
}

// slowNodeIsLastResort fills the disks of the other primaries, which then refuse to coordinate.
func slowNodeIsLastResort(n *slowCluster) {
	n.handOver(200 * time.Millisecond)
	for _, id := range n.nodes[1:3] {
		n.SetFree(id, scarceBytes)
	}
	n.expectAside(n.sick, detectionDelay)
	for _, via := range n.nodes {
		n.increment(via, "?w=1&sloppy=false&timeout=5s", n.limits.MaxTimeout)
	}
}

// nodeIsVerySlow has round trips that exceed the usual timeout of a claim.
func nodeIsVerySlow(n *slowCluster) {
	const roundTrip = 1200 * time.Millisecond
	n.handOver(roundTrip)
	n.expectAside(n.sick, detectionDelay)
	n.increment(n.sick, "?timeout=5s", 2*roundTrip+promptly)
}

// onlySlowNodeHasModule activates a resolver that the others must fetch from the sick node. They have not yet measured
// its new distance, so they take it for silent between its answers.
func onlySlowNodeHasModule(n *slowCluster) {
	n.slowDown(400*time.Millisecond, n.sick)
	rules := strings.Replace(oracle.Rules, "{", `{"unused":"max",`, 1)
	upload := schema.Upload{Module: []byte(rules), Media: "application/json", Check: schema.CheckOff, Alone: true}
	n.requests.Go(func() {
		if _, err := n.Node(n.sick).Resolvers().Upload(n.Ctx, oracle.Keyspace, upload); err != nil {
			n.Errorf("upload: %v", err)
		}
	})
	for range handOverTime / trafficInterval {
		n.sendTraffic()
		q := incrementRequest("")
		q.Path = keyPath(n.newKey()) + "?timeout=5s"
		n.requests.Go(func() {
			if r := q.Send(n.Ctx, n.Cluster, n.next); r.Status != http.StatusNoContent {
				n.Errorf("an operation via %s: got %v, want 204", n.next, r)
			}
		})
	}
}

// slowNodeJoinsTheOthers cuts the link between the other two nodes, each of which then needs the sick one.
func slowNodeJoinsTheOthers(n *slowCluster) {
	n.handOver(200 * time.Millisecond)
	n.Cut(n.nodes[1:2], n.nodes[2:])
	n.awaitAside("", detectionDelay+returnTime)
}

// slowNodeRefillsTheOthers leaves the sick node as the only one that a load balancer uses.
func slowNodeRefillsTheOthers(n *slowCluster) {
	n.Put(sim.Call{Via: n.sick, Keyspace: notes, Key: "k", Value: "v"})
	n.lose(wire.KindTreeCompare)
	n.replaceMachines(n.nodes[1:]...)
	n.expectCheck(n.next, balancerCheck, "being refilled")
	n.slowDown(200*time.Millisecond, n.sick)
	n.expectAside("", detectionDelay)
	n.expectCheck(n.sick, balancerCheck, "")
}

// othersAreSlowToo slows down two nodes, then all, and then only the links of a minority with the sick node.
func othersAreSlowToo(n *slowCluster) {
	const roundTrip = 200 * time.Millisecond
	for _, ids := range [][]string{n.nodes[:2], n.nodes} {
		n.slowDown(roundTrip, ids...)
		n.expectAside("", handOverTime)
		n.ClearSlow()
		n.expectAside("", handOverTime)
	}
	for _, id := range n.nodes[1:3] {
		n.slow(n.sick, id, roundTrip/2, roundTrip/2, 0)
	}
	n.expectAside("", 2*handOverTime)
}

// pausedNodeIsNotSlow has pauses after which several probes are answered at once.
func pausedNodeIsNotSlow(n *slowCluster) {
	for _, pause := range []time.Duration{400 * time.Millisecond, time.Second, 1500 * time.Millisecond} {
		n.Pause(n.sick)
		n.expectAside("", pause)
		// The backlog takes a moment, during which the node answers nothing else promptly.
		n.slowDown(100*time.Millisecond, n.sick)
		n.Resume(n.sick)
		n.expectAside("", trafficInterval)
		n.ClearSlow()
		n.expectAside("", time.Second)
	}
}

// nodeLacksProcessorTime has a short lag, and then a long one.
func nodeLacksProcessorTime(n *slowCluster) {
	lag := func() {
		n.SetClock(n.sick, 0, 1) // at twice the speed, the node's heartbeat seems late
		n.Wait(200 * time.Millisecond)
		n.SetClock(n.sick, 0, 0)
		n.slowDown(200*time.Millisecond, n.sick)
	}
	lag()
	n.expectAside("", handOverTime)
	n.ClearSlow()
	n.expectAside("", time.Second)
	lag()
	n.expectAside("", handOverTime)
	lag()
	n.awaitAside(n.sick, handOverTime)
}

// slownessMoves makes a second node slow just when the first recovers.
func slownessMoves(n *slowCluster) {
	n.handOver(200 * time.Millisecond)
	n.ClearSlow()
	n.slowDown(200*time.Millisecond, n.next)
	n.awaitAside(n.next, 3*returnTime)
}
