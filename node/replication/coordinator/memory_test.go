package coordinator

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/fair"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/memory"
)

// reservationWith returns a reservation that can grow to free bytes, which must be more than memory.FreeBytes.
func reservationWith(t *testing.T, free int) *memory.Reservation {
	budget := memory.NewBudget(memory.Options{LimitBytes: int64(free), Now: time.Now})
	var overdrawn, own memory.Account
	overdrawn.Open(budget, fair.User{})
	assert.OK(t, overdrawn.NewReservation().Reserve(free+1))
	own.Open(budget, fair.User{})
	return own.NewReservation()
}

func objectOfSize(size int) causal.Object {
	o, _ := causal.Object{}.Put(nil, causal.Actor{Seq: 1}, causal.Value{Bytes: make([]byte, size)})
	return o
}

// An object that does not fit fails the read. It must not count as a failed replica, or a fallback without the
// key could answer in its place.
func TestReadReservesMemory(t *testing.T) {
	const valueBytes = 100_000
	for _, primary := range []string{"n1", "n2"} {
		for free, fits := range map[int]bool{valueBytes / 2: false, 2 * valueBytes: true} {
			synctest.Test(t, func(t *testing.T) {
				s := &readCluster{objects: map[string]causal.Object{primary: objectOfSize(valueBytes), "n9": overwritten(2)}}
				c, p, mem := s.coordinator(), readPlan(1, primary), reservationWith(t, free)
				p.List = append(p.List, "n9")
				f, err := c.replicas.Read(t.Context(), p, replicas.Query{Memory: mem})
				o, reserved := f.Object, f.ReservedBytes
				c.Close()
				switch {
				case fits && (err != nil || o.ValueBytes() != valueBytes || reserved < valueBytes):
					t.Errorf("%s: got %d bytes, %d reserved, and %v; want the value", primary, o.ValueBytes(), reserved, err)
				case !fits && !errors.Is(err, memory.ErrExhausted):
					t.Errorf("%s: got %v, want ErrExhausted", primary, err)
				}
				if mem.Size() != reserved || s.messages["n9"] > 0 || c.peers.StatsOf(primary).Inflight.Load() != 0 {
					t.Errorf("%s: %d bytes reserved and %d reported, messages %v", primary, mem.Size(), reserved, s.messages)
				}
			})
		}
	}
}
