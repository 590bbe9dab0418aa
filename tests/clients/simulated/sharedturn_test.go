package simulated

import (
	"context"
	"sync"
	"testing"
	"time"

	"dynamo/node/cluster/peer"
)

func TestBurstOfUpdatesBetweenDistantNodes(t *testing.T) {
	withQuotas(t, 3, func(q quotas) {
		q.addKeyspace("lww", `{"conflict":"lww"}`)
		q.Slow(peer.Faults{MinDelay: 40 * time.Millisecond, MaxDelay: 41 * time.Millisecond}, "n1", "n2", "n3")
		for key, limit := range map[string]time.Duration{"patient": time.Hour, "hurried": 10 * time.Second} {
			c := q.via("n1")
			ctx, cancel := context.WithTimeout(q.t.Context(), limit)
			started := time.Now()
			var writers sync.WaitGroup
			for range 60 {
				writers.Go(func() {
					if r, err := c.Update(ctx, "lww", key, increment); err != nil || r.Inexact != "" {
						t.Errorf("%s: got the mark %q and %v", key, r.Inexact, err)
					}
				})
			}
			writers.Wait()
			cancel()
			took := time.Since(started)
			t.Logf("%s: %v", key, took)
			if took > 10*time.Second {
				t.Errorf("%s: the burst took %v", key, took)
			}
			q.wantCount("lww", key, 60)
		}
	})
}
