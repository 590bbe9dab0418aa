package api

import (
	"time"

	"dynamo/node/api/door"
	"dynamo/node/problem"
)

const (
	// resumeWindow is how long checkAbandoned stays active after the process resumes from a pause.
	// Writes read during that time may have been sent before or during the pause.
	resumeWindow = 2 * time.Second
	// disconnectTimeout is the time allowed for reading an EOF that has already arrived.
	disconnectTimeout = 20 * time.Millisecond
)

// checkAbandoned rejects a write whose client gave up while this process was paused. The client may
// since have sent newer values through another node, and under lww this write would replace them.
//
// The check runs only after a pause, because it delays the write, and because a client that has only
// closed its sending side looks the same.
func (c *request) checkAbandoned() error {
	if resumed := c.server.opts.ResumedWithin; !c.endpoint.isWrite || resumed == nil || !resumed(resumeWindow) {
		return nil
	}
	if door.Disconnected(c.http.Conn(), disconnectTimeout) {
		return &problem.Error{Code: problem.NotReady, Detail: "the client disconnected while this node was paused", Retryable: true}
	}
	return nil
}
