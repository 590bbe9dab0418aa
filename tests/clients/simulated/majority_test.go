package simulated

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/cluster/peer"
)

// withFiveNodes passes the preference list of lww/k, which has the value 1.
func withFiveNodes(t *testing.T, test func(q quotas, nodes []string)) {
	withQuotas(t, 5, func(q quotas) {
		q.addKeyspace("lww", `{"conflict":"lww"}`)
		q.Network.SetFaults(peer.Faults{MinDelay: time.Millisecond, MaxDelay: time.Millisecond + time.Microsecond})
		q.MustDo(q.via("n1").Update(q.Ctx, "lww", "k", increment))
		q.Wait(time.Second)
		at, err := q.Node("n1").Requests().Locate("lww", []byte("k"))
		assert.OK(t, err)
		test(q, at.PreferenceList)
	})
}

func (q quotas) clientOf(transport http.RoundTripper, hosts ...string) *client.Client {
	o := client.Options{HTTP: &http.Client{Transport: transport}}
	for _, host := range hosts {
		o.Endpoints = append(o.Endpoints, "http://"+host)
	}
	c, err := client.New(o)
	assert.OK(q.t, err)
	q.t.Cleanup(c.Close)
	return c
}

// incrementAtOnce lets each client increment lww/k a few times. No call may be marked or undecided. It returns the
// number of calls that have succeeded.
func (q quotas) incrementAtOnce(clients ...*client.Client) int {
	var stored atomic.Int64
	var writers sync.WaitGroup
	for _, c := range clients {
		writers.Go(func() {
			for range 5 {
				r, err := c.UpdateWithOptions(q.Ctx, "lww", "k", increment, client.UpdateOptions{Timeout: 30 * time.Second})
				if r.Inexact != "" || client.MaybeStored(err) {
					q.t.Errorf("got the mark %q and %v", r.Inexact, err)
				}
				if err == nil {
					stored.Add(1)
				}
			}
		})
	}
	writers.Wait()
	return int(stored.Load())
}

func TestUpdateFailsWhileMostPrimariesAreSilent(t *testing.T) {
	for _, limit := range []time.Duration{time.Minute, 500 * time.Millisecond} {
		withFiveNodes(t, func(q quotas, nodes []string) {
			c := q.clientOf(q.Cluster, nodes...)
			q.Pause(nodes[1:3]...)
			for began := time.Now(); time.Since(began) < 30*time.Second; q.Wait(300 * time.Millisecond) {
				ctx, cancel := context.WithTimeout(q.Ctx, limit)
				r, err := c.Update(ctx, "lww", "k", increment)
				cancel()
				if err == nil || !strings.Contains(err.Error(), "has stored nothing") {
					t.Errorf("at %v: got %+v, %v", time.Since(began), r, err)
				}
			}
			q.MustDo(q.via(nodes[0]).Put(q.Ctx, "lww", "k", []byte("5"), client.CallOptions{}))
			q.Resume(nodes[1:3]...)
			q.Converge()
			q.MustDo(c.Update(q.Ctx, "lww", "k", increment))
			q.wantCount("lww", "k", 6)
		})
	}
}

// The majority needs a primary that was silent, and now answers after 0.8 s.
func TestSlowPrimaryDoesNotCountAsMissing(t *testing.T) {
	withFiveNodes(t, func(q quotas, nodes []string) {
		clients := []*client.Client{q.clientOf(q.Cluster, nodes...), q.clientOf(q.Cluster, nodes...)}
		q.Pause(nodes[1:3]...)
		q.Wait(8 * time.Second)
		q.Slow(peer.Faults{MinDelay: 400 * time.Millisecond, MaxDelay: 440 * time.Millisecond}, nodes[1])
		q.Resume(nodes[1])
		q.Wait(2 * time.Second)
		stored := q.incrementAtOnce(clients...)
		q.ClearSlow()
		q.Resume(nodes[2])
		q.Converge()
		q.wantCount("lww", "k", 1+stored)
		if stored == 0 {
			t.Error("no call has succeeded beside the slow primary")
		}
	})
}

func TestPartitionLosesNoUpdateOfClientsThatReachBothSides(t *testing.T) {
	withFiveNodes(t, func(q quotas, nodes []string) {
		var turn atomic.Int64
		balancer := roundTripper(func(r *http.Request) (*http.Response, error) {
			r = r.Clone(r.Context())
			r.URL.Host = nodes[turn.Add(1)%5]
			return q.RoundTrip(r)
		})
		q.Cut([]string{nodes[0], nodes[3], nodes[4]}, nodes[1:3])
		q.Wait(5 * time.Second)
		stored := q.incrementAtOnce(q.clientOf(q.Cluster, nodes...), q.clientOf(q.Cluster, nodes[:2]...), q.clientOf(balancer, "balancer"))
		q.Heal()
		q.Converge()
		q.wantCount("lww", "k", 1+stored)
		if stored < 10 {
			t.Errorf("%d calls have succeeded, want at least those of the clients with several endpoints", stored)
		}
	})
}

func TestUpdateFailsIfMostPrimariesAreFull(t *testing.T) {
	withFiveNodes(t, func(q quotas, nodes []string) {
		for _, full := range nodes[1:3] {
			q.Stop(full) // a node watches its disk only if that has a size at its start
			q.SetFree(full, 10<<20)
			q.Start(full)
		}
		q.Wait(20 * time.Second)
		r, err := q.clientOf(q.Cluster, nodes...).Update(q.Ctx, "lww", "k", increment)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != "disk_full" || client.MaybeStored(err) {
			t.Errorf("got %+v, %v", r, err)
		}
		q.wantCount("lww", "k", 1)
	})
}

func TestContendedUpdatesWithDeadlinesLoseNothing(t *testing.T) {
	withFiveNodes(t, func(q quotas, nodes []string) {
		q.Slow(peer.Faults{MinDelay: 40 * time.Millisecond, MaxDelay: 44 * time.Millisecond}, nodes...)
		q.Wait(3 * time.Second)
		var stored, refused atomic.Int64
		var calls sync.WaitGroup
		for range 16 {
			c := q.clientOf(q.Cluster, nodes...)
			calls.Go(func() {
				time.Sleep(rand.N(100 * time.Millisecond))
				ctx, cancel := context.WithTimeout(q.Ctx, 1500*time.Millisecond)
				defer cancel()
				r, err := c.Update(ctx, "lww", "k", increment)
				if undecided, ok := errors.AsType[*client.UndecidedError](err); ok {
					r, err = undecided.Retry(q.Ctx)
				}
				switch {
				case r.Inexact != "" || client.MaybeStored(err):
					t.Errorf("got the mark %q and %v", r.Inexact, err)
				case err == nil:
					stored.Add(1)
				case client.IsPreconditionFailed(err), strings.Contains(err.Error(), "has stored nothing"):
					refused.Add(1)
				default:
					t.Errorf("the error %q does not say whether the change is stored", err)
				}
			})
		}
		calls.Wait()
		q.wantCount("lww", "k", 1+int(stored.Load()))
		if stored.Load() == 0 || refused.Load() == 0 {
			t.Errorf("%d calls have succeeded and %d have failed, want some of each", stored.Load(), refused.Load())
		}
	})
}
