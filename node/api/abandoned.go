package api

import (
	"time"

	"dynamo/node/api/door"
	"dynamo/node/problem"
)

const (
	// resumeWindow is how long hasResumed holds after the process resumes from a pause.
	// Writes read during that time may have been sent before or during the pause.
	resumeWindow = 2 * time.Second
	// disconnectTimeout is the time allowed for reading an EOF that has already arrived.
	disconnectTimeout = 20 * time.Millisecond
)

// handleUnlessAbandoned runs the request, but rejects or cancels a write whose client gives up during a pause of this
// process, or right after it. The client may since have sent newer values through another node, and under lww this
// write would replace them. Or its retry has got 412, and this write would take a lock that was freed afterwards.
//
// A disconnect counts only after a pause, because the check delays the write, and because a client that has only
// closed its sending side looks the same.
func (c *request) handleUnlessAbandoned(ctx *requestContext, timeout time.Duration) error {
	s, conn := c.server, c.http.Conn()
	mayHaveWaited := c.endpoint.isWrite && s.hasResumed()
	if mayHaveWaited && door.Disconnected(conn, min(disconnectTimeout, timeout/4)) {
		return &problem.Error{Code: problem.NotReady, Detail: "the client disconnected while this node was paused", Retryable: true}
	}
	// If a pause begins after this point, the deadline ends a single write before its client gives up. A batch has
	// more time. Administrative changes are never left half done.
	isSingleWrite := ctx.write != nil
	if (isSingleWrite && mayHaveWaited) || c.endpoint.body == bodyBatch {
		stop := door.OnDisconnect(conn, func() {
			if s.hasResumed() {
				ctx.deadline.end()
			}
		})
		defer stop()
	}
	if err := c.acquireSlot(); err != nil {
		return err
	}
	return c.handleWithinBudget()
}

func (s *Server) hasResumed() bool {
	return s.opts.ResumedWithin != nil && s.opts.ResumedWithin(resumeWindow)
}
