package forward

import (
	"testing"

	"dynamo/node/problem"
)

// A full disk needs an operator, so no other refusal may hide it, whichever node is asked first.
func TestDiskFullOutranksOtherRefusals(t *testing.T) {
	for _, codes := range [][2]problem.Code{
		{problem.Overloaded, problem.DiskFull},
		{problem.DiskFull, problem.Overloaded},
		{problem.NotReady, problem.DiskFull},
	} {
		var local, forwarded Error
		local.Record(&problem.Error{Code: codes[0]})
		forwarded.Record(&problem.Error{Code: codes[1]})
		local.Add(&forwarded)
		if got := local.ClientError().Code; got != problem.DiskFull {
			t.Errorf("%v: got %s, want disk_full", codes, got)
		}
	}
}
