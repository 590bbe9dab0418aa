package drill

import (
	"context"
	"sync/atomic"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// updateReadsOneReplica sends updates through a node without the key. That node must find the deadline and the metadata
// with one read, and also if only one primary has the client's version, whichever that is.
func updateReadsOneReplica(s *stage) {
	const updates = 8
	s.Converge()
	s.Wait(detectionDelay)
	key, at := s.pickKey(notes, 0)
	call := sim.Call{Via: at[0], Keyspace: notes, Key: key}
	want := causal.Value{Bytes: []byte("v"), Metadata: []causal.Field{{Name: "device", Value: "phone"}}}
	put := func(via string, w coordinator.Quorum) coordinator.Response {
		want.ExpiresMs = uint64(s.opts.Now().Add(time.Hour).UnixMilli())
		resp, err := s.TryWrite(via, coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Token: s.Get(call).Token, Value: want, Options: coordinator.Options{W: w}})
		s.Must(err)
		return resp
	}
	update := func(token string) string {
		resp, err := s.TryWrite(at[3], coordinator.WriteRequest{
			Keyspace: notes, Key: []byte(key), Token: token, Value: causal.Value{Bytes: want.Bytes},
			Keep: coordinator.Keep{TTL: true, Metadata: true}, Options: coordinator.Options{W: coordinator.QuorumAll},
		})
		s.Must(err)
		return resp.Token
	}
	expectKept := func() {
		if got := s.Get(call); got.Value == nil || got.ExpiresMs != want.ExpiresMs || len(got.Value.Metadata) != 1 {
			s.Errorf("got %+v, want deadline %d and metadata %v", got.Value, want.ExpiresMs, want.Metadata)
		}
	}

	token := put(at[0], coordinator.QuorumAll).Token
	var reads atomic.Int64
	s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if m, ok := r.Message.(*wire.Read); ok && r.From == at[3] && string(m.Key) == key {
			reads.Add(1)
		}
		return r.Send()
	})
	for range updates {
		token = update(token)
	}
	if got := reads.Load(); got >= 2*updates {
		s.Errorf("%d updates have read %d replicas", updates, got)
	}
	expectKept()

	for _, holder := range at[:3] {
		s.Wait(time.Second)
		s.lose(wire.KindApply)
		token = put(holder, 1).Token
		s.Wait(time.Millisecond)
		s.Intercept(nil)
		update(token)
		expectKept()
	}
}
