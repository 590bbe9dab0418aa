package drill

import (
	"context"
	"time"

	"dynamo/node/coordinator"
)

// zones puts the nodes of each zone next to each other and the zones far apart, as data centres are: there and back it takes 150 ms between
// the first two, and 300 ms to the third.
func (s *stage) zones() {
	for i, a := range s.ids {
		for j, b := range s.ids[:i] {
			switch way := 75 * time.Millisecond; {
			case i%3 == j%3:
				s.slow(a, b, time.Millisecond, 2*time.Millisecond, 0)
			case i%3 == 2 || j%3 == 2:
				s.slow(a, b, 2*way, 2*way+5*time.Millisecond, 0)
			default:
				s.slow(a, b, way, way+5*time.Millisecond, 0)
			}
		}
	}
}

// farZonesSeeWrites: nothing is wrong but the distance. What one zone has acknowledged the next read in another sees.
func farZonesSeeWrites(s *stage, ctx context.Context) error {
	s.zones()
	return s.seesAll(ctx, s.ids, 24)
}

// cutZonesSeeWrites: two zones are cut off from each other, and the third can reach both, so either can reach a quorum of primaries.
func cutZonesSeeWrites(s *stage, ctx context.Context) error {
	var zones [3][]string
	for i, id := range s.ids {
		zones[i%3] = append(zones[i%3], id)
	}
	s.c.Cut(zones[0], zones[1])
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	return s.seesAll(ctx, append(zones[0], zones[1]...), 24)
}

// seesAll writes keys through one node after the other, and reads each at once through the next ones.
func (s *stage) seesAll(ctx context.Context, via []string, keys int) error {
	for i := range keys {
		key, _, err := s.cast(notes, i)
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
				s.breaks("%s, written via %s, is %q via %s right after", key, via[i%len(via)], got, at)
			}
		}
	}
	return nil
}
