package replay

import (
	"errors"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// expiringCluster returns a cluster whose counter is 5 until time 100.
func expiringCluster(t *testing.T) *testCluster {
	c := newCluster(t)
	c.ttl = 100
	c.sell(0, 5)
	c.heal()
	return c
}

func (c *testCluster) sweep(node int) { c.store(node, c.objects[node].Expire(c.nowMs())) }

func TestRestartedCountersAddUp(t *testing.T) {
	for _, writes := range []int{1, 2, 40} {
		c := expiringCluster(t)
		c.sell(0, 60)
		c.heal()
		c.seconds = 100
		clear(c.log.versions)
		c.want(0)
		c.sell(0, writes)
		c.sell(1, writes)
		assert.OK(t, c.update(2, incrementOperation("a/1", 0)))
		c.heal()
		c.want(0, byte(2*writes+1))
	}
}

func TestAncestorExpiresOnStaleReplica(t *testing.T) {
	for _, writes := range []int{1, 3, 40} {
		c := expiringCluster(t)
		c.seconds = 50
		c.sell(0, writes)
		c.sell(1, writes)
		c.seconds = 100
		c.sweep(2)
		for v := range c.objects[2].All() {
			c.log.versions[v.Dot()] = *v
		}
		c.heal()
		c.want(0, byte(5+2*writes))
	}
}

func TestRefreshSurvivesExpiryOnOtherSide(t *testing.T) {
	for _, restarts := range []int{1, 20} {
		c := expiringCluster(t)
		c.seconds = 50
		c.sell(0, 1)
		c.seconds = 100
		c.sell(1, restarts)
		c.heal()
		c.want(0, byte(6+restarts))
		c.seconds = 150 // the refresh lives as long as the key
		c.want(0, byte(6+restarts))
		c.seconds = 200
		c.want(0)
	}
}

func TestLateWritesAfterExpiry(t *testing.T) {
	c := expiringCluster(t)
	c.sell(0, 60)
	first, second := c.read(0), c.read(0)
	c.seconds = 100
	c.sweep(0)
	clear(c.log.versions)
	nothing := c.read(0)
	c.put(0, first, 66)
	if _, err := c.tryPut(0, second, 66); !errors.Is(err, fork.ErrValueExpired) {
		t.Fatalf("a write whose base has expired: %v", err)
	}
	c.put(0, nothing, 1)
	c.want(0, 67)
}

func TestRetryDoesNotReviveExpiredValue(t *testing.T) {
	c := expiringCluster(t)
	op := incrementOperation("a/1", 0)
	assert.OK(t, c.update(0, op))
	h := c.read(0)
	c.put(0, h, 7)
	c.seconds = 100
	for _, want := range [][]byte{nil, {1}} {
		c.put(0, h, 7)
		assert.OK(t, c.update(0, op))
		c.want(0, want...)
		c.sell(0, 1)
	}
}

func TestRepeatedBlindPutExtendsLife(t *testing.T) {
	for _, step := range []uint64{1, 60, 150} {
		c := newCluster(t)
		c.ttl = 100
		for range 40 {
			c.seconds += step
			c.put(0, held{}, 7)
			c.want(0, 7)
			if o := c.objects[0]; o.Deadlines().LastMs != c.deadline() || o.HasMarker() {
				t.Fatalf("step %d, time %d: deadlines %v, markers %v", step, c.seconds, o.Deadlines(), o.Markers())
			}
		}
	}
}

func TestTokenStaysSmallWithManyExpiredSiblings(t *testing.T) {
	c := newCluster(t)
	const rounds = 2 * maxLapsedRuns
	for range rounds {
		lasting, brief := c.read(0), c.read(0)
		c.ttl = 0
		c.put(0, lasting, increment(lasting.value, 0)...)
		c.ttl, c.options.Checkpoints = 1, false
		c.put(0, brief, increment(brief.value, 1)...)
		c.seconds++
		for i, v := range c.objects[0].Versions { // as an earlier release expires them
			c.objects[0].Versions[i] = causal.Object{Versions: []causal.Version{v}}.Expire(c.nowMs()).Versions[0]
		}
	}
	c.heal()
	h := c.read(0)
	if len(h.token.Lapsed) > maxLapsedRuns || h.token.Kind != causal.TokenVersion {
		t.Fatalf("token %+v", h.token)
	}
	c.sell(0, 2)
	c.sell(1, 2)
	c.heal()
	c.want(0, rounds+4)
}

func TestContextWithLapsedDotsSurvivesGarbageCollection(t *testing.T) {
	c := expiringCluster(t)
	c.seconds = 100
	c.sell(0, 2)
	before := c.read(0)
	c.collect()
	c.sell(1, 2)
	c.put(0, before, 3)
	c.sell(0, 1)
	c.heal()
	c.want(0, 6)
}

func TestDetachedContextDoesNotReviveExpiredValue(t *testing.T) {
	c := expiringCluster(t)
	c.options.MaxSiblings, c.ttl = 1, 0
	h := c.read(0)
	c.sell(0, 1)
	c.put(0, h, 6)
	c.ttl = 1
	c.sell(0, 1)
	c.seconds++
	if err := c.putUnlessExpired(0, c.put(0, h, 6), 7); !errors.Is(err, errBaseExpired) {
		t.Fatalf("a write with the context of a late retry: %v", err)
	}
}

// putUnlessExpired sends a put that is known to be no retry.
func (c *testCluster) putUnlessExpired(node int, h held, value ...byte) error {
	w := c.write(h, value)
	w.RefuseIfExpired = true
	_, _, err := c.send(node, w)
	return err
}

// The answer must not depend on whether the expired value has been swept yet.
func TestLateWriteAfterRestartIsRefused(t *testing.T) {
	for _, swept := range []bool{false, true} {
		c := expiringCluster(t)
		late := c.read(0)
		c.seconds = 100
		if swept {
			c.sweep(0)
		}
		c.sell(0, 2)
		if err := c.putUnlessExpired(0, late, 6); !errors.Is(err, errBaseExpired) {
			t.Errorf("swept=%t: got %v, want a refusal", swept, err)
		}
		c.want(0, 2)
	}
}

// The context of a retry covers all that the key has by then, but its client still holds the value that it has sent.
func TestContextOfRetryAfterRestart(t *testing.T) {
	for _, test := range []struct {
		isDeleted, refuseIfGone bool
		want                    error
	}{
		{want: errBaseExpired},
		{refuseIfGone: true, want: errBaseGone},
		{isDeleted: true},
		{isDeleted: true, refuseIfGone: true, want: errBaseGone},
	} {
		c := expiringCluster(t)
		h := c.read(0)
		first := c.write(h, []byte{6})
		_, minted, err := c.send(0, first)
		assert.OK(t, err)
		if test.isDeleted {
			c.deleteAll(0)
		} else {
			c.seconds = 100
		}
		c.sell(0, 2)
		retry := causal.Token{Kind: causal.TokenDetached, Seen: c.objects[0].Basis(), Heads: c.objects[0].Heads(), Written: minted[0].Dot()}

		w := c.write(c.issue(first.Value.Bytes, retry), []byte{7})
		w.RefuseIfExpired, w.RefuseIfGone = true, test.refuseIfGone
		if _, _, err := c.send(0, w); !errors.Is(err, test.want) {
			t.Errorf("deleted=%t refuseIfGone=%t: got %v, want %v", test.isDeleted, test.refuseIfGone, err, test.want)
		}
	}
}
