package api

import (
	"time"

	"dynamo/node/api/door"
	"dynamo/node/problem"
)

const (
	// resumeWindow is how long writes are checked after the process resumes from a pause.
	// Writes read during that time may have been sent before or during the pause.
	resumeWindow = 2 * time.Second
	// disconnectTimeout is the time allowed for reading an EOF that has already arrived.
	disconnectTimeout = 20 * time.Millisecond
)

// handleUnlessAbandoned runs the request, but rejects or cancels a write that its client has given up. The client may
// since have sent newer values through another node, and under lww this write would replace them. Or its retry has
// got 412, and this write would take a lock that was freed afterwards.
//
// An orderly close counts only after a pause of this process, because a client that has only closed its sending side
// looks the same.
func (c *request) handleUnlessAbandoned(ctx *requestContext, timeout time.Duration) error {
	conn, resumedWithin := c.http.Conn(), c.server.opts.ResumedWithin
	mayHaveWaited := c.endpoint.isWrite && resumedWithin != nil && resumedWithin(resumeWindow)
	if c.call != nil && c.call.mustGoAlone(mayHaveWaited) {
		return errHandedBack
	}
	if mayHaveWaited && door.Disconnected(conn, min(disconnectTimeout, timeout/4)) {
		return &problem.Error{Code: problem.NotReady, Detail: "the client disconnected while this node was paused", Retryable: true}
	}
	// A single write that has not waited gets its timestamp now, and has a short deadline. The lines of a batch get
	// theirs when they run. Administrative changes are never left half done.
	isSingleWrite, isBatch := ctx.write != nil, c.endpoint.body == bodyBatch
	switch {
	case mayHaveWaited && (isSingleWrite || isBatch):
		defer door.OnDisconnect(conn, ctx.deadline.end)()
	case isBatch:
		defer door.OnReset(conn, ctx.deadline.end)()
	}
	if err := c.acquireSlot(); err != nil {
		return err
	}
	return c.handleWithinBudget()
}
