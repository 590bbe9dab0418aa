package api

import (
	"time"

	"dynamo/node/api/door"
	"dynamo/node/problem"
)

const (
	// resumeWindow is how long mayBeAbandoned holds after the process resumes from a pause.
	// Writes read during that time may have been sent before or during the pause.
	resumeWindow = 2 * time.Second
	// disconnectTimeout is the time allowed for reading an EOF that has already arrived.
	disconnectTimeout = 20 * time.Millisecond
)

// mayBeAbandoned reports whether the request is a write that may have waited while this process was paused.
func (c *request) mayBeAbandoned() bool {
	resumed := c.server.opts.ResumedWithin
	return c.endpoint.isWrite && resumed != nil && resumed(resumeWindow)
}

// handleUnlessAbandoned rejects a write whose client gave up while this process was paused, and cancels it if the
// client gives up now. The client may since have sent newer values through another node, and under lww this write
// would replace them. Or its retry has got 412, and this write would take a lock that was freed afterwards.
//
// The check runs only after a pause, because it delays the write, and because a client that has only
// closed its sending side looks the same.
func (c *request) handleUnlessAbandoned(ctx *requestContext, timeout time.Duration) error {
	conn := c.http.Conn()
	if door.Disconnected(conn, min(disconnectTimeout, timeout/4)) {
		return &problem.Error{Code: problem.NotReady, Detail: "the client disconnected while this node was paused", Retryable: true}
	}
	if ctx.write != nil { // a batch or an administrative change would be left half done
		defer door.OnDisconnect(conn, ctx.deadline.end)()
	}
	return c.admitAndHandle()
}
