package cluster

import (
	"errors"
	"testing"
	"time"
)

func TestFailureDetectorForgetsRemovedMember(t *testing.T) {
	s := openIsolatedAs(t, clusterFile(4), "n1")
	expectForgotten := func(when string) {
		t.Helper()
		s.health.mu.Lock()
		defer s.health.mu.Unlock()
		if _, ok := s.health.mu.members["n4"]; ok {
			t.Errorf("n4 is still tracked %s", when)
		}
	}
	s.RecordRTT("n4", time.Second)
	s.health.down("n2")
	mustDecide(t, s, Remove("n4"))
	expectForgotten("after its removal")

	s.Observe("n4", errors.New("connection refused"))
	s.probe("n4")
	expectForgotten("after a late failure")
	if s.Reachable("n2") {
		t.Error("the failure of n2 was forgotten")
	}
}
