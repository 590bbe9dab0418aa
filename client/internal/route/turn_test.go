package route

import "testing"

func TestBusyClientKeepsItsEndpointForATurn(t *testing.T) {
	isBusy := true
	e := New(Options{URLs: []string{"a", "b", "c"}, IsBusy: func() bool { return isBusy }})
	for _, wantChanges := range []int{3, 3 * busyTurn} {
		counts, changes, last := map[*Endpoint]int{}, 0, e.Order()[0]
		for range 3 * busyTurn {
			first := e.Order()[0]
			if first != last {
				changes++
			}
			counts[first], last = counts[first]+1, first
		}
		if changes != wantChanges || counts[e.all[0]] != busyTurn || counts[e.all[1]] != busyTurn {
			t.Errorf("busy %t: got %d changes and the shares %v", isBusy, changes, counts)
		}
		isBusy = false
	}
}
