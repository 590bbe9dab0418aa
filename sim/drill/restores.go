package drill

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"dynamo/node/schema"
	"dynamo/sim/oracle"
)

// restoreDrills check the horizon of a restored keyspace. The tests of the command restore real backups.
func restoreDrills() []Drill {
	return []Drill{
		counterDrill("retries-after-restore", retriesAfterRestore, withLongContexts),
		counterDrill("restore-point-only-rises", restorePointOnlyRises, withLongContexts),
	}
}

// recordRestorePoint sends the step of a restore that says up to which time the backup has writes.
func (c *counter) recordRestorePoint(via int, age time.Duration) {
	step := schema.RestoreRequest{Step: schema.RestoreHorizon, ID: "point", Horizon: c.opts.Now().Add(-age)}
	c.MustDo(c.Node(c.nodes[via]).Backups().Restore(c.Ctx, oracle.Keyspace, step))
}

// expectHorizon checks the status of every node. It allows for the time that the drill's requests take.
func (c *counter) expectHorizon(want time.Duration) {
	for _, id := range c.nodes {
		info := c.Node(id).Cluster().Info()
		i := slices.IndexFunc(info.Horizons, func(h schema.KeyspaceHorizon) bool { return h.Keyspace == oracle.Keyspace })
		got := time.Duration(info.Horizons[i].Seconds) * time.Second
		if (got-want).Abs() > 3*time.Second || info.Horizons[i].ShortenedBy != "" {
			c.Errorf("%s has the horizon %+v, want %v without a lack of space", id, info.Horizons[i], want)
		}
	}
}

// retriesAfterRestore repeats each kind of write, singly and in a batch, with first attempts before and after the
// restore point. The point is so recent that no lack of space could shorten the horizon as far.
func retriesAfterRestore(c *counter) {
	const point, before, after = time.Minute, 70 * time.Second, 40 * time.Second
	c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	c.send(0, incrementRequest("known"), http.StatusNoContent)
	c.recordRestorePoint(0, point)
	c.expectHorizon(point)
	c.send(1, retried(incrementRequest("known"), before), http.StatusNoContent)

	read := c.read(0, 1)
	conditional, replacement := putRequest("", 7), putRequest(read.Context, 7)
	conditional.IfMatch, replacement.Replace = read.ETag, true
	for i, q := range []oracle.Request{
		incrementRequest(""), countDocument(1, 1, ""), putRequest(read.Context, 7), putRequest("", 7), conditional, replacement,
		{Method: http.MethodPatch, ContentType: "application/merge-patch+json", Body: []byte(`{"note":1}`)},
		{Method: http.MethodDelete, Context: read.Context},
		{Method: http.MethodDelete},
	} {
		q.IdempotencyKey, q.RetryAge = fmt.Sprint("old-", i), before
		c.expectTooLate(i%3, q)
		if r := c.sendAlone(i%3, q); r.Code != "retry_too_late" {
			c.Errorf("%s %s in a batch: got %v, want retry_too_late", q.Method, q.Body, r)
		}
	}
	c.expectTooLate(0, retried(putRequest(read.Context, 7), before))
	// The age is rounded down, so this attempt may have come before the point.
	c.expectTooLate(0, retried(incrementRequest("close"), point-time.Second))
	c.get(1, 1)

	c.send(1, retried(incrementRequest("later-1"), after), http.StatusNoContent)
	c.sendAlone(2, retried(incrementRequest("later-2"), after))
	c.get(0, 3)
}

// restorePointOnlyRises records points in several orders, and one from a clock that was a day ahead.
func restorePointOnlyRises(c *counter) {
	c.recordRestorePoint(0, 3*time.Hour)
	c.expectHorizon(c.limits.SettleAfter)
	point := c.opts.Now().Add(-10 * time.Minute)
	c.recordRestorePoint(1, 10*time.Minute)
	c.split() // the other nodes would send the later point back
	c.recordRestorePoint(0, 20*time.Minute)
	c.expectHorizon(c.opts.Now().Sub(point))
	c.heal()
	c.Wait(detectionDelay)

	c.recordRestorePoint(0, -24*time.Hour)
	c.Wait(20 * time.Second)
	c.expectHorizon(20 * time.Second)
	c.expectTooLate(1, retried(incrementRequest("old"), 30*time.Second))
	c.send(1, retried(incrementRequest("new"), 5*time.Second), http.StatusNoContent)
}
