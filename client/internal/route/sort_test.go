package route

import (
	"context"
	"sync"
	"testing"
	"time"
)

// A probe or another request can change an endpoint while the order is computed.
func TestOrderKeepsBadEndpointBehindGoodOne(t *testing.T) {
	for name, setBad := range map[string]func(e *Endpoint, isBad bool){
		"unreachable": func(e *Endpoint, isBad bool) {
			if isBad {
				e.MarkSilent()
			} else {
				e.Observe(KindUntimed, time.Now(), Outcome{HasResponse: true})
			}
		},
		"slow": func(e *Endpoint, isBad bool) {
			e.Observe(KindUntimed, time.Now(), Outcome{HasResponse: true, IsSlow: isBad})
		},
	} {
		t.Run(name, func(t *testing.T) {
			endpoints := New(Options{URLs: []string{"bad", "changing", "good"}})
			bad, changing := endpoints.all[0], endpoints.all[1]
			setBad(bad, true)
			var changes sync.WaitGroup
			defer changes.Wait()
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			changes.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					setBad(changing, i%2 == 0)
				}
			})
			for i := range 100_000 {
				if endpoints.usable(endpoints.all)[0] == bad {
					t.Fatalf("order %d begins with the bad endpoint", i)
				}
			}
		})
	}
}
