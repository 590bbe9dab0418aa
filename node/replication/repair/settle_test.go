package repair

import (
	"context"
	"testing"
	"testing/synctest"

	"dynamo/node/model/wire"
)

// failingApply fails the last step of every settle round.
type failingApply struct{ Transport }

func (f failingApply) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	if _, ok := m.(*wire.SettleApply); ok {
		return nil, errUnreachable
	}
	return f.Transport.Call(ctx, node, m)
}

func TestFailedRoundCountsNoKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, members := newCollectingRepairer(t, 10, 0)
		r.collector.opts.Transport = failingApply{members}
		r.collector.collect(cursor{})
		if n := r.collector.stats.get().Reaped; n != 0 {
			t.Errorf("Reaped = %d after a failed round, want 0", n)
		}
		r.collector.opts.Transport = members
		r.collector.collect(cursor{})
		if n := r.collector.stats.get().Reaped; n != 10 {
			t.Errorf("Reaped = %d after the retry, want 10", n)
		}
	})
}
