package membership

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/cluster/admission"
)

// A replacement must not ask for another node while its successor is about to get partitions.
func TestReplacementIsNotReportedAsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := threeMembers(t)
		defer s.Close()
		running := Start(Options{
			Self: "n1", State: s, Transport: serialTransport{&fakeMembers{}, make(chan struct{}, 1)},
			Every: time.Second, CallTimeout: time.Second, Logger: slog.New(slog.DiscardHandler),
			RefusedDatabase: func(string) (none admission.Database, ok bool) { return none, false },
		})
		_, err := resizeToThree(t.Context(), running)
		running.Close()
		assert.OK(t, err)

		// Without the background loop, n4 gets no partitions.
		m := &Mover{opts: running.opts, ctx: t.Context()}
		n4 := cluster.Member{ID: "n4", Zone: "a", Weight: 1, HTTP: "n4:1", Peer: "n4:2", Gossip: "n4:3"}
		if _, err := m.Join(t.Context(), n4, "n3", false); err != nil {
			t.Fatal(err)
		}
		if w := m.Transfers().Waiting; len(w) != 2 || w[0].Blocked || w[1].Blocked {
			t.Errorf("waiting = %+v, want n3 and n4, neither blocked", w)
		}
	})
}
