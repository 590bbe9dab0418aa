package schema

import "time"

// The protocol of coalesced requests, in which a client sends several calls at once. docs/reference/api.md describes it.
const (
	// MediaCalls is the content type of such a request and of its response.
	MediaCalls = "application/vnd.dynamo.calls"
	// HeaderClock, in the response, is NAME=MILLISECONDS: a reading of a clock that one process of a node has.
	HeaderClock = "X-Dynamo-Clock"
	// HeaderStartBy, in the request, is a list of such readings. A node starts no write after that of its own clock.
	HeaderStartBy = "X-Dynamo-Start-By"
	// MaxCalls and MaxCallsBytes limit the request.
	MaxCalls      = 64
	MaxCallsBytes = 64 << 10
	// EmptyCallsPause is the time between the two parts of the response to a request without calls.
	EmptyCallsPause = 250 * time.Millisecond
)
