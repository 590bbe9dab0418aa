package repair

import (
	"context"
	"sync"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// firstResendDelay is how long a resender waits for the first reply. The delay then doubles.
const firstResendDelay = 500 * time.Millisecond

// resender is the Transport of the requests for votes, which change nothing on the peer. Conditional writes wait for
// them, so a lost message must not cost a whole timeout.
type resender struct{ transport Transport }

// Call sends m again while there is no result, and returns the first one. Earlier calls go on, because the peer may
// only be slow.
func (r resender) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	first := make(chan peer.Result[wire.Message], 1)
	for delay := firstResendDelay; ; delay *= 2 {
		calls.Go(func() {
			reply, err := r.transport.Call(ctx, node, m)
			select {
			case first <- peer.Result[wire.Message]{Reply: reply, Err: err}:
			default:
			}
		})
		select {
		case result := <-first:
			return result.Reply, result.Err
		case <-time.After(delay):
		}
	}
}
