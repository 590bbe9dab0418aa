package drill

import (
	"context"
	"net/http"
	"strings"
	"time"

	"dynamo/node/jobs"
	"dynamo/node/sim"
	"dynamo/node/wire"
)

// abandonedDrills check that a node which resumes from a pause drops the writes whose clients give up.
func abandonedDrills() []Drill {
	const promise = "an abandoned attempt takes no lock"
	return []Drill{
		{"creation-is-abandoned", promise, 3, onCounter(withAncestors, creationIsAbandoned), withInterceptionAndLongContexts},
	}
}

// skipTime makes a node's monotonic clock jump by d, which the node takes for a pause of its process.
func (s *stage) skipTime(id string, d time.Duration) {
	s.SetClock(id, 0, float64(d/time.Microsecond))
	s.Wait(time.Microsecond)
	s.SetClock(id, 0, 0)
}

// creationIsAbandoned has a client give up a creation just after the resumed node has begun its round.
func creationIsAbandoned(c *counter) {
	const clientTimeout = 50 * time.Millisecond
	c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	c.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindPrepare {
			jobs.Pause(ctx, 2*clientTimeout)
		}
		return r.Send()
	})
	c.skipTime(c.nodes[0], 1200*time.Millisecond)

	ctx, cancel := context.WithTimeout(c.Ctx, clientTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+c.nodes[0]+c.path, strings.NewReader(`{"count":1}`))
	c.Must(err)
	req.Header.Set("If-None-Match", "*")
	if resp, err := c.RoundTrip(req); err == nil {
		c.Must(resp.Body.Close())
		c.Fatalf("the creation got %d before its client gave up", resp.StatusCode)
	}
	c.Wait(c.limits.RequestTimeout)
	c.get(1, 0)
}
