package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"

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
