package api

import (
	"context"
	"net"
	"time"

	"dynamo/node/api/door"
	"dynamo/node/jobs"
	"dynamo/node/problem"
)

const (
	// resumeWindow is how long hasResumed holds after the process resumes from a pause.
	// Writes read during that time may have been sent before or during the pause.
	resumeWindow = 2 * time.Second
	// disconnectTimeout is the time allowed for reading an EOF that has already arrived.
	disconnectTimeout = 20 * time.Millisecond
	// resetCheckInterval is the pause between the checks of awaitReset.
	resetCheckInterval = 5 * time.Millisecond
)

// handleUnlessAbandoned runs the request, but rejects or cancels a write that its client has given up. The client may
// since have sent newer values through another node, and under lww this write would replace them. Or its retry has
// got 412, and this write would take a lock that was freed afterwards.
//
// An orderly close counts only after a pause of this process, because a client that has only closed its sending side
// looks the same.
func (c *request) handleUnlessAbandoned(ctx *requestContext, timeout time.Duration) error {
	s, conn := c.server, c.http.Conn()
	mayHaveWaited := c.endpoint.isWrite && s.hasResumed()
	if mayHaveWaited && door.Disconnected(conn, min(disconnectTimeout, timeout/4)) {
		return &problem.Error{Code: problem.NotReady, Detail: "the client disconnected while this node was paused", Retryable: true}
	}
	// A single write that has not waited gets its timestamp now, and has a short deadline. The lines of a batch get
	// theirs when they run. Administrative changes are never left half done.
	isSingleWrite := ctx.write != nil
	if (isSingleWrite && mayHaveWaited) || c.endpoint.body == bodyBatch {
		stop := door.OnDisconnect(conn, func() {
			if s.hasResumed() || awaitReset(ctx, conn) {
				ctx.deadline.end()
			}
		})
		defer stop()
		defer ctx.deadline.end() // stop waits for awaitReset
	}
	if err := c.acquireSlot(); err != nil {
		return err
	}
	return c.handleWithinBudget()
}

// awaitReset reports whether a connection without further input is reset before ctx ends. The Python client, and any
// client with TLS, ends its output in order first.
func awaitReset(ctx context.Context, conn net.Conn) bool {
	for !door.WasReset(conn) {
		if !jobs.Pause(ctx, resetCheckInterval) {
			return false
		}
	}
	return true
}

func (s *Server) hasResumed() bool {
	return s.opts.ResumedWithin != nil && s.opts.ResumedWithin(resumeWindow)
}
