package drill

import (
	"context"
	"time"

	"dynamo/node/coordinator"
)

// addZoneLatency simulates three data centres. The round-trip time is 150 ms between the first two
// zones, and 300 ms to the third.
func (s *stage) addZoneLatency() {
	for i, a := range s.ids {
		for j, b := range s.ids[:i] {
			switch latency := 75 * time.Millisecond; {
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
func farZonesSeeWrites(s *stage, ctx context.Context) error {
	s.addZoneLatency()
	return s.checkReadAfterWrite(ctx, s.ids, 24)
}

// cutZonesSeeWrites partitions two zones from each other. Both still reach the third, and thus a
// quorum of primaries, so reads must see all writes.
func cutZonesSeeWrites(s *stage, ctx context.Context) error {
	var zones [3][]string
	for i, id := range s.ids {
		zones[i%3] = append(zones[i%3], id)
	}
	s.c.Cut(zones[0], zones[1])
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	return s.checkReadAfterWrite(ctx, append(zones[0], zones[1]...), 24)
}

// checkReadAfterWrite writes keys through the nodes in turn, and immediately reads each key through
// other nodes.
func (s *stage) checkReadAfterWrite(ctx context.Context, via []string, keys int) error {
	for i := range keys {
		key, _, err := s.pickKey(notes, i)
		if err != nil {
			return err
		}
		if _, err := s.write(ctx, call{via: via[i%len(via)], keyspace: notes, key: key, value: "v"}); err != nil {
			return err
		}
		for step := 1; step < len(via); step += 2 {
			at := via[(i+step)%len(via)]
			got, _, err := s.read(ctx, call{via: at, keyspace: notes, key: key, Options: coordinator.Options{}})
			if err != nil {
				return err
			}
			if len(got) != 1 || got[0] != "v" {
				s.violatef("%s, written via %s, is %q in the next read via %s", key, via[i%len(via)], got, at)
			}
		}
	}
	return nil
}
