package listing

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/fair"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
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

// ownCopies is a node that has the same object for every key.
type ownCopies struct {
	source
	object causal.Object
}

func (ownCopies) AvoidsOwnDisk() bool { return false }

func (s ownCopies) ReadLocal(*coordinator.ScannedKey) (causal.Object, bool) { return s.object, true }

func TestListReadStopsAtItsLimit(t *testing.T) {
	const valueBytes = 1 << 20
	o, _ := causal.Object{}.Put(nil, causal.Actor{Seq: 1}, causal.Value{Bytes: make([]byte, valueBytes)})
	keys := slices.Repeat([]coordinator.ScannedKey{{Key: []byte("k"), Hash: o.Hash()}}, 100)
	synctest.Test(t, func(t *testing.T) {
		found, err := newListRead(ownCopies{object: o}, &Request{}, keys).run(t.Context(), true)
		if want := maxListBytes / valueBytes; err != nil || len(found) != want {
			t.Errorf("got %d objects and %v, want %d", len(found), err, want)
		}
		limited := &Request{Memory: reservationWith(t, 3*valueBytes)}
		if _, err := newListRead(ownCopies{object: o}, limited, keys).run(t.Context(), true); !errors.Is(err, memory.ErrExhausted) {
			t.Errorf("got %v, want ErrExhausted", err)
		}
	})
}
