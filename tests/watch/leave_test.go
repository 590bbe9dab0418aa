package watch

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

func TestLeaveEndsWatchesAndLongPolls(t *testing.T) {
	c := newCluster(t, 4, nil).start()
	// The Go client would hide the end of the stream by reconnecting.
	plain := http.Client{Timeout: 3 * testcluster.Timeout}
	resp, err := plain.Get(c.Node("n4").URL() + client.Path("watch", "latest"))
	assert.OK(t, err)
	defer resp.Body.Close()
	s := open(t, c.Client("n4"), "latest", client.WatchOptions{})
	cursor := s.await(func(e client.Event) bool { return e.Type == client.EventReady }).Cursor
	result := longPoll(t.Context(), t, c.Client("n4"), "never", "5m", "")
	c.awaitMetric(t, "n4", "dynamo_watchers", 3)

	leave := client.Request{Method: http.MethodPost, Path: client.Path("cluster", "leave"), Body: []byte(`{"id":"n4"}`)}
	assert.OK(t, c.Client("n1").JSON(t.Context(), leave, nil))
	result(http.StatusServiceUnavailable)
	events, err := io.ReadAll(resp.Body)
	assert.OK(t, err)
	if strings.Contains(string(events), "event: reset") {
		t.Errorf("the stream has invalidated its cursor:\n%s", events)
	}

	_, err = c.Client("n1").Put(t.Context(), "latest", "k", nil, client.CallOptions{})
	assert.OK(t, err)
	open(t, c.Client("n1"), "latest", client.WatchOptions{Since: cursor}).change("k", 1)
}
