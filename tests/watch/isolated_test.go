package watch

import (
	"errors"
	"net/http"
	"net/url"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

func TestIsolatedNodeRefusesToResume(t *testing.T) {
	c := newCluster(t, 3, nil).start()
	s := open(t, c.Client("n1"), "latest", client.WatchOptions{})
	cursor := s.await(func(e client.Event) bool { return e.Type == client.EventReady }).Cursor
	s.close()

	cut := func(body string) {
		r := client.Request{Method: http.MethodPut, Path: client.Path("debug", "cut"), Body: []byte(body)}
		assert.OK(t, c.Client("n1").JSON(t.Context(), r, nil))
	}
	cut(`{"nodes":["n2","n3"]}`)
	testcluster.Eventually(t, "the isolation of n1", func() error {
		if _, err := c.Client("n1").Do(t.Context(), client.Request{Path: "/readyz", Query: url.Values{"quorum": {"true"}}}); err == nil {
			return errors.New("n1 still has a quorum")
		}
		return nil
	})
	resume := client.Request{Method: http.MethodHead, Path: client.Path("watch", "latest"), Query: url.Values{"since": {cursor}}}
	_, err := c.Client("n1").Do(t.Context(), resume)
	wantRefusal(t, err, http.StatusServiceUnavailable, "")

	_, err = c.Client("n2").Put(t.Context(), "latest", "k", nil, client.CallOptions{})
	assert.OK(t, err)
	open(t, c.Client("n2"), "latest", client.WatchOptions{Since: cursor}).change("k", 1)
	cut(`{"nodes":[]}`)
	open(t, c.Client("n1"), "latest", client.WatchOptions{Since: cursor}).change("k", 1)
}
