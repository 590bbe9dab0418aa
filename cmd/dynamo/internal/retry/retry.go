// Package retry repeats idempotent requests, so that long commands outlast a node's restart.
package retry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"dynamo/client"
)

const (
	minPause, maxPause = 50 * time.Millisecond, 2 * time.Second
	// attemptTimeout limits one attempt. It exceeds a node's default max_timeout, so it expires only
	// if the node is stuck.
	attemptTimeout = 45 * time.Second
)

// Client sends requests that are safe to repeat. It is safe for concurrent use.
type Client struct {
	client  *client.Client
	timeout time.Duration
	// reached is set by the first response. Until then, a connection error is not retried, because
	// the endpoint is probably wrong.
	reached atomic.Bool
}

// New returns a Client that retries a request for timeout after its first failure.
func New(c *client.Client, timeout time.Duration) *Client {
	return &Client{client: c, timeout: timeout}
}

// Do sends a request and returns the body of the response.
func (c *Client) Do(ctx context.Context, r client.Request) ([]byte, error) {
	backoff := c.Backoff()
	for {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		resp, err := c.client.Do(attempt, r)
		cancel()
		e, responded := errors.AsType[*client.Error](err)
		if err == nil || responded {
			c.reached.Store(true)
		}
		if err == nil {
			return resp.Body, nil
		}
		permanent := responded && (e.Status < http.StatusBadGateway || e.Status > http.StatusGatewayTimeout)
		if permanent || !c.reached.Load() || !backoff.Wait(ctx) {
			return nil, err
		}
	}
}

// JSON sends a request with in as its body, and decodes the response into out. Both may be nil.
func (c *Client) JSON(ctx context.Context, r client.Request, in, out any) (err error) {
	if in != nil {
		if r.Body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	body, err := c.Do(ctx, r)
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("decode the response to %s %s: %w", r.Method, r.Path, err)
	}
	return nil
}

// Backoff paces the attempts of one operation.
type Backoff struct {
	timeout, pause time.Duration
	deadline       time.Time
}

// Backoff returns a Backoff with the client's timeout.
func (c *Client) Backoff() *Backoff { return &Backoff{timeout: c.timeout, pause: minPause} }

// Wait pauses after a failure and reports whether to try again.
func (b *Backoff) Wait(ctx context.Context) bool {
	if b.deadline.IsZero() {
		b.deadline = time.Now().Add(b.timeout)
	}
	if !time.Now().Before(b.deadline) {
		return false
	}
	select {
	case <-time.After(b.pause):
		b.pause = min(2*b.pause, maxPause)
		return true
	case <-ctx.Done():
		return false
	}
}
