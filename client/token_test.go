package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/problem"
)

// The error of a token function says nothing about the request, even if it comes from another Client.
func TestTokenFuncFails(t *testing.T) {
	for _, cause := range []error{&Error{Status: http.StatusNotFound, Code: string(problem.NotFound)}, &Error{Status: http.StatusServiceUnavailable, MaybeStored: true}} {
		calls := 0
		c, err := New(Options{
			Endpoints: []string{"http://a", "http://b"}, HTTP: &http.Client{Transport: &scriptedStreams{}},
			TokenFunc: func(context.Context) (string, error) {
				calls++
				return "", fmt.Errorf("read the session: %w", cause)
			},
		})
		assert.OK(t, err)
		_, errGet := c.Get(t.Context(), "ks", "k", CallOptions{})
		_, errApply := c.Apply(t.Context(), "ks", "k", []byte("{}"), CallOptions{})
		for _, err := range []error{errGet, errApply} {
			if !errors.Is(err, ErrTokenUnavailable) || !errors.Is(err, cause) || MaybeStored(err) {
				t.Errorf("got %v", err)
			}
		}
		if calls != 2 {
			t.Errorf("two requests caused %d calls", calls)
		}
	}
}

// forbidding is a transport that answers 403.
type forbidding struct{}

func (forbidding) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusForbidden, Body: http.NoBody}, nil
}

func TestForbiddenRenewsTheTokenOnceASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		c, err := New(Options{
			Endpoints: []string{"http://a"}, HTTP: &http.Client{Transport: forbidding{}},
			TokenFunc: func(context.Context) (string, error) {
				calls++
				return "token", nil
			},
		})
		assert.OK(t, err)
		for range 30 {
			_, err := c.Get(t.Context(), "ks", "k", CallOptions{})
			if e, ok := errors.AsType[*Error](err); !ok || e.Status != http.StatusForbidden {
				t.Fatalf("got %v", err)
			}
			<-time.After(100 * time.Millisecond)
		}
		if calls != 4 {
			t.Errorf("got %d calls in 3 s, want the first and three renewals", calls)
		}
	})
}
