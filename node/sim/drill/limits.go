package drill

import (
	"context"
	"time"

	"dynamo/node/causal"
	"dynamo/node/coordinator"
	"dynamo/node/peer"
	"dynamo/node/sim/history"
)

// limitDrills lists the drills for the limits that a node adapts or enforces.
func limitDrills() []Drill {
	return []Drill{
		{"round-trip-rises", history.Adapts, 3, roundTripRises, nil},
	}
}

// roundTripRises makes every round trip longer than the timeout of a probe, without losing a message.
func roundTripRises(s *stage) {
	const oneWay = 350 * time.Millisecond
	create := func(via, key string) error {
		ctx, cancel := context.WithTimeout(s.Ctx, 20*time.Second)
		defer cancel()
		_, err := s.Node(via).Requests().Write(ctx, coordinator.WriteRequest{
			Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: []byte("v")}, IfNoneMatch: true,
		})
		return err
	}
	s.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	for _, via := range s.IDs {
		s.Must(create(via, "before-"+via))
	}

	s.Network.SetFaults(peer.Faults{MinDelay: oneWay, MaxDelay: oneWay + time.Millisecond})
	for _, via := range s.IDs {
		_ = create(via, "during-"+via) // may fail, because the node has yet to notice the change
	}
	s.Wait(10 * time.Second)
	for _, via := range s.IDs {
		if err := create(via, "after-"+via); err != nil {
			s.Errorf("conditional write via %s after the round trip has risen: %v", via, err)
		}
	}
}
