package sim

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// conditionalPut returns a put to the keyspace "locks" with the value as its idempotency key. It creates the key
// if etag is empty.
func conditionalPut(key, value, etag string) coordinator.WriteRequest {
	return coordinator.WriteRequest{
		Keyspace: "locks", Key: []byte(key), IfMatch: etag, IfNoneMatch: etag == "", IdempotencyKey: value,
		Value: causal.Value{Bytes: []byte(value)},
	}
}

// roundObserver sends conditional writes, and checks where they are decided.
type roundObserver struct {
	h *Harness
	// forwarded is set when a node forwards a write.
	forwarded atomic.Bool
	// drop, if set, selects the requests that get no reply.
	drop atomic.Pointer[func(Request) bool]
}

func observeRounds(h *Harness) *roundObserver {
	o := &roundObserver{h: h}
	h.Intercept(func(ctx context.Context, r Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindChange {
			o.forwarded.Store(true)
		}
		if drop := o.drop.Load(); drop != nil && (*drop)(r) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return r.Send()
	})
	return o
}

// write requires that a write succeeds, on the node that gets it or on another. It returns the new ETag once all
// replicas have had time to store the write.
func (o *roundObserver) write(what, via string, req coordinator.WriteRequest, wantForwarded bool) (etag string) {
	o.h.Helper()
	o.forwarded.Store(false)
	resp, err := o.h.TryWrite(via, req)
	if err != nil {
		o.h.Fatalf("%s: %v", what, err)
	}
	if got := o.forwarded.Load(); got != wantForwarded {
		o.h.Errorf("%s: forwarded is %t, want %t", what, got, wantForwarded)
	}
	o.h.Wait(50 * time.Millisecond)
	return resp.ETag
}

// keysWithSameOwners returns keys of the keyspace "locks" that have the same preference list, and that list.
func keysWithSameOwners(h *Harness, count int) (keys, nodes []string) {
	for i := 0; len(keys) < count; i++ {
		key := fmt.Sprint("k", i)
		at, err := h.Node("n1").Requests().Locate("locks", []byte(key))
		h.Must(err)
		if nodes == nil {
			nodes = at.PreferenceList
		}
		if slices.Equal(at.PreferenceList, nodes) {
			keys = append(keys, key)
		}
	}
	return keys, nodes
}

func interceptable(o Options) Options {
	o.Interceptable = true
	return o
}

func TestWhichWritesGetALocalRound(t *testing.T) {
	simulateFilled(t, interceptable(newOptions(3, 1, locks())), func(t *testing.T, h *Harness) {
		keys, nodes := keysWithSameOwners(h, 3)
		second, third := nodes[1], nodes[2]
		o := observeRounds(h)
		etag := o.write("a create", second, conditionalPut(keys[0], "1", ""), false)
		etag = o.write("an update by the only writer", second, conditionalPut(keys[0], "2", etag), false)
		etag = o.write("an update by a second writer", third, conditionalPut(keys[0], "3", etag), true)
		o.write("a later update by the first writer", second, conditionalPut(keys[0], "4", etag), true)

		req := conditionalPut(keys[1], "1", "")
		req.IdempotencyKey = ""
		o.write("a create without an idempotency key", second, req, true)

		req = conditionalPut(keys[2], "1", "")
		req.W = coordinator.QuorumAll
		o.write("a create with w=all", second, req, true)
	})
}

func TestNoLocalRoundWithDistantPrimaries(t *testing.T) {
	options := interceptable(newOptions(3, 1, locks()))
	options.Way = func(from, to string) time.Duration {
		if from == to {
			return 0
		}
		return 20 * time.Millisecond
	}
	simulateFilled(t, options, func(t *testing.T, h *Harness) {
		keys, nodes := keysWithSameOwners(h, 1)
		observeRounds(h).write("a create", nodes[1], conditionalPut(keys[0], "1", ""), true)
	})
}

// The third primary misses a write, so it takes the key for a new one until it has the promises.
func TestLocalRoundGivesWayAndPauses(t *testing.T) {
	simulateFilled(t, interceptable(newOptions(3, 1, locks())), func(t *testing.T, h *Harness) {
		keys, nodes := keysWithSameOwners(h, 4)
		first, third := nodes[0], nodes[2]
		o := observeRounds(h)
		own := o.write("a create", third, conditionalPut(keys[0], "1", ""), false)

		o.drop.Store(new(func(r Request) bool {
			kind := r.Message.Kind()
			return kind == wire.KindTreeCompare || (kind == wire.KindApply && r.To == third)
		}))
		etag := o.write("a create on the first primary", first, conditionalPut(keys[1], "1", ""), false)
		o.write("an update of a key that seems new", third, conditionalPut(keys[1], "2", etag), true)
		o.drop.Store(nil)

		o.write("a create during the pause", third, conditionalPut(keys[2], "1", ""), true)
		o.write("an update by the only writer during the pause", third, conditionalPut(keys[0], "2", own), false)
		h.Wait(2 * time.Second)
		o.write("a create after the pause", third, conditionalPut(keys[3], "1", ""), false)
	})
}

// The last of five primaries reaches only the first, which reaches all. Its writes must succeed there, both before
// and after the failure detector has noticed.
func TestLocalRoundInAPartialPartition(t *testing.T) {
	ks := locks()
	ks.N, ks.R, ks.W = 5, 3, 3
	simulateFilled(t, interceptable(newOptions(5, 1, ks)), func(t *testing.T, h *Harness) {
		keys, nodes := keysWithSameOwners(h, 4)
		last := nodes[4]
		o := observeRounds(h)
		etag := o.write("a create", last, conditionalPut(keys[0], "1", ""), false)

		h.Cut([]string{last}, nodes[1:4])
		o.write("an update by the only writer", last, conditionalPut(keys[0], "2", etag), true)
		for _, key := range keys[1:] {
			o.write("a create", last, conditionalPut(key, "1", ""), true)
			if _, err := h.TryWrite(nodes[1], conditionalPut(key, "rival", "")); !isCode(err, problem.PreconditionFailed) {
				t.Errorf("a second create of %s: got %v, want precondition_failed", key, err)
			}
			h.Wait(5 * time.Second)
		}
	})
}

var (
	contentionKeys  = flag.Int("contention.keys", 30, "number of keys in TestContentionLeavesNoWriteUndecided")
	contentionDelay = flag.Duration("contention.delay", 2*time.Millisecond, "maximum delay of a message in that test")
)

// Clients race for new keys, and for keys that one node has written. Half of their writes have no idempotency key.
func TestContentionLeavesNoWriteUndecided(t *testing.T) {
	simulateFilled(t, newOptions(3, 1, locks()), func(t *testing.T, h *Harness) {
		h.Network.SetFaults(peer.Faults{MinDelay: *contentionDelay / 10, MaxDelay: *contentionDelay})
		var counts contentionCounts
		for i := range *contentionKeys {
			contend(t, h, i, *contentionDelay, &counts)
			h.Wait(2 * time.Second) // the pause of local rounds ends
		}
		stored, refused, undecided := counts.stored.Load(), counts.refused.Load(), counts.undecided.Load()
		t.Logf("%d writes were stored, %d refused and %d undecided", stored, refused, undecided)
		if stored == 0 || refused == 0 || undecided > 0 {
			t.Error("want stored and refused writes, and no undecided ones")
		}
	})
}

type contentionCounts struct{ stored, refused, undecided atomic.Int64 }

// contend lets two clients of each node write the i-th key four times.
func contend(t *testing.T, h *Harness, i int, maxDelay time.Duration, counts *contentionCounts) {
	key, nodes := fmt.Sprint("k", i), []string{"n1", "n2", "n3"}
	initial := ""
	if i%2 == 0 {
		resp, err := h.TryWrite(nodes[i%3], conditionalPut(key, "first", ""))
		assert.OK(t, err)
		initial = resp.ETag
	}
	var replaced sync.Map // has the ETags that a write has matched
	var clients sync.WaitGroup
	for client := range 2 * len(nodes) {
		clients.Go(func() {
			random := rand.New(rand.NewPCG(uint64(i), uint64(client)))
			via, etag := nodes[client%len(nodes)], initial
			time.Sleep(time.Duration(random.Int64N(int64(3 * maxDelay))))
			for n := range 4 {
				req := conditionalPut(key, fmt.Sprint(client, "-", n), etag)
				if random.IntN(2) == 0 {
					req.IdempotencyKey = ""
				}
				if etag != "" && random.IntN(4) == 0 {
					req.IfMatch = "*"
				}
				resp, err := h.TryWrite(via, req)
				e, _ := errors.AsType[*problem.Error](err)
				switch {
				case err == nil:
					counts.stored.Add(1)
					if _, twice := replaced.LoadOrStore(req.IfMatch, true); twice && req.IfMatch != "*" {
						t.Errorf("two writes of %s have matched the ETag %q", key, req.IfMatch)
					}
				case e != nil && e.MaybeStored:
					counts.undecided.Add(1)
					t.Logf("%s via %s: %v", key, via, err)
				case isCode(err, problem.PreconditionFailed):
					counts.refused.Add(1)
				default:
					t.Errorf("%s via %s: %v", key, via, err)
				}
				if err != nil {
					resp, _ = h.TryGet(Call{Via: via, Keyspace: "locks", Key: key})
				}
				etag = resp.ETag
			}
		})
	}
	clients.Wait()
}
