package drill

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

const balancerCheck = "/readyz?quorum=majority"

// rolloutDrills lists the drills on the health checks that a tool waits for while it replaces machines.
func rolloutDrills() []Drill {
	const promise = "a replacement of machines stops before it loses data"
	return []Drill{
		{"new-machine-is-refused", promise, 3, newMachineIsRefused, withWrongFileAtSecondBoot},
		{"founder-is-refused", promise, 3, founderIsRefused, withWrongFileAtSecondBoot},
		{"empty-majority-waits", promise, 3, emptyMajorityWaits, nil},
		{"volume-was-not-mounted", promise, 3, volumeWasNotMounted, nil},
		{"new-machine-is-refilled", promise, 3, newMachineIsRefilled, withInterceptionAndLongContexts},
		{"all-machines-are-refilled", promise, 3, allMachinesAreRefilled, withInterceptionAndLongContexts},
	}
}

// withWrongFileAtSecondBoot makes the handshakes of n1 fail between its second and third boot.
func withWrongFileAtSecondBoot(o *sim.Options) {
	var boots atomic.Int64
	o.Configure = func(machine string) (string, *config.Cluster) {
		file := *o.Config
		if machine == "n1" && boots.Add(1) == 2 {
			file.Name = "misspelled"
		}
		return machine, &file
	}
}

func (s *stage) healthCheck(id, path string) oracle.Response {
	return oracle.Request{Method: http.MethodGet, Path: path}.Send(s.Ctx, s.Cluster, id)
}

// expectCheck expects a health check to fail with the given text, or to pass if that is empty.
func (s *stage) expectCheck(id, path, text string) {
	r := s.healthCheck(id, path)
	if passes := r.Status == http.StatusOK; passes != (text == "") || !strings.Contains(r.Detail, text) {
		s.Errorf("%s of %s: got %v, want the error %q", path, id, r, text)
	}
}

// replaceMachines boots nodes with empty disks, and gives them time to start.
func (s *stage) replaceMachines(ids ...string) {
	s.Stop(ids...)
	for _, id := range ids {
		s.Wipe(id)
		s.Boot(id)
	}
	s.Wait(15 * time.Second)
}

func newMachineIsRefused(s *stage) {
	s.Put(sim.Call{Via: "n1", Keyspace: notes, Key: "k", Value: "v"})
	s.replaceMachines("n1")
	s.Cut([]string{"n1"}, []string{"n2", "n3"})
	s.Wait(4 * time.Second)
	s.Heal()
	for _, path := range []string{"/readyz", "/readyz?synced=true", balancerCheck} {
		s.expectCheck("n1", path, `"misspelled"`)
	}
	s.Stop("n1")
	s.Start("n1")
	s.Expect(notes, "k", "v")
}

func founderIsRefused(s *stage) {
	s.replaceMachines(s.IDs...)
	s.expectCheck("n1", "/readyz", `"misspelled"`)
	s.expectCheck("n2", balancerCheck, `"misspelled"`)
	s.Stop("n1")
	s.Start(s.IDs...)
}

// emptyMajorityWaits gives two nodes empty disks while the third, which has the data, is down.
func emptyMajorityWaits(s *stage) {
	s.Put(sim.Call{Via: "n1", Keyspace: notes, Key: "k", Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}})
	s.Stop("n3")
	s.replaceMachines("n1", "n2")
	s.expectNoCluster("waits for n3,", "n1", "n2")
	s.Start(s.IDs...)
	s.Expect(notes, "k", "v")
}

// volumeWasNotMounted lets n3 show an empty disk to n1, and stop again before n2 does the same.
func volumeWasNotMounted(s *stage) {
	s.Put(sim.Call{Via: "n1", Keyspace: notes, Key: "k", Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}})
	s.Stop(s.IDs...)
	volume := s.Snapshot("n3")
	s.replaceMachines("n1", "n3")
	s.Stop("n3")
	s.Wait(detectionDelay)
	s.replaceMachines("n2")
	s.expectNoCluster("waits for n3,", "n1", "n2")
	s.Restore("n3", volume)
	s.Start(s.IDs...)
	s.Expect(notes, "k", "v")
}

// expectNoCluster expects nodes to be unready for a reason, and to answer no read.
func (s *stage) expectNoCluster(reason string, ids ...string) {
	for _, id := range ids {
		s.expectCheck(id, "/readyz", reason)
		if r := s.healthCheck(id, "/v1/kv/"+notes+"/k?r=1"); r.Status != http.StatusServiceUnavailable {
			s.Errorf("read via %s: got %v, want 503", id, r)
		}
	}
}

func newMachineIsRefilled(s *stage) {
	s.Put(sim.Call{Via: "n1", Keyspace: notes, Key: "k", Value: "v"})
	s.lose(wire.KindObjectsGet, wire.KindObjectsPut)
	s.Wait(deliveryTime)
	s.replaceMachines("n1")
	for range 2 {
		s.expectCheck("n1", balancerCheck, "being refilled from n2, n3")
		s.expectCheck("n1", "/readyz?quorum=true", "")
		s.expectCheck("n2", balancerCheck, "")
		s.Wait(70 * time.Second) // longer than any timeout of the recovery
	}
	// A member that is down does not keep the node from its clients.
	s.Stop("n3")
	s.lose()
	s.Until(time.Minute, "n1 passes the check", func() bool { return s.healthCheck("n1", balancerCheck).Status == http.StatusOK })
}

// allMachinesAreRefilled leaves only two nodes that wait for each other. They still have a quorum for writes.
func allMachinesAreRefilled(s *stage) {
	s.Put(sim.Call{Via: "n1", Keyspace: notes, Key: "k", Value: "v"})
	s.lose(wire.KindTreeCompare)
	s.replaceMachines("n1", "n2")
	s.expectCheck("n1", balancerCheck, "being refilled from n2, n3")
	s.expectCheck("n3", balancerCheck, "")
	s.Stop("n3")
	s.Wait(15 * time.Second)
	s.expectCheck("n1", balancerCheck, "")
}
