package storm

import (
	"slices"
	"sync"
	"time"

	"dynamo/node/model/wire"
)

// logSearches records when nodes have waited for the version logs of distant nodes. It is safe for concurrent use.
type logSearches struct {
	sync.Mutex
	// roundTrips has those of each key, in the order of their ends.
	roundTrips map[keyName][]roundTrip
}

type roundTrip struct{ began, ended time.Duration }

// observeLogSearches returns sim.Options.OnMessage for a run with these latencies, or nil if it has none.
func (r *run) observeLogSearches(latency func(from, to string) time.Duration) func(from, to string, m, request wire.Message) {
	if latency == nil {
		return nil
	}
	s := &r.searches
	s.roundTrips = make(map[keyName][]roundTrip)
	return func(from, to string, _, request wire.Message) {
		search, ok := request.(*wire.History)
		if !ok {
			return
		}
		s.Lock()
		defer s.Unlock()
		name, now := keyName{keyspace: search.Keyspace, key: string(search.Key)}, r.elapsed()
		s.roundTrips[name] = append(s.roundTrips[name], roundTrip{now - 2*latency(from, to), now})
	}
}

// duration returns for how much of the time since a moment a search for the key's versions was in transit.
func (s *logSearches) duration(name keyName, since time.Duration) (total time.Duration) {
	s.Lock()
	defer s.Unlock()
	trips := s.roundTrips[name]
	if len(trips) == 0 {
		return 0
	}
	countedFrom := trips[len(trips)-1].ended
	for _, trip := range slices.Backward(trips) {
		began := max(trip.began, since)
		total += max(min(trip.ended, countedFrom)-began, 0)
		countedFrom = min(countedFrom, began)
	}
	return total
}
