package undo

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/internal/assert"
)

func TestRedoFailsIfNodesDisagree(t *testing.T) {
	const byNew, byOld, unchanged = `{"outcome":"changed","merges":3}`, `{"outcome":"changed"}`, `{"outcome":"unchanged"}`
	for _, tc := range []struct {
		passes []string
		want   error
	}{
		{[]string{byNew, unchanged}, nil},
		{[]string{byNew, byNew, unchanged}, nil},
		{[]string{byNew, byOld, unchanged}, errNodesDisagree},
		{[]string{byOld, byNew, unchanged}, nil},
		{[]string{byOld, byNew, byOld, unchanged}, errNodesDisagree},
	} {
		sent := 0
		cl, err := client.New(client.Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{
			Transport: clustertest.Interceptor(func(*http.Request) (*http.Response, error) {
				body := io.NopCloser(strings.NewReader(tc.passes[sent]))
				sent++
				return &http.Response{StatusCode: http.StatusOK, Header: http.Header{client.HeaderNode: {"n1"}}, Body: body}, nil
			}),
		}})
		assert.OK(t, err)
		var got Result
		task := Task{Client: cl, Keyspace: "ks", Query: url.Values{"redo_since": {"2"}}, Report: func(r Result) { got = r }}
		assert.OK(t, task.Run(t.Context(), OneKey("k")))
		if got.Key != "k" || !errors.Is(got.Err, tc.want) {
			t.Errorf("%s: got %+v, want the error %v", tc.passes, got, tc.want)
		}
	}
}
