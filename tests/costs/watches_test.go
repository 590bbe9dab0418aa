package costs

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// userKey returns a random key. No short prefix tells such keys apart.
func userKey(user int) []byte {
	return fmt.Appendf(nil, "user:%x", causal.HashOf(fmt.Append(nil, user)))
}

// writeAtOwner sends a write to the first primary of its key, as a client that routes by key does.
func writeAtOwner(h *sim.Harness, req coordinator.WriteRequest) {
	at, err := h.Node("n1").Requests().Locate(req.Keyspace, req.Key)
	h.Must(err)
	h.Write(at.PreferenceList[0], req)
}

// watches are streams and long polls of keys that never change. They end with close, or with the test.
type watches struct {
	h      *sim.Harness
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func newWatches(t *testing.T, h *sim.Harness) *watches {
	w := &watches{h: h}
	w.ctx, w.cancel = context.WithCancel(h.Ctx)
	t.Cleanup(w.close)
	return w
}

// open starts the watch of a prefix.
func (w *watches) open(via, keyspace string, prefix []byte) {
	req, err := http.NewRequestWithContext(w.ctx, http.MethodGet, fmt.Sprintf("http://%s/v1/watch/%s?prefix=%s", via, keyspace, prefix), http.NoBody)
	w.h.Must(err)
	w.wg.Go(func() {
		resp, err := w.h.RoundTrip(req) // it returns at the end of the body
		if w.ctx.Err() == nil {
			w.h.Errorf("a watch via %s has ended: %v, %v", via, resp, err)
		}
	})
	wait(0)
}

// await starts a long poll that makes no reads.
func (w *watches) await(via, keyspace string, key []byte) {
	w.wg.Go(func() {
		if err := w.h.Node(via).Feed().Await(w.ctx, keyspace, key, func() (bool, time.Duration) { return false, 0 }); err != nil {
			w.h.Errorf("long poll of %s: %v", key, err)
		}
	})
}

func (w *watches) close() {
	w.cancel()
	w.wg.Wait()
}
