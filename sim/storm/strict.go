package storm

import (
	"context"
	"fmt"

	"dynamo/sim/history"
)

// strict is a keyspace whose requests use only primaries, so that with R + W > N reads see all
// acknowledged writes. Each key has one writer and many readers. It also has the keys of sloppy.go.
const strict = "strict"

// workStrict reads any client's key, and then writes it if this client owns it.
func (c *client) workStrict(ctx context.Context) {
	if c.rng.IntN(2) == 0 {
		c.workSloppy(ctx)
	}
	writer := c.id
	if c.rng.IntN(2) == 0 {
		writer = fmt.Sprintf("c%d", 1+c.rng.IntN(c.plan.Clients))
	}
	k := keyName{strict, fmt.Sprint(writer, "-", c.rng.IntN(2))}
	r, ok := c.get(ctx, k)
	if missed := history.Missed(c.recorder.history(k), r.began, r.values); ok && missed != "" {
		c.violation(history.Strict, k.String(), "%s read %q after %s was acknowledged", c.id, r.values, missed)
	}
	v := c.uniqueValue()
	if ok && writer == c.id {
		c.put(ctx, k, v, pad(v, 0), r)
	}
}
