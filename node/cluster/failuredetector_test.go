package cluster

import (
	"context"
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
func TestProbeTimeout(t *testing.T) {
	now := time.Unix(1000, 0)
	h := newFailureDetector(func() time.Time { return now }, true)
	for _, want := range []time.Duration{500, 1000, 2000, 4000, 4000} {
		if got := h.probeTimeout("n2"); got != want*time.Millisecond {
			t.Errorf("%v, want %d ms", got, want)
		}
		h.recordProbe("n2", context.DeadlineExceeded)
	}
	h.recordProbe("n2", nil)
	if got := h.probeTimeout("n2"); got != probeBaseTimeout {
		t.Errorf("%v after an answer, want %v", got, probeBaseTimeout)
	}
	h.recordRTT("n2", 600*time.Millisecond)
	if h.probeTimeout("n2") != 1700*time.Millisecond {
		t.Errorf("with an RTT of 600ms: got %v, want 1.7s", h.probeTimeout("n2"))
	}
}
