package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/clock"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// fakeCluster simulates the peers and the local replica of the coordinator n1.
type fakeCluster struct {
	Local
	// The local sync returns localErr after localDelay.
	localDelay time.Duration
	localErr   error
	// answers has the reply of each peer. Peers without an entry never reply.
	answers map[string]fakeReply
	// n3 rejects messages that contain rejectKey.
	rejectKey string
	// alive is a node that stays reachable however slow its writes are.
	alive string
	mu    sync.Mutex
	// applied has the values sent to each peer, and timeouts counts its ErrOverdue reports.
	applied  map[string][]string
	timeouts map[string]int
	// bufferedPuts counts the buffered ObjectsPut messages.
	bufferedPuts map[string]int
	wg           sync.WaitGroup
}

type fakeReply struct {
	after time.Duration
	err   error
}

func (s *fakeCluster) View() *cluster.View { return nil }

func (s *fakeCluster) Reachable(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return id == s.alive || s.timeouts[id] < 2
}

func (s *fakeCluster) Distance(string) time.Duration { return 0 }

func (s *fakeCluster) Farness(string) int { return 0 }

func (s *fakeCluster) Observe(id string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, cluster.ErrOverdue) {
		s.timeouts[id]++
	}
}

func (s *fakeCluster) Write(_ context.Context, w []replica.Write, done func(error)) []replica.Result {
	if s.localDelay == 0 {
		done(s.localErr)
	} else {
		s.wg.Go(func() { time.Sleep(s.localDelay); done(s.localErr) })
	}
	o, _ := causal.Object{}.Put(nil, causal.Actor{Seq: 1}, w[0].Value)
	return []replica.Result{{Written: replica.Written{Object: o}}}
}

func (s *fakeCluster) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	var sent [][]byte
	how, ok := s.answers[node]
	switch m := m.(type) {
	case *wire.Apply:
		sent = [][]byte{m.Object}
	case *wire.ObjectsPut:
		if m.Buffered {
			s.mu.Lock()
			s.bufferedPuts[node]++
			s.mu.Unlock()
		}
		for _, e := range m.Entries {
			sent = append(sent, e.Object)
			if node == "n3" && string(e.Key) == s.rejectKey {
				how.err = &problem.Error{Code: "internal"}
			}
		}
	}
	s.mu.Lock()
	for _, b := range sent {
		o, err := causal.DecodeObject(b)
		if err != nil || len(o.Versions) != 1 {
			s.applied[node] = append(s.applied[node], fmt.Sprint(len(o.Versions), " versions, ", err))
		} else {
			s.applied[node] = append(s.applied[node], string(o.Versions[0].Bytes))
		}
	}
	s.mu.Unlock()
	if !ok {
		how.after = time.Hour
	}
	select {
	case <-time.After(how.after):
		return &wire.Ack{}, how.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *fakeCluster) coordinator() *Coordinator { return s.coordinatorOver(s) }

func (s *fakeCluster) coordinatorOver(t Transport) *Coordinator {
	sender, _ := peer.SenderFor(t) // synctest waits for its goroutines
	s.applied, s.timeouts, s.bufferedPuts = map[string][]string{}, map[string]int{}, map[string]int{}
	return New(Settings{
		Expiry: clock.New(time.Now),
		Self:   "n1", Members: s, Transport: t, Sender: sender, Local: s, Flights: replica.NewInflightTracker(1), Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Limits: config.Limits{RequestTimeout: 5 * time.Second}, RandN: func(uint64) uint64 { return 0 },
	})
}

// A write returns at W acknowledgements from different nodes and no later than its deadline,
// whichever replicas fail or are slow.
func TestWriteQuorum(t *testing.T) {
	const ms = time.Millisecond
	failed := fmt.Errorf("%w: input/output error", store.ErrFailed)
	for name, c := range map[string]struct {
		w          int
		owners     int // defaults to 3
		strict     bool
		localDelay time.Duration
		localErr   error
		answers    map[string]fakeReply
		deadline   time.Duration
		// The write must return between earliest and latest.
		earliest, latest time.Duration
		fails            bool
	}{
		"all healthy": {w: 2, localDelay: 5 * ms, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 9 * ms}}, earliest: 5 * ms, latest: 5 * ms},
		"the others are faster than the local disk": {
			w: 2, localDelay: time.Hour, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 2 * ms}}, earliest: 2 * ms, latest: 2 * ms,
		},
		"the local sync fails at once": {
			w: 2, localErr: failed, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 2 * ms}}, earliest: 2 * ms, latest: 4 * ms,
		},
		"the local sync fails when others have acknowledged": {
			w: 2, localDelay: 50 * ms, localErr: failed, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 2 * ms}}, earliest: 2 * ms, latest: 2 * ms,
		},
		"the local sync fails, W=3": {
			w: 3, strict: true, localDelay: 5 * ms, localErr: failed, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 2 * ms}, "n4": {after: ms}},
			earliest: 5 * ms, latest: 10 * ms, fails: true,
		},
		"a fallback replaces the local disk": {
			w: 3, localDelay: 5 * ms, localErr: failed, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 2 * ms}, "n4": {after: ms}}, earliest: 5 * ms, latest: 10 * ms,
		},
		"one acknowledges twice": {
			w: 3, strict: true, localDelay: 5 * ms, answers: map[string]fakeReply{"n2": {after: 260 * ms}}, deadline: 2 * time.Second, earliest: 2 * time.Second, latest: 2 * time.Second, fails: true,
		},
		"a fallback replaces an unresponsive replica": {
			w: 3, localDelay: 5 * ms, answers: map[string]fakeReply{"n2": {after: ms}, "n4": {after: ms}}, earliest: calls.BaseHedgeDelay, latest: calls.BaseHedgeDelay * 3 / 2,
		},
		"an answer long after the usual deadline": {
			w: 3, strict: true, localDelay: 5 * ms, answers: map[string]fakeReply{"n2": {after: ms}, "n3": {after: 9 * time.Second}}, deadline: 20 * time.Second,
			earliest: 9 * time.Second, latest: 9 * time.Second,
		},
		"an answer after the deadline": {
			w: 2, localDelay: 5 * ms, answers: map[string]fakeReply{"n2": {after: 150 * ms}}, deadline: 100 * ms, earliest: 100 * ms, latest: 100 * ms, fails: true,
		},
		"fewer nodes than W":        {w: 3, owners: 2, localDelay: 5 * ms, answers: map[string]fakeReply{"n2": {after: ms}}, earliest: ms, latest: 5 * ms, fails: true},
		"no answer by the deadline": {w: 2, localDelay: 5 * ms, deadline: 600 * ms, earliest: 600 * ms, latest: 600 * ms, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &fakeCluster{localDelay: c.localDelay, localErr: c.localErr, answers: c.answers}
				co := s.coordinator()
				if c.deadline == 0 {
					c.deadline = 5 * time.Second
				}
				ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
				defer cancel()
				p := plan.Plan{List: []string{"n1", "n2", "n3", "n4"}, Owners: 3, W: c.w, Options: plan.Options{Sloppy: !c.strict}, Target: wire.Target{Key: []byte("k")}}
				if c.owners > 0 {
					p.List, p.Owners = p.List[:c.owners], c.owners
				}
				w := replica.Write{Value: causal.Value{Bytes: []byte("v")}}
				began := time.Now()
				_, _, err := co.replicas.StoreAndReplicate(ctx, &p, w)
				if took := time.Since(began); (err != nil) != c.fails || took < c.earliest || took > c.latest {
					t.Errorf("got %v after %v, want a result after %v to %v, error: %t", err, took, c.earliest, c.latest, c.fails)
				}
				if e, ok := errors.AsType[*problem.Error](err); c.fails && (!ok || !e.MaybeStored) {
					t.Errorf("%#v does not say that the write may be stored", err)
				}
				co.Close()
				s.wg.Wait()
				s.mu.Lock()
				defer s.mu.Unlock()
				for node, values := range s.applied {
					for _, v := range values {
						if v != "v" {
							t.Errorf("%s was sent %q, want %q", node, v, "v")
						}
					}
				}
				if n3, responds := c.answers["n3"]; c.owners == 0 && (!responds || n3.after > calls.BaseHedgeDelay) && c.deadline > calls.BaseHedgeDelay && s.timeouts["n3"] == 0 {
					t.Error("n3 was not reported as unresponsive")
				}
			})
		})
	}
}
