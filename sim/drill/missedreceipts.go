package drill

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// missedReceiptDrills lists the drills on the receipts that a node fetches after a crash.
func missedReceiptDrills() []Drill {
	return []Drill{
		{"crash-fetches-missed-receipts", oracle.ExactlyOnce, 3, crashFetchesMissedReceipts, withBatchKeyspaces},
	}
}

// missedWrites is the number of writes that restoreWithoutReceipts takes from a node.
const missedWrites = 10

// restoreWithoutReceipts starts n3 from a snapshot that lacks the latest write of some keys. No node has hints for
// these writes, so only the recovery can bring their receipts.
func (s *stage) restoreWithoutReceipts() {
	const keys, rounds = 30, 5
	write := func(keys, round int) {
		for i := range keys {
			s.Write("n1", coordinator.WriteRequest{
				Keyspace: newest, Key: fmt.Appendf(nil, "k%d-%d", s.opts.Seed, i), Value: causal.Value{Bytes: []byte("v")},
				IdempotencyKey: fmt.Sprint(round), Options: coordinator.Options{W: coordinator.QuorumAll},
			})
		}
	}
	s.Wait(10 * time.Second)
	for round := range rounds {
		write(keys, round)
	}
	snapshot := s.Snapshot("n3")
	write(missedWrites, rounds)
	s.Crash("n3", 0)
	s.Restore("n3", snapshot)
	s.Converge()
	if got, want := s.receiptCount("n3"), keys*rounds+missedWrites; got != want {
		s.Errorf("n3 has %d receipts, want %d", got, want)
	}
}

func crashFetchesMissedReceipts(s *stage) {
	var fetched atomic.Int64
	s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		reply, err := r.Send()
		if page, ok := reply.(*wire.ReceiptsPage); ok {
			fetched.Add(int64(len(page.Entries)))
		}
		return reply, err
	})
	s.restoreWithoutReceipts()
	if got := fetched.Load(); got != missedWrites {
		s.Errorf("n3 has fetched %d receipts for %d missed writes", got, missedWrites)
	}
}
