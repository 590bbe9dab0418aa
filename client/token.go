package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// ErrTokenUnavailable reports that Options.TokenFunc has failed. errors.Is also matches its error.
var ErrTokenUnavailable = errors.New("failed to get a token")

// tokenError has no Unwrap method. The function's error may contain an *Error or a network error, which
// would be taken for the outcome of the request.
type tokenError struct{ cause error }

func (e tokenError) Error() string { return fmt.Sprintf("%v: %v", ErrTokenUnavailable, e.cause) }

func (e tokenError) Is(target error) bool {
	return target == ErrTokenUnavailable || target == errNotSent || errors.Is(e.cause, target)
}

// forbiddenRenewalInterval limits how often a 403 renews the token, because a new token rarely has more grants.
const forbiddenRenewalInterval = time.Second

// tokenSource keeps the latest result of Options.TokenFunc.
type tokenSource struct {
	fetch func(context.Context) (string, error)
	// fetching is a lock that is held during fetch. A wait for it can be canceled.
	fetching chan struct{}
	current  atomic.Pointer[string]
	// lastForbidden is when a 403 last caused a renewal, or nil.
	lastForbidden atomic.Pointer[time.Time]
}

func newTokenSource(fetch func(context.Context) (string, error)) *tokenSource {
	return &tokenSource{fetch: fetch, fetching: make(chan struct{}, 1)}
}

// get returns the current token. It fetches one if there is none, or if the current one is refused, the
// result of an earlier call. Concurrent requests with the same refused token cause one fetch.
func (s *tokenSource) get(ctx context.Context, limit *attemptLimit, refused *string) (*string, error) {
	if token := s.current.Load(); token != refused {
		return token, nil
	}
	ctx, cancel := limit.newContext(ctx)
	defer cancel()
	select {
	case s.fetching <- struct{}{}:
		defer func() { <-s.fetching }()
	case <-ctx.Done():
		return nil, tokenError{context.Cause(ctx)}
	}
	if token := s.current.Load(); token != refused {
		return token, nil
	}
	token, err := s.fetch(ctx)
	if err != nil {
		return nil, tokenError{err}
	}
	token = strings.TrimSpace(token)
	if token == "" {
		return nil, tokenError{errors.New("TokenFunc returned an empty token")}
	}
	if err := checkHeader(http.Header{"Authorization": {token}}); err != nil {
		return nil, tokenError{err}
	}
	s.current.Store(&token)
	return &token, nil
}

// shouldRenew reports whether a request whose token got a response with this status is sent again with a new one.
func (s *tokenSource) shouldRenew(status int, token *string) bool {
	if status != http.StatusForbidden {
		return status == http.StatusUnauthorized
	}
	isFetching := len(s.fetching) > 0
	if isFetching || s.current.Load() != token {
		return true
	}
	if last := s.lastForbidden.Load(); last != nil && time.Since(*last) < forbiddenRenewalInterval {
		return false
	}
	s.lastForbidden.Store(new(time.Now()))
	return true
}

// open sends a request and returns the response with its body unread. If the token comes from
// Options.TokenFunc and gets a 401 or 403, it sends the request once more with a new one. That is safe for
// any request, because a node checks the token first. The limit also applies to the body.
func (c *Client) open(ctx context.Context, limit *attemptLimit, endpoint string, r Request) (*http.Response, error) {
	if c.tokens == nil {
		return c.openWithToken(ctx, limit, endpoint, r, c.opts.Token)
	}
	token, err := c.tokens.get(ctx, limit, nil)
	if err != nil {
		return nil, err
	}
	resp, err := c.openWithToken(ctx, limit, endpoint, r, *token)
	if err != nil || !c.tokens.shouldRenew(resp.StatusCode, token) {
		return resp, err
	}
	_ = resp.Body.Close() // the status is all that matters
	token, err = c.tokens.get(ctx, limit, token)
	if err != nil {
		return nil, err
	}
	c.notifyRetry(r.Path, endpoint, endpoint, &Error{Status: resp.StatusCode, Detail: "the token was refused"})
	return c.openWithToken(ctx, limit, endpoint, r, *token)
}
