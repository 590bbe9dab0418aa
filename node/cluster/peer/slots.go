package peer

import (
	"sync/atomic"

	"dynamo/node/model/wire"
)

// pollsPerRequest is the limit of pending polls, as a multiple of that of other requests. The default has room for
// a held poll on each of 1,000 keyspaces, beside one for each watch that connects within the default max_watchers.
const pollsPerRequest = 8

// slots counts the pending requests from one node to another. Polls have slots of their own: a node keeps one poll
// open for each watched keyspace, so idle watches would leave none for reads and writes. The zero value is empty.
type slots struct{ requests, polls atomic.Int64 }

// take counts a request, and reports whether it is within the limit. The caller must call release in either case.
func (s *slots) take(kind wire.Kind, maxInflight int) bool {
	if kind == wire.KindPoll {
		return s.polls.Add(1) <= int64(maxInflight)*pollsPerRequest
	}
	return s.requests.Add(1) <= int64(maxInflight)
}

func (s *slots) release(kind wire.Kind) {
	if kind == wire.KindPoll {
		s.polls.Add(-1)
	} else {
		s.requests.Add(-1)
	}
}
