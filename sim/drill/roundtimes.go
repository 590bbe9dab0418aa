package drill

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

const (
	// syncTime is much longer than a near round trip, as on a network disk. That is the worst case for a short round.
	syncTime      = 2 * time.Millisecond
	nearRoundTrip = 200 * time.Microsecond
	farRoundTrip  = 100 * time.Millisecond
	// timedWrites is the number of writes over which a time is averaged.
	timedWrites = 6
	// ceilingLifetime is more than the time after which a promise needs a sync.
	ceilingLifetime = 5500 * time.Millisecond
)

// roundTimeDrills compare the time of conditional writes with short and with long rounds, on n1, n2 and n3.
func roundTimeDrills() []Drill {
	drill := func(name string, roundTrip, thirdRoundTrip time.Duration) Drill {
		var allowsShort, hasProposed atomic.Bool
		play := func(s *stage) {
			(&roundTimer{stage: s, allowsShort: &allowsShort, hasProposed: &hasProposed, roundTrip: roundTrip}).compare()
		}
		return Drill{name, "a short round is no slower than a long one", 3, play, func(o *sim.Options) {
			withInterceptionAndLongContexts(o)
			switchRounds(o, &allowsShort)
			o.OnMessage = func(_, _ string, m, _ wire.Message) {
				if m.Kind() == wire.KindPropose {
					hasProposed.Store(true)
				}
			}
			o.Way = func(from, to string) time.Duration {
				switch {
				case from == to:
					return 0
				case from == "n3" || to == "n3":
					return thirdRoundTrip / 2
				}
				return roundTrip / 2
			}
		}}
	}
	return []Drill{
		drill("round-times-near", nearRoundTrip, nearRoundTrip),
		drill("round-times-far", farRoundTrip, farRoundTrip),
		drill("round-times-far-and-farther", farRoundTrip, 2*farRoundTrip),
		drill("round-times-near-and-far", nearRoundTrip, farRoundTrip),
	}
}

// roundTimer is a running drill that times conditional writes. n1 has the queues of their keys.
type roundTimer struct {
	*stage
	allowsShort *atomic.Bool
	// hasProposed is set when an early proposal is delivered.
	hasProposed *atomic.Bool
	// roundTrip is that between n1 and n2.
	roundTrip time.Duration
	keys      int
}

// timedCase is a situation in which writes are timed.
type timedCase struct {
	name string
	// begin, if set, starts a fault. write returns the time that its i-th write has taken.
	begin func()
	write func(i int) time.Duration
}

func (t *roundTimer) cases() []timedCase {
	create := func(int) time.Duration { return t.timed("n1", t.creation(t.newKey()), "") }
	overwrite := func(key string) coordinator.WriteRequest {
		req := t.creation(key)
		req.IfNoneMatch, req.IfMatch = false, "*"
		return req
	}
	return []timedCase{
		{"healthy", nil, create},
		{"idle", nil, func(i int) time.Duration {
			t.Wait(ceilingLifetime)
			return create(i)
		}},
		{"refused", nil, func(int) time.Duration {
			return t.timed("n1", t.creation(t.keyMissedBy("")), problem.PreconditionFailed)
		}},
		{"stale proposer, refused", nil, func(int) time.Duration {
			return t.timed("n1", t.creation(t.keyMissedBy("n1")), problem.PreconditionFailed)
		}},
		{"stale proposer, stored", nil, func(int) time.Duration { return t.timed("n1", overwrite(t.keyMissedBy("", "n1")), "") }},
		{"stale peer", nil, func(int) time.Duration { return t.timed("n1", overwrite(t.keyMissedBy("", "n2")), "") }},
		{"stale peer, and the other loses messages", nil, func(i int) time.Duration {
			key := t.keyMissedBy("", "n2")
			create(i) // n3 votes again
			t.Wait(3 * farRoundTrip)
			t.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
				if r.Message.Kind() == wire.KindPropose && r.To == "n3" {
					return nil, errLost()
				}
				return r.Send()
			})
			defer t.refuse(0, "")
			return t.timed("n1", overwrite(key), "")
		}},
		{"race", nil, func(i int) time.Duration { return t.race(i, "n1", "n2", "n3") }},
		{"race of two queues", func() { t.refuse(wire.KindChange, "n1") }, func(i int) time.Duration { return t.race(i, "n1", "n2") }},
		{"slow disk of a peer", func() { t.SlowDisk("n3", 20*syncTime) }, create},
		{"slow disk of the proposer", func() { t.SlowDisk("n1", 20*syncTime) }, create},
		{"slow link", func() { t.Slow(peer.Faults{MinDelay: 20 * time.Millisecond, MaxDelay: 20 * time.Millisecond}, "n3") }, create},
		{"full disk of a peer", func() {
			t.SetFree("n3", scarceBytes)
			t.Wait(detectionDelay)
		}, func(i int) time.Duration {
			t.hasProposed.Store(false)
			took := create(i)
			// The first write shows that n3 abstains. Later, the cleanup of votes makes n1 forget that.
			if i == 1 && t.hasProposed.Load() {
				t.Errorf("a write had a short round, although n3 had just abstained")
			}
			return took
		}},
		{"peer is cut off", func() { t.Cut([]string{"n3"}, []string{"n1", "n2"}) }, create},
	}
}

func (t *roundTimer) compare() {
	t.awaitRecovery(t.IDs...)
	t.Network.SetFaults(peer.Faults{MinDelay: time.Microsecond, MaxDelay: 2 * time.Microsecond})
	t.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	cases := t.cases()
	var times [2][]time.Duration
	hadShortRound := make(map[string]bool)
	for i, allowsShort := range []bool{true, false} {
		t.allowsShort.Store(allowsShort)
		t.endFaults()
		for _, c := range cases {
			t.hasProposed.Store(false)
			times[i] = append(times[i], t.measure(c))
			if t.hasProposed.Load() {
				hadShortRound[c.name] = true
			}
		}
	}
	for i, c := range cases {
		short, long := times[0][i], times[1][i]
		line := fmt.Sprintf("%s: %v with short rounds, %v with long ones", c.name, short, long)
		if t.opts.Summary != nil {
			t.opts.Summary(line)
		}
		limit := long + long/50 // background syncs delay some writes
		switch {
		case t.roundTrip == farRoundTrip && (c.name == "healthy" || c.name == "idle"):
			limit = long * 7 / 10
		case strings.HasPrefix(c.name, "race") && !hadShortRound[c.name]:
			continue // the nodes have chosen long rounds in both runs, so the times differ only by chance
		case strings.HasPrefix(c.name, "race"):
			limit = long + long/4 // the pauses after lost rounds are random
		}
		if short > limit {
			t.Errorf("%s", line)
		}
	}
}

// measure returns the average time of a case's writes. It leaves out the first, from which the nodes learn of a fault.
func (t *roundTimer) measure(c timedCase) (average time.Duration) {
	t.Wait(ceilingLifetime) // so that the same writes raise the ceilings in each run
	t.awaitHalfSecond()
	if c.begin != nil {
		c.begin()
		defer t.endFaults()
	}
	for i := range 1 + timedWrites {
		took := c.write(i)
		if i > 0 {
			average += took / timedWrites
		}
		t.Wait(3 * farRoundTrip)
	}
	return average
}

// awaitHalfSecond waits for the middle of a second, so that the writes of both runs keep the same distance from periodic jobs. Beside
// a full disk, a cleanup round begins with each second, and a write that meets it waits for its syncs.
func (t *roundTimer) awaitHalfSecond() {
	now := t.opts.Now()
	t.Wait(now.Truncate(time.Second).Add(3 * time.Second / 2).Sub(now))
}

// endFaults ends all faults, and lets n1 forget them.
func (t *roundTimer) endFaults() {
	t.refuse(0, "")
	t.Heal()
	t.ClearSlow()
	t.SetFree("n3", ampleBytes)
	for _, id := range t.IDs {
		t.SlowDisk(id, syncTime)
	}
	t.Wait(detectionDelay)
	for range 30 {
		t.timed("n1", t.creation(t.newKey()), "")
	}
}

// refuse makes a node refuse one kind of request. No node is repaired meanwhile.
func (t *roundTimer) refuse(kind wire.Kind, node string) {
	t.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if copiesData(r) || (r.Message.Kind() == kind && r.To == node) {
			return nil, &problem.Error{Code: problem.NotReady, Detail: "drill: refused", Retryable: true}
		}
		return r.Send()
	})
}

func (t *roundTimer) newKey() string {
	for {
		t.keys++
		if key, nodes := t.pickKey(notes, t.keys); nodes[0] == "n1" {
			return key
		}
	}
}

func (t *roundTimer) creation(key string) coordinator.WriteRequest {
	t.keys++
	id := fmt.Sprint("request-", t.keys)
	return coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: []byte(id)}, IfNoneMatch: true, IdempotencyKey: id}
}

// keyMissedBy returns a new key that has had one plain write for each argument. All nodes but that one have stored it.
func (t *roundTimer) keyMissedBy(nodes ...string) string {
	defer t.refuse(0, "")
	put := sim.Call{Via: "n3", Keyspace: notes, Key: t.newKey()}
	for i, missedBy := range nodes {
		t.refuse(wire.KindApply, missedBy)
		put.Value = fmt.Sprint("plain-", i)
		put.Token = t.Put(put)
		t.Wait(3 * farRoundTrip)
	}
	return put.Key
}

// timed returns how long a write takes. It must fail with the code, or succeed if that is empty.
func (t *roundTimer) timed(via string, req coordinator.WriteRequest, want problem.Code) time.Duration {
	began := t.opts.Now()
	if _, err := t.TryWrite(via, req); codeOfError(err) != want {
		t.Errorf("%s via %s: got %v, want %q", req.Key, via, err, want)
	}
	return t.opts.Now().Sub(began)
}

func codeOfError(err error) problem.Code {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*problem.Error](err); ok {
		return e.Code
	}
	return problem.Internal
}

// race creates a key through several nodes, each later than the one before by a part of a step that grows with i. It returns the average
// time of the requests.
func (t *roundTimer) race(i int, nodes ...string) time.Duration {
	// The pause of local rounds ends, and a write renews the ceilings.
	t.Wait(ceilingLifetime)
	t.timed("n1", t.creation(t.newKey()), "")
	t.Wait(3 * farRoundTrip)
	key := t.newKey()
	var total, winners atomic.Int64
	var clients sync.WaitGroup
	for turn := range nodes {
		via, req := nodes[(turn+i)%len(nodes)], t.creation(key)
		clients.Go(func() {
			ctx, cancel := context.WithTimeout(t.Ctx, t.limits.MaxTimeout) // two distant queues may outbid each other for seconds
			defer cancel()
			began := t.opts.Now()
			_, err := t.Node(via).Requests().Write(ctx, req)
			total.Add(int64(t.opts.Now().Sub(began)))
			if err == nil {
				winners.Add(1)
			} else if codeOfError(err) != problem.PreconditionFailed {
				t.Errorf("%s via %s: %v", key, via, err)
			}
		})
		t.Wait(time.Duration(i) * (t.roundTrip + syncTime) / timedWrites)
	}
	clients.Wait()
	if winners.Load() != 1 {
		t.Errorf("%d clients have created %s", winners.Load(), key)
	}
	return time.Duration(total.Load()) / time.Duration(len(nodes))
}
