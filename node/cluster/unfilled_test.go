package cluster

import (
	"reflect"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/ring"
)

func TestUnfilledReports(t *testing.T) {
	s := openIsolatedAs(t, clusterFile(3), "n1")
	id := s.View().Keyspaces()[0].ID()
	for _, u := range []Unfilled{
		{[]ring.Partition{3, 1, 3}, []uint64{id}},
		{[]ring.Partition{2}, []uint64{id, id + 1}}, // the second keyspace does not exist
	} {
		assert.OK(t, s.ReportUnfilled(t.Context(), u))
	}
	if got, want := s.View().Unfilled(), (Unfilled{[]ring.Partition{1, 2, 3}, []uint64{id}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	assert.OK(t, s.AcceptLoss(t.Context()))
	if got := s.View().Unfilled(); len(got.Partitions) > 0 {
		t.Errorf("after AcceptLoss: got %v", got)
	}
}
