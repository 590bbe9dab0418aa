package drill

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// likeDown is the guarantee of hungDiskDrills.
const likeDown = "a member whose disk hangs does no more harm than one that is down"

// hungDiskDrills lists the drills on nodes that keep running although their disks do not return.
func hungDiskDrills() []Drill {
	drill := func(name string, nodes int, play func(*hungDisk)) Drill {
		return Drill{name, likeDown, nodes, func(s *stage) { play(s.newHungDisk()) }, nil}
	}
	return []Drill{
		drill("disk-hangs", 3, diskHangs),
		drill("disk-hangs-beside-fallbacks", 5, diskHangs),
		drill("disk-is-slow", 3, diskIsSlow),
		drill("disk-hangs-during-upload", 12, diskHangsDuringUpload),
		drill("disk-hangs-without-majority", 5, diskHangsWithoutMajority),
		drill("read-hangs", 3, readHangs),
		drill("all-disks-hang", 3, allDisksHang),
	}
}

const (
	// noticeTime is how long a node may take to notice that its disk hangs, and withdrawTime to turn clients away.
	noticeTime   = 2200 * time.Millisecond
	withdrawTime = 4 * time.Second
	// promptly is the time for a request that waits for no timeout.
	promptly = 200 * time.Millisecond
)

// hungDisk is a counter whose first primary, sick, gets a bad disk. That node has the key's queue.
type hungDisk struct {
	*stage
	path, sick string
	// healthy has the other nodes, in the order of the preference list.
	healthy []string
	count   int
}

func (s *stage) newHungDisk() *hungDisk {
	s.Must(oracle.Setup(s.Ctx, s.Cluster, s.IDs, withAncestors))
	s.awaitRecovery(s.IDs...)
	key, nodes := s.pickKey(oracle.Keyspace, 0)
	h := &hungDisk{stage: s, path: "/v1/kv/" + oracle.Keyspace + "/" + key, sick: nodes[0], healthy: nodes[1:]}
	h.increment(h.sick)
	s.Wait(deliveryTime)
	return h
}

// expect sends a request that must get a status within a time.
func (h *hungDisk) expect(via string, q oracle.Request, status int, limit time.Duration) oracle.Response {
	began := h.opts.Now()
	r := q.Send(h.Ctx, h.Cluster, via)
	if took := h.opts.Now().Sub(began); r.Status != status || took > limit {
		h.Errorf("%s %s via %s: got %v after %v, want %d within %v", q.Method, q.Path, via, r, took, status, limit)
	}
	return r
}

func (h *hungDisk) get(via, path string, status int) oracle.Response {
	return h.expect(via, oracle.Request{Method: http.MethodGet, Path: path}, status, promptly)
}

func (h *hungDisk) increment(via string) {
	h.count++
	q := incrementRequest(fmt.Sprint("increment-", h.count))
	q.Path = h.path
	h.expect(via, q, http.StatusNoContent, promptly)
}

// useKey sends an operation, a read and a conditional write.
func (h *hungDisk) useKey(via string) {
	h.increment(via)
	read := h.get(via, h.path, http.StatusOK)
	if want := fmt.Sprintf(`{"count":%d}`, h.count); string(read.Body) != want {
		h.Errorf("via %s: got %s, want %s", via, read.Body, want)
	}
	h.count++
	swap := putRequest(read.Context, h.count)
	swap.Path, swap.IfMatch = h.path, read.ETag
	h.expect(via, swap, http.StatusNoContent, promptly)
}

func (h *hungDisk) upload(via string, limit time.Duration) {
	rules := oracle.Request{Method: http.MethodPut, Path: "/v1/keyspaces/" + oracle.Keyspace + "/resolver", Body: []byte(oracle.Rules + "\n")}
	h.expect(via, rules, http.StatusOK, limit)
}

// expectRecovery ends the fault. The node must serve again within a second.
func (h *hungDisk) expectRecovery() {
	h.HangDisk(h.sick, sim.NoHang)
	h.SlowDisk(h.sick, 0)
	h.Wait(time.Second)
	h.get(h.sick, "/readyz?quorum=majority", http.StatusOK)
	h.expect(h.healthy[0], oracle.Request{Method: http.MethodGet, Path: h.path + "?r=all"}, http.StatusOK, promptly)
	h.useKey(h.sick)
}

// diskHangs hangs the disk of an idle node, which must notice that without any request.
func diskHangs(h *hungDisk) {
	var longPoll sync.WaitGroup
	defer longPoll.Wait()
	longPoll.Go(func() {
		h.expect(h.sick, oracle.Request{Method: http.MethodGet, Path: h.path + "-absent?wait=1m"}, http.StatusServiceUnavailable, detectionDelay+withdrawTime)
	})
	h.Wait(detectionDelay) // the first watch makes each node write
	h.HangDisk(h.sick, sim.HangWrites)
	h.Wait(noticeTime)
	h.expectReported(h.healthy[0])
	h.useKey(h.sick)
	for _, via := range h.healthy {
		h.useKey(via)
	}
	h.expect(h.healthy[0], oracle.Request{Method: http.MethodPut, Path: "/v1/keyspaces/fresh", Body: []byte("{}")}, http.StatusCreated, promptly)
	h.get(h.sick, "/v1/kv/fresh/key", http.StatusServiceUnavailable)
	h.upload(h.healthy[0], promptly)

	h.Wait(withdrawTime - noticeTime)
	if r := h.get(h.sick, h.path, http.StatusServiceUnavailable); r.Code != string(problem.NotReady) {
		h.Errorf("a read via %s: got %v, want not_ready", h.sick, r)
	}
	h.get(h.sick, "/readyz?quorum=majority", http.StatusServiceUnavailable)
	for _, path := range []string{"/healthz", "/readyz", "/readyz?quorum=true", "/v1/cluster"} {
		h.get(h.sick, path, http.StatusOK)
	}
	for _, via := range h.IDs {
		h.expectReported(via)
	}
	h.expectRecovery()
}

// expectReported checks that the health reports via a node name the sick node, and no other.
func (h *hungDisk) expectReported(via string) {
	stalled := slices.DeleteFunc(h.Node(via).Cluster().Health(h.Ctx).Nodes, func(n schema.NodeHealth) bool {
		return n.HealthReport == nil || n.Disk.Stalled == ""
	})
	if len(stalled) != 1 || stalled[0].ID != h.sick {
		h.Errorf("%s reports the stalled disks %+v, want that of %s", via, stalled, h.sick)
	}
}

// diskIsSlow gives a node syncs of 2.5 s. It must not take writes in the first second of each.
func diskIsSlow(h *hungDisk) {
	h.SlowDisk(h.sick, 2500*time.Millisecond)
	h.Wait(noticeTime)
	// A write that needs all replicas must fail at once, as beside a member that is down.
	toAll := oracle.Request{Method: http.MethodPut, Path: "/v1/kv/" + notes + "/all?w=all", Body: []byte("v")}
	for range 30 {
		h.expect(h.healthy[0], toAll, http.StatusServiceUnavailable, promptly)
		h.Wait(300 * time.Millisecond)
	}
	for i := range 30 {
		h.useKey(h.healthy[i%len(h.healthy)])
		h.Wait(300 * time.Millisecond)
	}
	h.get(h.sick, "/readyz?quorum=majority", http.StatusServiceUnavailable)
	h.expectRecovery()
}

// diskHangsDuringUpload sends the module to a node that has not noticed the hang yet. The cluster is so large that
// the uploading node has no other message for it soon.
func diskHangsDuringUpload(h *hungDisk) {
	h.HangDisk(h.sick, sim.HangWrites)
	h.upload(h.healthy[0], noticeTime)
	h.expectRecovery()
}

// diskHangsWithoutMajority stops both fallbacks. The key still has two healthy primaries, but the cluster has no
// healthy majority.
func diskHangsWithoutMajority(h *hungDisk) {
	h.Stop(h.healthy[2:]...)
	h.HangDisk(h.sick, sim.HangWrites)
	h.Wait(withdrawTime)
	h.get(h.sick, "/readyz?quorum=majority", http.StatusOK)
	for _, via := range []string{h.sick, h.healthy[0], h.healthy[1]} {
		h.useKey(via)
	}
}

// readHangs blocks the handler of a GET in the read of a table.
func readHangs(h *hungDisk) {
	h.fillTables(notes)
	h.StartAll()
	h.Wait(detectionDelay)
	h.HangDisk(h.sick, sim.HangReads)
	r := h.expect(h.sick, oracle.Request{Method: http.MethodGet, Path: "/v1/kv/" + notes + "/5"}, http.StatusServiceUnavailable, h.limits.RequestTimeout+promptly)
	if !strings.Contains(r.Detail, "a read is stalled") {
		h.Errorf("the read got %v", r)
	}
	// The node has not withdrawn yet. It must pass a write on before it reads its own copy.
	h.expect(h.sick, oracle.Request{Method: http.MethodDelete, Path: "/v1/kv/" + notes + "/9"}, http.StatusNoContent, promptly)
	h.useKey(h.healthy[0])
	h.expectReported(h.healthy[0])
	h.expectRecovery()
}

// allDisksHang checks that no node withdraws, and that all serve reads.
func allDisksHang(h *hungDisk) {
	for _, id := range h.IDs {
		h.HangDisk(id, sim.HangWrites)
	}
	for range 40 {
		h.Wait(250 * time.Millisecond)
		for _, id := range h.IDs {
			h.get(id, "/readyz?quorum=majority", http.StatusOK)
		}
	}
	for _, id := range h.IDs {
		h.get(id, h.path, http.StatusOK)
		h.get(id, "/v1/kv/"+oracle.Keyspace, http.StatusOK)
	}
	for _, id := range h.healthy {
		h.HangDisk(id, sim.NoHang)
	}
	h.expectRecovery()
}
