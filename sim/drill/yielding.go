package drill

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// yieldingDrills lists the drills on the pace of a move while clients are active.
func yieldingDrills() []Drill {
	drill := func(name string, play func(*stage)) Drill {
		return Drill{name, "transfers yield to requests", 4, play, func(o *sim.Options) {
			o.Spare = []string{"n4"}
			o.Interceptable = true
		}}
	}
	return []Drill{
		drill("new-node-yields-to-clients", newNodeYieldsToClients),
		drill("vote-cleanup-yields-to-clients", voteCleanupYieldsToClients),
	}
}

// keepBusy reads through some nodes until stop is called. It returns when their throttles have noticed that.
func (s *stage) keepBusy(ids ...string) (stop func()) {
	ctx, cancel := context.WithCancel(s.Ctx)
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() {
			for jobs.Pause(ctx, 20*time.Millisecond) {
				_, _ = s.TryGet(sim.Call{Via: id, Keyspace: notes, Key: "busy"}) // only its latency matters
			}
		})
	}
	jobs.Pause(ctx, 2*time.Second)
	return func() {
		cancel()
		wg.Wait()
	}
}

// beginEndlessMove replaces n3 with n4. The move cannot end before the next call of Intercept.
func (s *stage) beginEndlessMove() {
	s.block(wire.KindBacklog)
	s.join("n4", "n3")
	s.Until(time.Minute, "partitions move", func() bool { return s.Node("n4").Cluster().Info().Moving })
	s.Wait(time.Second)
}

func (s *stage) transferRate(id string) uint64 {
	reply, err := s.Node(id).Handle(s.Ctx, s.otherThan(id), &wire.MoveProgress{})
	s.Must(err)
	return reply.(*wire.MoveProgressReply).Rate
}

func newNodeYieldsToClients(s *stage) {
	idleRate := s.transferRate("n1")
	stop := s.keepBusy("n1")
	defer stop()
	s.beginEndlessMove()
	for range 6 {
		if got, busyRate := s.transferRate("n4"), s.transferRate("n1"); got > 4*busyRate || busyRate == idleRate {
			s.Errorf("n4 may fetch %d bytes a second, while n1 has clients and allows itself %d", got, busyRate)
			return
		}
		s.Wait(time.Second)
	}
	stop()
	s.Until(time.Minute, "n4 has the full rate again", func() bool { return s.transferRate("n4") == idleRate })
}

// voteCleanupYieldsToClients makes conditional writes during a move. Each leaves votes, which take a round to remove.
func voteCleanupYieldsToClients(s *stage) {
	const writes, window = 300, 100 * time.Millisecond
	s.Wait(10 * time.Second)
	s.beginEndlessMove()
	for i := range writes {
		s.Write("n1", coordinator.WriteRequest{
			Keyspace: notes, Key: fmt.Append(nil, i), Value: causal.Value{Bytes: []byte("v")}, IfNoneMatch: true,
		})
	}
	defer s.keepBusy(s.IDs...)()
	var rounds atomic.Int64
	s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindComplete {
			rounds.Add(1)
		}
		return r.Send()
	})
	var total, peak int64
	for waited := time.Duration(0); total < writes && waited < time.Minute; waited += window {
		s.Wait(window)
		n := rounds.Swap(0)
		total += n
		peak = max(peak, n)
	}
	if total < writes || peak > writes/3 {
		s.Errorf("%d writes were followed by %d rounds, of which %d ran within %v", writes, total, peak, window)
	}
}
