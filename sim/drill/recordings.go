package drill

import (
	"time"

	"dynamo/node/config"
	"dynamo/sim"
	"dynamo/sim/history"
	"dynamo/sim/recorded"
)

// recordingDrills lists a drill for each cluster that a release has left on its disks.
func recordingDrills() (drills []Drill) {
	for _, name := range recorded.Names() {
		play := func(s *stage) {
			r, err := recorded.Load(name)
			s.Must(err)
			s.continueRecording(r)
		}
		drills = append(drills, Drill{"recorded-" + name, history.NotLost, 0, play, nil})
	}
	return drills
}

// continueRecording starts a cluster from the disks of a recording, and runs its steps. The stage has no nodes of its own.
func (s *stage) continueRecording(r *recorded.Recording) {
	file, err := config.Parse(r.Files[recorded.ClusterFile], config.Options{File: recorded.ClusterFile})
	s.Must(err)
	o := s.opts.simOptions(file)
	h := sim.NewHarness(s.Ctx, s.Reporter, sim.New(o))
	defer h.Close()
	h.PlantFiles(file, r.Files)
	for _, n := range file.Nodes {
		h.SetFree(n.ID, ampleBytes)
	}
	// restartAt lets time pass while the nodes are down, which is cheaper than simulating it.
	restartAt := func(at time.Time) {
		h.Stop(h.IDs...)
		for _, id := range h.IDs {
			h.SetClock(id, at.Sub(o.Now()), 0)
		}
		h.Converge()
		h.Wait(detectionDelay)
	}
	restartAt(r.End.Add(time.Minute))
	client := recorded.Client{Transport: h.Cluster, Host: func(id string) string { return id }}
	var delay time.Duration
	for _, step := range r.Steps {
		if step.Delay > delay {
			delay = step.Delay
			restartAt(r.End.Add(delay))
		}
		if err := client.Send(s.Ctx, step); err != nil {
			s.Errorf("%v", err)
		}
	}
}
