package cluster

import (
	"testing"
	"time"
)

// A member is worth a request before its first answer, but does not count as responding.
func TestRespondingNeedsAnAnswer(t *testing.T) {
	s := openIsolatedAs(t, clusterFile(3), "n1")
	if !s.Reachable("n2") || s.Responding("n2") || !s.Responding("n1") {
		t.Error("before any answer, n2 must be reachable, and only n1 responding")
	}
	s.Observe("n2", nil)
	s.RecordRTT("n3", time.Millisecond)
	if !s.Responding("n2") || !s.Responding("n3") {
		t.Error("members that have answered are not responding")
	}
	s.health.down("n3")
	if s.Responding("n3") || !s.AnsweredWithin("n3", time.Hour) {
		t.Error("a member that is down must keep its last answer, and must not be responding")
	}
}

// The RTT is the minimum of the recent response times, so slow responses do not affect it.
func TestMinRTT(t *testing.T) {
	var w minRTT
	if w.shortest() != 0 {
		t.Errorf("without samples: got %v, want 0", w.shortest())
	}
	now := time.Unix(1000, 0)
	for _, step := range []struct {
		after, took, want time.Duration
	}{
		{0, 80 * time.Millisecond, 80 * time.Millisecond},
		{time.Second, 2 * time.Second, 80 * time.Millisecond},
		{time.Second, 40 * time.Millisecond, 40 * time.Millisecond},
		{time.Second, -time.Hour, 40 * time.Millisecond},
		{rttWindow, 300 * time.Millisecond, 40 * time.Millisecond},
		{rttWindow, 310 * time.Millisecond, 300 * time.Millisecond},
	} {
		now = now.Add(step.after)
		w.add(now, step.took)
		if w.shortest() != step.want {
			t.Errorf("after %v: %v, want %v", step.took, w.shortest(), step.want)
		}
	}
}

// The probe timeout grows while the RTT is unknown.
func TestSlowProbesRaiseRTT(t *testing.T) {
	const ms = time.Millisecond
	type answer struct {
		at, took time.Duration
		probe    bool
	}
	probe := func(atMs, tookMs int) answer {
		return answer{time.Duration(atMs) * ms, time.Duration(tookMs) * ms, true}
	}
	request := func(atMs, tookMs int) answer {
		return answer{time.Duration(atMs) * ms, time.Duration(tookMs) * ms, false}
	}
	for _, c := range []struct {
		name    string
		answers []answer
		want    time.Duration
	}{
		{"three slow probes", []answer{probe(1000, 720), probe(2000, 700), probe(3000, 710)}, 700 * ms},
		{"two slow probes", []answer{probe(1000, 700), probe(5000, 700)}, ms},
		{"slow requests", []answer{request(1000, 700), request(3000, 700), request(5000, 700)}, ms},
		{"end of a pause", []answer{probe(4000, 3000), probe(4001, 2000), probe(4002, 1000)}, ms},
		{"fast answer in between", []answer{probe(1000, 700), request(1500, 2), probe(2000, 700), probe(3000, 700)}, ms},
		{"less slow answer in between", []answer{probe(1000, 700), request(1500, 300), probe(2000, 700), probe(3000, 700)}, 300 * ms},
		{"fast again", []answer{probe(1000, 700), probe(2000, 700), probe(3000, 700), request(3100, 5)}, 5 * ms},
	} {
		var w minRTT
		start := time.Unix(1e9, 0)
		w.add(start, ms)
		for _, a := range c.answers {
			if a.probe {
				w.addProbe(start.Add(a.at), a.took)
			} else {
				w.add(start.Add(a.at), a.took)
			}
		}
		if got := w.shortest(); got != c.want {
			t.Errorf("%s: the expected round trip is %v, want %v", c.name, got, c.want)
		}
	}
}
