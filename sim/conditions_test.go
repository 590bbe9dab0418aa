package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// putIf writes a key of the keyspace "locks" if it has this ETag, or if it is absent and etag is empty.
// An empty value deletes it.
func putIf(h *Harness, via, key, value, etag string, o coordinator.Options) (coordinator.Response, error) {
	ctx, cancel := context.WithTimeout(h.Ctx, 2*time.Second)
	defer cancel()
	return h.Node(via).Requests().Write(ctx, coordinator.WriteRequest{
		Keyspace: "locks", Key: []byte(key), Options: o, IfMatch: etag, IfNoneMatch: etag == "",
		Value: causal.Value{Bytes: []byte(value), Deleted: value == ""},
	})
}

// mustVote is like putIf, but requires that a vote has acknowledged the write. It returns the new ETag.
func mustVote(h *Harness, via, key, value, etag string) string {
	h.Helper()
	a, err := putIf(h, via, key, value, etag, coordinator.Options{})
	if err != nil || a.Inexact != "" {
		h.Fatalf("conditional write of %s via %s: got %v, inexact %q", key, via, err, a.Inexact)
	}
	return a.ETag
}

func storedVotes(h *Harness, ids ...string) (n int) {
	h.Helper()
	for _, id := range ids {
		h.Must(h.Node(id).Disk().(*store.Store).ScanVotes(store.Ref{}, func(store.Ref, record.Vote, error) bool { n++; return true }))
	}
	return n
}

func locks() config.Keyspace { return keyspace("locks", config.PolicySiblings) }

func TestWhichConditionsAreVotedOn(t *testing.T) {
	for _, c := range []struct {
		nodes, n, w int
		options     coordinator.Options
		voted       bool
	}{
		{nodes: 3, n: 3, w: 2, voted: true},
		{nodes: 3, n: 3, w: 1},
		{nodes: 3, n: 3, w: 2, options: coordinator.Options{W: 1}},
		{nodes: 3, n: 3, w: 2, options: coordinator.Options{W: coordinator.QuorumLocal}},
		{nodes: 3, n: 3, w: 1, options: coordinator.Options{PrimariesOnly: true}, voted: true},
		{nodes: 3, n: 2, w: 2},
		{nodes: 2, n: 2, w: 1, options: coordinator.Options{PrimariesOnly: true}, voted: true},
		{nodes: 1, n: 1, w: 1, voted: true},
	} {
		ks := locks()
		ks.N, ks.R, ks.W = c.n, c.n/2+1, c.w
		simulate(t, newOptions(c.nodes, 1, ks), func(t *testing.T, h *Harness) {
			a, err := putIf(h, "n1", "k", "v", "", c.options)
			if err != nil || (a.Inexact == "") != c.voted {
				t.Errorf("%+v: got %v, inexact %q", c, err, a.Inexact)
			}
			if _, err := putIf(h, "n1", "k", "v", "", c.options); !isCode(err, problem.PreconditionFailed) {
				t.Errorf("%+v: second create: got %v", c, err)
			}
		})
	}
}

func TestConditionsWithPrimariesDown(t *testing.T) {
	simulate(t, newOptions(5, 1, locks()), func(t *testing.T, h *Harness) {
		h.Crash("n5", 0)
		for i := range 40 {
			key := strconv.Itoa(i)
			mustVote(h, "n1", key, "second", mustVote(h, "n2", key, "first", ""))
		}
		h.Crash("n4", 0)
		h.Crash("n3", 0)
		time.Sleep(10 * time.Second)
		unvoted := 0
		for i := range 40 {
			key := fmt.Sprint("new", i)
			if _, err := putIf(h, "n1", key, "v", "", coordinator.Options{}); err == nil {
				continue
			} else if !isCode(err, problem.QuorumUnmet) {
				t.Errorf("%s: got %v, want quorum_unmet", key, err)
			}
			if _, err := h.Node("n1").Requests().Get(h.Ctx, coordinator.ReadRequest{Keyspace: "locks", Key: []byte(key)}); err != nil {
				continue // without any primary, the key cannot be known to be absent
			}
			unvoted++
			if a, err := putIf(h, "n1", key, "v", "", coordinator.Options{W: 1}); err != nil || a.Inexact != "condition" {
				t.Errorf("%s with w=1: got %v, inexact %q", key, err, a.Inexact)
			}
		}
		if unvoted == 0 || storedVotes(h, "n1", "n2") == 0 {
			t.Fatal("no write was refused, or no record has stayed for the nodes that are down")
		}
		h.Start("n3")
		h.Start("n4")
		h.Start("n5")
		time.Sleep(30 * time.Second)
		if n := storedVotes(h, "n1", "n2", "n3", "n4", "n5"); n != 0 {
			t.Errorf("%d records are left after all nodes have returned", n)
		}
	})
}

// Restarts, a join and a leave make nodes disagree about the proposer and the rings. Writes without an
// idempotency key must succeed all the same.
func TestConditionsSurviveRestartsAndMoves(t *testing.T) {
	simulate(t, optionsWithSpares(4, 1, 1, locks()), func(t *testing.T, h *Harness) {
		var stop atomic.Bool
		var clients sync.WaitGroup
		for i := range 4 {
			clients.Go(func() {
				for etag := ""; !stop.Load(); time.Sleep(150 * time.Millisecond) {
					a, err := putIf(h, "n1", strconv.Itoa(i), "v", etag, coordinator.Options{})
					etag = a.ETag
					if err != nil || a.Inexact != "" {
						t.Errorf("key %d: got %v, inexact %q", i, err, a.Inexact)
						return
					}
				}
			})
		}
		defer clients.Wait()
		defer stop.Store(true)
		for _, id := range []string{"n2", "n3", "n4"} {
			h.Stop(id)
			h.Start(id)
			time.Sleep(time.Second)
		}
		_, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n5"), "", false)
		assert.OK(t, err)
		h.Start("n5")
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up", "n5": "up"})
		_, err = h.Node("n1").Membership().Leave(h.Ctx, "n2", false)
		assert.OK(t, err)
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "removed", "n3": "up", "n4": "up", "n5": "up"})
	})
}

// n2 restarts while n1 is down. If it has lost its disk, only n1 might know the winner.
func TestNodeThatForgotVotesWaitsForAllOwners(t *testing.T) {
	for _, disk := range []string{"intact", "empty"} {
		simulate(t, newOptions(3, 1, locks()), func(t *testing.T, h *Harness) {
			etag := mustVote(h, "n1", "k", "first", "")
			time.Sleep(2 * time.Second)
			h.Crash("n1", 0)
			h.Crash("n2", 0)
			if disk == "empty" {
				h.Wipe("n2")
			}
			for range 2 {
				h.Start("n2")
				time.Sleep(20 * time.Second)
				if _, err := putIf(h, "n3", "k", "v", "", coordinator.Options{}); isCode(err, problem.PreconditionFailed) != (disk == "intact") {
					t.Errorf("%s: got %v", disk, err)
				}
				h.Stop("n2")
			}
			h.Start("n1")
			h.Start("n2")
			time.Sleep(10 * time.Second)
			h.Stop("n1")
			mustVote(h, "n3", "k", "third", etag)
		})
	}
}

func TestRestoredClusterRepeatsNoETag(t *testing.T) {
	o := newOptions(1, 1, config.Keyspace{Name: "locks", N: 1, R: 1, W: 1, Conflict: config.PolicySiblings, Durability: config.DurabilitySync, MaxValueBytes: 1 << 20})
	simulate(t, o, func(t *testing.T, h *Harness) {
		first := mustVote(h, "n1", "k", "first", "")
		snapshot := h.Snapshot("n1")
		lost := mustVote(h, "n1", "k", "lost", first)
		h.Stop("n1")
		h.Restore("n1", snapshot)
		assert.OK(t, h.BootReset(h.Ctx, "n1"))
		time.Sleep(10 * time.Second)
		mustVote(h, "n1", "k", "second", first)
		if _, err := putIf(h, "n1", "k", "v", lost, coordinator.Options{}); !isCode(err, problem.PreconditionFailed) {
			t.Errorf("the ETag of a write that the restore has undone: got %v", err)
		}
	})
}

// A majority has accepted a proposal when its keyspace is deleted.
func TestProposalSurvivesTheTrash(t *testing.T) {
	simulate(t, newOptions(3, 1, locks()), func(t *testing.T, h *Harness) {
		n1 := h.Node("n1")
		catalog, err := n1.Backups().Catalog(h.Ctx)
		assert.OK(t, err)
		i := slices.IndexFunc(catalog.Keyspaces, func(k schema.BackupKeyspace) bool { return k.Name == "locks" })
		target := wire.Target{Keyspace: "locks", KeyspaceID: catalog.Keyspaces[i].ID, Key: []byte("k")}
		o, _ := causal.Object{}.Put(nil, causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1}, causal.Value{Bytes: []byte("chosen")})
		proposal := (&wire.Apply{Target: target, Object: causal.AppendObject(nil, o)}).AppendTo(nil)
		for _, id := range []string{"n1", "n2"} {
			_, err := h.Node(id).Handle(h.Ctx, "n1", &wire.Accept{Target: target, Ballot: 1, Generation: 1 << 55, Proposal: proposal})
			assert.OK(t, err)
		}
		if _, err := n1.Handle(h.Ctx, "n1", &wire.RestoreCheck{KeyspaceID: target.KeyspaceID}); !isCode(err, problem.NotReady) {
			t.Errorf("a restore may start beside the proposal: %v", err)
		}
		assert.OK(t, n1.DropKeyspace(h.Ctx, "locks"))
		time.Sleep(20 * time.Second)
		_, err = n1.Keyspaces().UndeleteKeyspace(h.Ctx, "locks", 0, false)
		assert.OK(t, err)
		time.Sleep(10 * time.Second)
		if a := h.Get(Call{Via: "n3", Keyspace: "locks", Key: "k"}); a.Value == nil || storedVotes(h, "n1", "n2", "n3") > 0 {
			t.Errorf("the proposal was not completed and removed: got %+v", a)
		}
	})
}

// A keyspace has lost its resolver, so the retry of an exact write can share a commit group with a write that is
// not exact. The context of the retry must not cover that write, which its client has not seen.
func TestExactRetryInGroupWithPlainWrite(t *testing.T) {
	o := newOptions(3, 1, builtinKeyspace("cart", true))
	o.Interceptable = true
	simulateFilled(t, o, func(t *testing.T, h *Harness) {
		at, err := h.Node("n1").Requests().Locate("ks", []byte("k"))
		assert.OK(t, err)
		key := Call{Via: at.PreferenceList[0], Keyspace: "ks", Key: "k"}
		put := func(teas int, token, etag string) (coordinator.Response, error) {
			value := causal.Value{Bytes: []byte(cartOf(teas)), ContentType: "application/json"}
			return h.TryWrite(key.Via, coordinator.WriteRequest{Keyspace: "ks", Key: []byte("k"), Value: value, Token: token, IfMatch: etag})
		}
		h.MustDo(put(1, "", ""))
		read := h.Get(key)
		first, err := put(2, read.Token, read.ETag)
		assert.OK(t, err)
		_, _, err = h.Node(key.Via).Keyspaces().PutKeyspace(h.Ctx, "ks", schema.KeyspaceChange{Conflict: new("siblings")})
		assert.OK(t, err)
		h.Wait(5 * time.Second)

		// The round of a write that fails keeps the queue busy, while the other two enter it in order.
		h.Intercept(func(_ context.Context, r Request) (wire.Message, error) {
			if r.Message.Kind() == wire.KindPrepare {
				time.Sleep(50 * time.Millisecond)
			}
			return r.Send()
		})
		var clients sync.WaitGroup
		var retry coordinator.Response
		var retryErr, plainErr error
		clients.Go(func() { _, _ = put(9, "", read.ETag) })
		h.Wait(10 * time.Millisecond)
		clients.Go(func() { retry, retryErr = put(2, read.Token, read.ETag) })
		h.Wait(10 * time.Millisecond)
		clients.Go(func() { _, plainErr = put(3, "", first.ETag) })
		clients.Wait()
		assert.OK(t, errors.Join(retryErr, plainErr))

		h.MustDo(put(4, retry.Token, ""))
		h.ExpectNow(key, cartOf(3), cartOf(4))
	})
}

// A put that two full disks cannot store must leave no proposal behind, or the key could not be deleted.
func TestConditionalDeleteOnFullDisks(t *testing.T) {
	simulate(t, newOptions(3, 1, locks()), func(t *testing.T, h *Harness) {
		etags := make(map[string]string)
		for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
			etags[key] = mustVote(h, "n1", key, "v", "")
		}
		for _, id := range []string{"n2", "n3"} {
			h.Stop(id)
			h.SetFree(id, 18<<20) // below the watermark, but enough for deletes
			h.Start(id)
		}
		time.Sleep(10 * time.Second)
		for key, etag := range etags {
			_, err := putIf(h, "n1", key, "w", etag, coordinator.Options{})
			if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.DiskFull || e.MaybeStored {
				t.Fatalf("put of %s: got %v, want disk_full without maybe_stored", key, err)
			}
			mustVote(h, "n1", key, "", etag)
		}
	})
}
