package client

// This file implements Options.OnNotice. The clients for TypeScript and Python report the same notices.

import (
	"context"
	"errors"
	"strings"
	"sync"

	"dynamo/client/internal/route"
)

// NoticeKind says what a Notice reports. Later releases may add kinds.
type NoticeKind string

const (
	// NoticeRetry reports that a call sends a request again, or that it reads its key again to repeat a write.
	NoticeRetry NoticeKind = "retry"
	// NoticeEndpointAvoided reports that an endpoint has failed or is slow, so that new calls prefer the others.
	NoticeEndpointAvoided NoticeKind = "endpoint_avoided"
	// NoticeEndpointRestored reports that an avoided endpoint has served a call again.
	NoticeEndpointRestored NoticeKind = "endpoint_restored"
	// NoticeConditionDropped reports that an update or a replacement writes without its condition.
	NoticeConditionDropped NoticeKind = "condition_dropped"
)

// Notice describes something that a client does by itself; see Options.OnNotice. Fields that do not apply are empty.
type Notice struct {
	Kind NoticeKind
	// Keyspace and Key are those of the call. A batch, a scan and a watch have no Key. A key can be a secret, such as
	// a session ID, and the text of a network error in Cause contains it too.
	Keyspace, Key string
	// Endpoint is the URL of the endpoint that is avoided or restored, or that had the attempt before a retry.
	Endpoint string
	// NextEndpoint gets the retry.
	NextEndpoint string
	// Cause is nil only for NoticeEndpointRestored.
	Cause error
}

// These are causes of notices for which no attempt has failed.
var (
	errNoResponseYet = errors.New("no response yet")
	errNodeSlow      = errors.New("the other members find the node slow")
)

// notify calls Options.OnNotice, if it is set. It runs the application's code, so the caller must hold no lock.
func (c *Client) notify(n Notice) {
	if c.opts.OnNotice == nil {
		return
	}
	if e, isResponse := n.Cause.(*Error); isResponse {
		n.Cause = new(*e) // the call may still change its error, and the callback may keep the notice
	}
	defer func() { _ = recover() }() // a faulty logger must not end a call, or the process from a background goroutine
	c.opts.OnNotice(n)
}

// notifyRetry reports that the request for path goes to next, after an attempt at previous.
func (c *Client) notifyRetry(path, previous, next string, cause error) {
	n := Notice{Kind: NoticeRetry, Endpoint: previous, NextEndpoint: next, Cause: cause}
	if keyspace, isWatch := strings.CutPrefix(path, "/v1/watch/"); isWatch {
		n.Keyspace = keyspace
	} else if strings.HasPrefix(path, "/v1/kv/") {
		n.Keyspace, n.Key, _ = route.KeyOf(path)
	}
	c.notify(n)
}

// notifyOfOutcome reports whether an attempt, which e has observed, has made the client avoid e or use it again.
func (c *Client) notifyOfOutcome(e *route.Endpoint, o route.Outcome, err error) {
	switch {
	case c.opts.OnNotice == nil, o.IsCanceled, o.LacksToken:
	case o.State != route.StateHealthy:
		c.notifyAvoided(e, err)
	case e.IsSlow():
		c.notifyAvoided(e, errNodeSlow)
	case e.SetReportedAvoided(false):
		c.notify(Notice{Kind: NoticeEndpointRestored, Endpoint: e.URL()})
	}
}

// notifyAvoided reports e once, until it is restored. A client cannot avoid its only endpoint.
func (c *Client) notifyAvoided(e *route.Endpoint, cause error) {
	if len(c.endpoints.All()) > 1 && e.SetReportedAvoided(true) {
		c.notify(Notice{Kind: NoticeEndpointAvoided, Endpoint: e.URL(), Cause: cause})
	}
}

// markSilent records that e has left an attempt without a response for too long.
func (c *Client) markSilent(e *route.Endpoint) {
	e.MarkSilent()
	c.notifyAvoided(e, errNoResponseYet)
}

// attemptLog follows the attempts of one request, batch part or watch, and reports each but the first as a retry. It is
// safe for concurrent use. A nil attemptLog does nothing.
type attemptLog struct {
	client *Client
	mu     struct {
		sync.Mutex
		// endpoint is that of the latest attempt to start or to fail. cause is why another attempt would follow.
		endpoint string
		cause    error
	}
}

// newAttemptLog returns nil without Options.OnNotice.
func (c *Client) newAttemptLog() *attemptLog {
	if c.opts.OnNotice == nil {
		return nil
	}
	return &attemptLog{client: c}
}

func (l *attemptLog) started(endpoint, path string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	previous, cause := l.mu.endpoint, l.mu.cause
	l.mu.endpoint, l.mu.cause = endpoint, errNoResponseYet
	l.mu.Unlock()
	if previous != "" {
		l.client.notifyRetry(path, previous, endpoint, cause)
	}
}

// ended records the outcome of an attempt. That the client has canceled one is no cause of the next.
func (l *attemptLog) ended(endpoint string, err error) {
	if l == nil || err == nil || errors.Is(err, context.Canceled) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.endpoint, l.mu.cause = endpoint, err
}

// itemFailed records why a batch is repeated, although its latest attempt may have had a response.
func (l *attemptLog) itemFailed(err error) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.cause = err
}
