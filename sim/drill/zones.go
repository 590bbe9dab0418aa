package drill

import (
	"time"

	"dynamo/sim"
)

// distanceDelay is the time in which the nodes learn that a round-trip time has grown. Until then they
// take a distant member for a stuck one, and use fallbacks.
const distanceDelay = 2*time.Minute + 10*time.Second

// addZoneLatency simulates three data centres. The round-trip time is 150 ms between the first two
// zones, and 300 ms to the third.
func (s *stage) addZoneLatency() {
	for i, a := range s.IDs {
		for j, b := range s.IDs[:i] {
			latency := 75 * time.Millisecond
			switch {
			case i%3 == j%3:
				s.slow(a, b, time.Millisecond, 2*time.Millisecond, 0)
			case i%3 == 2 || j%3 == 2:
				s.slow(a, b, 2*latency, 2*latency+5*time.Millisecond, 0)
			default:
				s.slow(a, b, latency, latency+5*time.Millisecond, 0)
			}
		}
	}
}

// farZonesSeeWrites checks that, with high latency but no faults, a write acknowledged in one zone
// is visible to the next read in another.
func farZonesSeeWrites(s *stage) {
	s.addZoneLatency()
	s.Wait(distanceDelay)
	s.checkReadAfterWrite(s.IDs, 24)
}

// cutZonesSeeWrites partitions two zones from each other. Both still reach the third, and thus a
// quorum of primaries, so reads must see all writes.
func cutZonesSeeWrites(s *stage) {
	var zones [3][]string
	for i, id := range s.IDs {
		zones[i%3] = append(zones[i%3], id)
	}
	s.Cut(zones[0], zones[1])
	s.Wait(detectionDelay)
	s.checkReadAfterWrite(append(zones[0], zones[1]...), 24)
}

// checkReadAfterWrite writes keys through the nodes in turn, and immediately reads each key through
// other nodes.
func (s *stage) checkReadAfterWrite(via []string, keys int) {
	for i := range keys {
		key, _ := s.pickKey(notes, i)
		s.Put(sim.Call{Via: via[i%len(via)], Keyspace: notes, Key: key, Value: "v"})
		for step := 1; step < len(via); step += 2 {
			at := via[(i+step)%len(via)]
			got := sim.Values(s.Get(sim.Call{Via: at, Keyspace: notes, Key: key}))
			if len(got) != 1 || got[0] != "v" {
				s.Errorf("%s, written via %s, is %q in the next read via %s", key, via[i%len(via)], got, at)
			}
		}
	}
}
