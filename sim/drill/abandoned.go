package drill

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"dynamo/node/cluster/peer"
)

// abandonedDrills check that a node which resumes from a pause drops the writes whose clients give up.
func abandonedDrills() []Drill {
	const promise = "an abandoned write does not run later"
	return []Drill{
		{"creation-is-abandoned", promise, 3, onCounter(withAncestors, creationIsAbandoned), withLongContexts},
		{"batch-is-abandoned", promise, 3, onCounter(withAncestors, batchIsAbandoned), withLongContexts},
	}
}

// skipTime makes a node's monotonic clock jump by d, which the node takes for a pause of its process.
func (s *stage) skipTime(id string, d time.Duration) {
	s.SetClock(id, 0, float64(d/time.Microsecond))
	s.Wait(time.Microsecond)
	s.SetClock(id, 0, 0)
}

func creationIsAbandoned(c *counter) {
	c.abandonAfterPause(http.MethodPut, c.path, `{"count":1}`, http.Header{"If-None-Match": {"*"}})
}

func batchIsAbandoned(c *counter) {
	operation := base64.StdEncoding.EncodeToString(incrementRequest("").Body)
	line := fmt.Sprintf(`{"op":"update","key":%q,"value_base64":%q}`, path.Base(c.path), operation)
	c.abandonAfterPause(http.MethodPost, path.Dir(c.path), line, http.Header{})
}

// abandonAfterPause sends a write to a node that has just resumed, and gives it up while that node reads the key.
// The key must stay absent.
func (c *counter) abandonAfterPause(method, target, body string, header http.Header) {
	const clientTimeout = 50 * time.Millisecond
	c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	c.Slow(peer.Faults{MinDelay: clientTimeout, MaxDelay: clientTimeout}, c.nodes[0])
	c.skipTime(c.nodes[0], 1200*time.Millisecond)

	ctx, cancel := context.WithTimeout(c.Ctx, clientTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.nodes[0]+target, strings.NewReader(body))
	c.Must(err)
	req.Header = header
	if resp, err := c.RoundTrip(req); err == nil {
		c.Must(resp.Body.Close())
		c.Fatalf("the write got %d before its client gave up", resp.StatusCode)
	}
	c.Wait(c.limits.RequestTimeout)
	c.get(1, 0)
}
