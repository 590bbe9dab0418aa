package flaky

import (
	"runtime"
	"testing"
)

var runs int

func TestStable(*testing.T) {}

func TestFlaky(t *testing.T) {
	runs++
	if runs == 4 && runtime.GOMAXPROCS(0) == 8 {
		t.Error("the fourth run with 8 threads fails")
	}
}
