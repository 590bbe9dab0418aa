package sim

import (
	"testing"
	"time"
)

// A machine that is off does not refuse connections, nor does one whose replies are lost. It must not delay the
// start of the others.
func TestStartBesideSilentMember(t *testing.T) {
	for name, silence := range map[string]func(h *Harness){
		"off":     func(h *Harness) { h.Cut([]string{"n1", "n2"}, []string{"n3"}) },
		"one-way": func(h *Harness) { h.CutLinks(Link{From: "n3", To: "n1"}, Link{From: "n3", To: "n2"}) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, newOptions(3, 1, locks()), func(t *testing.T, h *Harness) {
				etag := mustVote(h, "n1", "k", "first", "")
				h.PowerCut("n1", "n2", "n3")
				silence(h)
				began := time.Now()
				h.Boot("n3")
				h.Start("n1", "n2")
				mustVote(h, "n1", "k", "second", etag)
				if took := time.Since(began); took > time.Second {
					t.Errorf("the first conditional write succeeded after %v", took)
				}
			})
		})
	}
}

// After a power failure, the machines start one after the other. The first has no majority, so it waits a second
// for the silent member. It must not wait for it again in the later steps of its start.
func TestStaggeredStartBesideSilentMember(t *testing.T) {
	for _, delay := range []time.Duration{100 * time.Millisecond, 300 * time.Millisecond, 700 * time.Millisecond, 1100 * time.Millisecond, 2500 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			simulate(t, newOptions(3, 1, locks()), func(t *testing.T, h *Harness) {
				etag := mustVote(h, "n1", "k", "first", "")
				h.PowerCut("n1", "n2")
				h.Pause("n3")
				defer h.Resume("n3")
				h.Boot("n1")
				time.Sleep(delay)
				began := time.Now()
				h.Start("n1", "n2")
				mustVote(h, "n1", "k", "second", etag)
				if took := time.Since(began); took > max(time.Second, 1500*time.Millisecond-delay) {
					t.Errorf("the first conditional write succeeded after %v", took)
				}
			})
		})
	}
}
