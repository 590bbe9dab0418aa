package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dynamo/node/coordinator"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/sim"
	"dynamo/node/wire"
)

// majorityDrills lists the drills on the read by which a client's update looks for a majority. If each node answers it
// with quorum_unmet, the client drops its condition.
func majorityDrills() []Drill {
	const (
		writable = "a node reports promptly that most primaries are missing"
		notLost  = "a slow primary does not count as missing"
	)
	drill := func(name, promise string, play func(*majorityCheck)) Drill {
		return Drill{name, promise, 5, func(s *stage) {
			s.awaitRecovery(s.IDs...)
			key, nodes := s.pickKey(notes, 0)
			s.Put(sim.Call{Via: nodes[0], Keyspace: notes, Key: key, Value: "v"})
			play(&majorityCheck{stage: s, key: key, first: nodes[1], second: nodes[2], vias: []string{nodes[0], nodes[3]}})
		}, withInterceptionAndLongContexts}
	}
	return []Drill{
		drill("majority-is-killed", writable, majorityIsKilled),
		drill("majority-falls-silent", writable, majorityFallsSilent),
		drill("majority-pauses-briefly", notLost, majorityPausesBriefly),
		drill("majority-is-slow", notLost, majorityIsSlow),
		drill("majority-refuses", notLost, majorityRefuses),
	}
}

const (
	// checkTimeout is the timeout of a client's check. atOnce is less than any wait for a silent node.
	checkTimeout, atOnce = 2 * time.Second, 20 * time.Millisecond
	// served stands for the code of a read that has succeeded.
	served problem.Code = "served"
)

// majorityCheck is a key whose primaries first and second have faults. vias are the third primary and a fallback.
type majorityCheck struct {
	*stage
	key, first, second string
	vias               []string
}

// read sends a strict read to each of vias at once. It must end in one of the wanted ways within limit.
func (m *majorityCheck) read(situation string, checksMajority bool, limit time.Duration, want ...problem.Code) {
	var reads sync.WaitGroup
	defer reads.Wait()
	for _, via := range m.vias {
		reads.Go(func() {
			ctx, cancel := context.WithTimeout(m.Ctx, checkTimeout)
			defer cancel()
			began, got := m.opts.Now(), served
			_, err := m.Node(via).Requests().Get(ctx, coordinator.ReadRequest{
				Keyspace: notes, Key: []byte(m.key), ChecksMajority: checksMajority,
				Options: coordinator.Options{R: coordinator.QuorumMajority, PrimariesOnly: true},
			})
			if err != nil {
				got = problem.Code(err.Error())
			}
			if e, ok := errors.AsType[*problem.Error](err); ok {
				got = e.Code
			}
			if took := m.opts.Now().Sub(began); !slices.Contains(want, got) || took > limit {
				m.Errorf("%s: a read via %s has ended as %s after %v (%v), want one of %v within %v", situation, via, got, took, err, want, limit)
			}
		})
	}
}

func (m *majorityCheck) check(situation string, limit time.Duration, want ...problem.Code) {
	m.read(situation, true, limit, want...)
}

// checkSteadily starts four checks a second for some time. None may say that the majority is missing.
func (m *majorityCheck) checkSteadily(situation string, period time.Duration) {
	const interval = 250 * time.Millisecond
	var checks sync.WaitGroup
	defer checks.Wait()
	for at := time.Duration(0); at < period; at += interval {
		checks.Go(func() { m.check(fmt.Sprint(situation, ", after ", at), checkTimeout, served, problem.Overloaded) })
		m.Wait(interval)
	}
}

// resumeAfter ends the pause of both primaries after d, while reads runs.
func (m *majorityCheck) resumeAfter(d time.Duration, reads func()) {
	var reading sync.WaitGroup
	defer reading.Wait()
	reading.Go(reads)
	m.Wait(d)
	m.Resume(m.first, m.second)
}

func majorityIsKilled(m *majorityCheck) {
	m.Crash(m.first, 0)
	m.check("one primary is killed", checkTimeout, served)
	m.Crash(m.second, 0)
	m.check("two primaries have just been killed", checkTimeout, problem.QuorumUnmet)
	m.check("two primaries are killed", atOnce, problem.QuorumUnmet)
	m.Start(m.second)
	m.Wait(time.Second)
	m.check("one primary is back", checkTimeout, served)
}

func majorityFallsSilent(m *majorityCheck) {
	m.Pause(m.first, m.second)
	m.check("two primaries have just fallen silent", checkTimeout, problem.QuorumUnmet)
	m.Wait(time.Second) // they have become suspect only during that read
	for range 10 {
		m.check("two primaries are silent", atOnce, problem.QuorumUnmet)
		m.Wait(700 * time.Millisecond)
	}
	m.resumeAfter(time.Second, func() { m.read("a long pause ends during an ordinary read", false, checkTimeout, served) })
	m.Wait(time.Second)
	m.check("both primaries are back", checkTimeout, served)
}

// majorityPausesBriefly ends a pause before it has lasted for two seconds. The nodes are idle before it, so that the last answers
// of the primaries are older than that.
func majorityPausesBriefly(m *majorityCheck) {
	const pause = 1800 * time.Millisecond
	for _, late := range []time.Duration{0, time.Second, 1500 * time.Millisecond} {
		m.Wait(2 * detectionDelay)
		m.Pause(m.first, m.second)
		m.resumeAfter(pause, func() {
			var early sync.WaitGroup
			defer early.Wait()
			early.Go(func() { m.check("a pause has just begun", checkTimeout, served) })
			<-time.After(late)
			m.check(fmt.Sprint("a pause has lasted for ", late), checkTimeout, served)
		})
	}
}

// majorityIsSlow makes one primary silent and another slow. A round trip above the timeout looks like silence at first, so
// those checks begin when the nodes have had time to measure it.
func majorityIsSlow(m *majorityCheck) {
	const period = 15 * time.Second
	slowDown := func(roundTrip time.Duration) {
		m.Slow(peer.Faults{MinDelay: roundTrip / 2, MaxDelay: roundTrip/2 + time.Millisecond}, m.second)
	}
	m.Pause(m.first)
	defer m.Resume(m.first)
	m.Wait(detectionDelay)
	slowDown(800 * time.Millisecond)
	m.checkSteadily("round trips take 0.8 s", period)

	slowDown(3 * time.Second)
	m.check("round trips have just grown to 3 s", checkTimeout, problem.Overloaded, problem.QuorumUnmet)
	m.Wait(3 * time.Second) // the first probe returns
	m.checkSteadily("round trips take 3 s", period)
	for _, idle := range []time.Duration{time.Second, 4 * time.Second, 10 * time.Second} {
		m.Wait(idle)
		m.check(fmt.Sprint("round trips take 3 s, and the nodes were idle for ", idle), checkTimeout, problem.Overloaded)
	}

	// Real gossip gives up on such a node. Cut stops gossip and requests, and the network's Heal restores only the latter.
	m.Cut([]string{m.second}, m.vias)
	m.Network.Heal()
	m.checkSteadily("round trips take 3 s, and gossip reports the node down", period)
}

// majorityRefuses makes one primary silent, while another refuses reads. An overload passes, but a start may take long.
func majorityRefuses(m *majorityCheck) {
	refuse := func(code problem.Code) {
		m.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			if r.To == m.second && r.Message.Kind() == wire.KindRead {
				return nil, &problem.Error{Code: code, Detail: "refused by the drill", Retryable: true}
			}
			return r.Send()
		})
	}
	m.Pause(m.first)
	defer m.Resume(m.first)
	defer m.Intercept(nil)
	refuse(problem.Overloaded)
	for range 5 {
		m.check("a primary is overloaded", checkTimeout, problem.Overloaded)
	}
	refuse(problem.NotReady)
	m.check("a primary is not ready", checkTimeout, problem.QuorumUnmet)
}
