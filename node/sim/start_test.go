package sim

import (
	"testing"
	"time"
)

// A machine that is off does not refuse connections. It must not delay the start of the others.
func TestStartBesideSilentMember(t *testing.T) {
	simulate(t, newOptions(3, 1, locks()), func(t *testing.T, h *Harness) {
		etag := mustVote(h, "n1", "k", "first", "")
		h.Crash("n1", 0)
		h.Cut([]string{"n1", "n2"}, []string{"n3"})
		began := time.Now()
		h.Start("n1")
		mustVote(h, "n1", "k", "second", etag)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the first conditional write succeeded after %v", took)
		}
	})
}
