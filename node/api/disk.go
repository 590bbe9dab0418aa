package api

// This file has what the server does while the node's disk hangs. It refuses new requests, so that clients
// use another node. The handlers of earlier requests may be blocked, so it answers in their place.

import (
	"context"
	"time"

	"dynamo/node/api/door"
	"dynamo/node/base/jobs"
)

// overdueInterval is how often the server looks for blocked handlers while the disk is slow. It also is the
// time that a handler has after its deadline, to send an error of its own.
const overdueInterval = 50 * time.Millisecond

// Disk tells whether the node's disk hangs. Its methods must not block, and its errors are sent to clients.
type Disk interface {
	// Hung returns an error while the node can store nothing.
	Hung() error
	// Withdrawn returns an error while clients must use another node.
	Withdrawn() error
	// BecomesSlow returns a channel that is closed once the other methods may return an error.
	BecomesSlow() <-chan struct{}
}

// healthyDisk is the default of Options.Disk.
type healthyDisk struct{}

func (healthyDisk) Hung() error                  { return nil }
func (healthyDisk) Withdrawn() error             { return nil }
func (healthyDisk) BecomesSlow() <-chan struct{} { return nil }

// checkDisk refuses a request because of the node's disk. Requests that only describe the node or the cluster
// are always served.
func (c *request) checkDisk() error {
	disk := c.server.opts.Disk
	switch {
	case c.endpoint.open:
		return nil
	case c.endpoint.isChange:
		return disk.Hung() // unlike the write of a key, no other node can store it for this one
	case c.endpoint.isWrite || c.keyspace != "":
		return disk.Withdrawn()
	}
	return nil
}

// setPending allows superviseHandlers to answer the request after a deadline.
func (c *request) setPending(deadline time.Time) {
	c.clearPending()
	c.pending = door.Pending{ID: c.id, Deadline: deadline, IsWrite: c.endpoint.isWrite}
	c.publishPending(&c.pending)
}

func (c *request) clearPending() { c.publishPending(nil) }

func (c *request) publishPending(p *door.Pending) {
	if c.call != nil {
		c.call.supervise(p)
		return
	}
	door.SetPending(c.http.Conn(), p)
}

// overdueResponse returns the response to a request whose handler is blocked. hung is the error of Disk.Hung.
func (s *Server) overdueResponse(hung error, p door.Pending) []byte {
	e := asProblem(hung, p.IsWrite)
	e.MaybeStored = p.IsWrite
	return s.rawResponse(&e, p.ID)
}

// superviseHandlers runs until the server stops. While the disk hangs, it answers overdue requests. Once the
// node has withdrawn, it also ends watches and long polls, which might miss changes without any sign.
func (s *Server) superviseHandlers() {
	for {
		select {
		case <-s.base.Done():
			return
		case <-s.opts.Disk.BecomesSlow():
		}
		if err := s.opts.Disk.Hung(); err != nil {
			s.door.AnswerOverdue(overdueInterval, func(p door.Pending) []byte { return s.overdueResponse(err, p) })
		}
		if err := s.opts.Disk.Withdrawn(); err != nil {
			s.watchScope.Swap(s.newWatchScope()).cancel(err)
		}
		jobs.Pause(s.base, overdueInterval)
	}
}

// watchScope is the parent context of the current watches and long polls.
type watchScope struct {
	context context.Context
	cancel  context.CancelCauseFunc
}

func (s *Server) newWatchScope() *watchScope {
	ctx, cancel := context.WithCancelCause(s.draining)
	return &watchScope{ctx, cancel}
}
