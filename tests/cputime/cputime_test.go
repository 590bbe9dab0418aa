package cputime

import (
	"testing"
	"time"
)

type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Errorf(string, ...any) { r.failed = true }

func TestLimit(t *testing.T) {
	r := &recorder{TB: t}
	check := Limit(r, 2*referenceCost)
	<-time.After(10 * referenceCost)
	check("waiting")
	if r.failed {
		t.Error("waiting counts as CPU time")
	}
	var scaled time.Duration
	for range 20 {
		scaled = Scale(t, referenceCost)
	}
	check("computing")
	if !r.failed {
		t.Errorf("20 workloads of at most %v fit into the limit for 2", scaled)
	}
}
