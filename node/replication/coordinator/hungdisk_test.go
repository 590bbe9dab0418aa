package coordinator

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// hungDisk is a local replica whose syncs never end, and whose reads do not return unless the key is cached.
type hungDisk struct {
	*readCluster
	t      *testing.T
	cached bool
}

func (d hungDisk) ReadHashed(t wire.Target, hints bool) (causal.Object, causal.Hash, error) {
	if !d.cached {
		d.t.Error("the read has called the disk, and would hang")
	}
	return d.readCluster.ReadHashed(t, hints)
}

func (hungDisk) AwaitDurable(ctx context.Context, _ wire.Target, _ bool) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestReadBesideHungDisk(t *testing.T) {
	const timeout = 2 * time.Second
	older := overwritten(1)
	newer, _ := older.PutWithHistory(older.Basis(), causal.Actor{Seq: 2}, causal.Value{Bytes: []byte("newer")})
	for name, c := range map[string]struct {
		own, others     causal.Object
		cached, noticed bool
		r               int
		latest          time.Duration
		fails           bool
	}{
		"another replica covers the own copy": {own: older, others: newer, cached: true, r: 2},
		"only the own copy has a write":       {own: newer, others: older, cached: true, r: 2, latest: timeout, fails: true},
		"the same once the hang is noticed":   {own: newer, others: older, cached: true, noticed: true, r: 2},
		"the key is not cached":               {own: older, others: older, noticed: true, r: 2},
		"the read needs the hung replica":     {own: older, others: older, noticed: true, r: 3, latest: timeout, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &readCluster{objects: map[string]causal.Object{"n1": c.own, "n2": c.others, "n3": c.others}}
			s.answers = map[string]fakeReply{"n1": {after: time.Minute}}
			co := s.coordinator()
			co.settings.Local = hungDisk{s, t, c.cached}
			if c.noticed {
				co.settings.DiskHung = func() error { return errors.New("the disk hangs") }
			}
			co.replicas = replicas.New(co.settings.forReplicas(), co.peers)

			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			f, err := co.replicas.Read(ctx, readPlan(c.r, "n1", "n2", "n3"), replicas.Query{Minimal: true})
			if took := time.Since(began); (err != nil) != c.fails || took > c.latest {
				t.Errorf("%s: got %v after %v, want a result within %v, error: %t", name, err, took, c.latest, c.fails)
			}
			if err == nil && !f.Object.Live().Equal(c.others.Live()) {
				t.Errorf("%s: got %v, want the versions of the other replicas", name, f.Object)
			}
			time.Sleep(time.Minute)
			co.Close()
		})
	}
}
