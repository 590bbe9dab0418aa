package drill

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// laggingDrills lists the drills on requests through a node that cannot know the key's value by itself.
func laggingDrills() []Drill {
	return []Drill{
		accountDrill("unkeyed-blind-put-at-lagging-node", 3, unkeyedBlindPutAtLaggingNode),
		accountDrill("unkeyed-retry-with-small-quorum", 3, unkeyedRetryWithSmallQuorum),
		accountDrill("unkeyed-retry-beside-slow-replicas", 3, unkeyedRetryBesideSlowReplicas),
		accountDrill("unkeyed-creation-beside-slow-replicas", 3, unkeyedCreationBesideSlowReplicas),
		accountDrill("strict-put-beside-slow-replicas", 3, strictPutBesideSlowReplicas),
		accountDrill("delete-is-retried-at-lagging-node", 3, deleteIsRetriedAtLaggingNode),
		accountDrill("unkeyed-writes-in-minority", 3, unkeyedWritesInMinority),
		accountDrill("read-with-fallbacks-is-marked", 5, readWithFallbacksIsMarked),
		accountDrill("stale-side-marks-its-answers", 5, staleSideMarksItsAnswers),
		accountDrill("write-outlasts-connection", 3, writeOutlastsConnection),
	}
}

func accountDrill(name string, nodes int, play func(*account)) Drill {
	return Drill{name, oracle.ExactlyOnce, nodes, func(s *stage) { play(s.newAccount(withAncestors)) }, withInterceptionAndLongContexts}
}

// inBatches repeats the drills of lagging and new replicas, with each write as the line of a batch. The answers
// must be the same.
func inBatches(all []Drill) []Drill {
	drills := slices.Concat(laggingDrills(), minorityDrills(), lateRetryDrills(), attributeDrills(), contextDrills(), reusedKeyDrills(), lateJobDrills())
	others := []string{
		"wiped-disk-writes", "token-of-a-write", "lagging-node-replaces-a-write", "slow-clock-overwrites", "replica-lacks-past",
		"ancestor-is-elsewhere", "receipt-holder-is-slow", "receipt-holder-is-down", "receipt-holder-has-no-hints",
		"write-after-purge-on-empty-replica", "put-after-expiry-at-stale-node", "replica-lacks-source",
		"replacement-is-forwarded", "context-is-reused", "unkeyed-retry-outlasts-past", "survivor-is-marked",
		"delete-of-old-key-asks-no-log",
	}
	drills = append(drills, slicesx.Filter(all, func(d Drill) bool { return slices.Contains(others, d.Name) })...)
	for i, d := range drills {
		drills[i].Name += "-as-batch"
		drills[i].play = func(s *stage) {
			s.WritesInBatches = true
			d.play(s)
		}
	}
	return drills
}

func unkeyed(req coordinator.WriteRequest) coordinator.WriteRequest {
	req.IdempotencyKey = ""
	return req
}

func unkeyedBlindPutAtLaggingNode(a *account) {
	a.uniteBlindPuts()
	a.keepStale()
	for i, options := range []coordinator.Options{{}, {R: 1, W: 1}, {PrimariesOnly: true}} {
		a.key = fmt.Sprint("key-", i)
		a.options = coordinator.Options{}
		a.update(`{"count":60}`, 0)
		a.Wait(deliveryTime)
		a.options = options
		a.write(atStaleNode, unkeyed(a.put(`{"count":30}`)), "no-context")
	}
}

// expireUnkeyedPut stores a put that only its context and body identify, and waits until it has expired.
func (a *account) expireUnkeyedPut() coordinator.WriteRequest {
	put := unkeyed(a.put(`{"count":2}`))
	put.Token = a.Get(a.via(1)).Token
	put.TTL = new(time.Second)
	a.write(1, put, "")
	a.Wait(2 * time.Second)
	return put
}

func unkeyedRetryWithSmallQuorum(a *account) {
	a.create(`{"count":1}`)
	a.keepStale()
	put := a.expireUnkeyedPut()
	put.Options = coordinator.Options{R: 1, W: 1}
	a.retryAtStaleNode(put)
}

func unkeyedRetryBesideSlowReplicas(a *account) {
	a.create(`{"count":1}`)
	a.keepStale()
	put := a.expireUnkeyedPut()
	a.delayReads()
	a.retryAtStaleNode(put)
}

// unkeyedCreationBesideSlowReplicas repeats a put that has left no receipt, because it has neither an idempotency key
// nor a deadline. Only a read of a majority finds the first attempt.
func unkeyedCreationBesideSlowReplicas(a *account) {
	a.keepStale()
	creation := unkeyed(a.put(`{"count":1}`))
	creation.Token = a.Get(a.via(1)).Token
	a.write(1, creation, "")
	a.delayReads()
	a.retryAtStaleNode(creation, `{"count":1}`)
}

// strictPutBesideSlowReplicas sends the stale node a context with a version that it lacks. With sloppy=false, the
// put must wait for that version instead of getting a mark.
func strictPutBesideSlowReplicas(a *account) {
	a.keepStale()
	put := a.put("second")
	put.Keyspace = config.DefaultKeyspace
	put.Token = a.Put(sim.Call{Via: a.nodes[1], Keyspace: put.Keyspace, Key: a.key, Value: "first"})
	put.Options = strict()
	a.delayReads()
	a.write(atStaleNode, put, "")
}

// delayReads delays reads of the key for longer than a write usually waits, and keeps repair from copying the key.
func (a *account) delayReads() {
	a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if copiesData(r) {
			return nil, errRefused()
		}
		if m, ok := r.Message.(*wire.Read); ok && string(m.Key) == a.key {
			a.Wait(700 * time.Millisecond)
		}
		return r.Send()
	})
}

// deleteIsRetriedAtLaggingNode leaves one other primary, so that the lookup of the receipt depends on the read.
// Without exact merges, nothing else reveals the retry.
func deleteIsRetriedAtLaggingNode(a *account) {
	a.keepStale()
	deletion := a.put("")
	deletion.Keyspace = notes
	a.write(1, deletion, "")
	a.Put(sim.Call{Via: a.nodes[1], Keyspace: notes, Key: a.key, Value: "later"})
	a.Stop(a.nodes[2])
	a.Wait(detectionDelay)
	a.refuse(wire.KindTreeCompare)
	if !a.write(atStaleNode, deletion, "").Replayed {
		a.Errorf("the retry was stored again")
	}
}

// unkeyedWritesInMinority sends an isolated node the two puts that only a majority can answer rightly.
func unkeyedWritesInMinority(a *account) {
	a.create(`{"count":1}`)
	a.cutOff(atStaleNode)
	retry := a.expireUnkeyedPut()
	a.key = "missed"
	a.update(`{"count":60}`, 0)
	for _, put := range []coordinator.WriteRequest{retry, unkeyed(a.put(`{"count":30}`))} {
		put.Options = coordinator.Options{PrimariesOnly: true}
		a.expectRefusal(atStaleNode, put)
		put.Options = coordinator.Options{W: 1}
		a.write(atStaleNode, put, partialMark)
	}
}

// readWithFallbacksIsMarked reads an absent and an old value on a side with one primary.
func readWithFallbacksIsMarked(a *account) {
	for _, body := range []string{`{"count":1}`, `{"count":2}`} {
		a.cutOff(0, atFallback)
		a.update(body, 0)
		for _, tc := range []struct {
			via  int
			r    coordinator.Quorum
			mark string
		}{{0, 2, partialMark}, {atFallback, 2, partialMark}, {0, 1, ""}, {1, 2, ""}, {atFallback + 1, 2, ""}, {1, 3, partialMark}} {
			q := a.via(tc.via)
			q.R = tc.r
			lines := []coordinator.ReadRequest{{Keyspace: q.Keyspace, Key: []byte(q.Key), Options: q.Options}}
			line := a.Node(q.Via).Requests().GetMany(a.Ctx, lines, coordinator.BatchOptions{})[0].Answer
			if got := a.Get(q); got.Inexact != tc.mark || line.Inexact != tc.mark {
				a.Errorf("%+v: got the mark %q, and %q in a batch", tc, got.Inexact, line.Inexact)
			}
		}
		a.expect(body)
	}
}

// staleSideMarksItsAnswers asks a side with one stale primary for the value after a put. It then repeats a delete
// that has missed the newer value, before and after the partition ends.
func staleSideMarksItsAnswers(a *account) {
	a.create(`{"count":1}`)
	a.cutOff(0, atFallback)
	a.update(`{"count":100}`, 0)
	a.Wait(deliveryTime)
	put := a.put(`{"count":2}`)
	put.Token = a.Get(a.via(0)).Token
	put.ReturnValue = true
	a.write(0, put, partialMark)

	deletion := a.put("")
	a.write(0, deletion, partialMark)
	a.write(0, deletion, partialMark)
	a.Converge()
	a.write(1, deletion, partialMark)
}

// writeOutlastsConnection has the connection to the only other replica time out, as it does in a long pause.
func writeOutlastsConnection(a *account) {
	a.create(`{"count":1}`)
	a.Stop(a.nodes[2])
	a.Wait(detectionDelay)
	for _, condition := range []string{"", "*"} {
		put := a.put(`{"count":2}`)
		put.Token = a.Get(a.via(0)).Token
		put.IfMatch = condition
		pauseEnd := a.opts.Now().Add(time.Second)
		a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			if r.To == a.nodes[1] && a.opts.Now().Before(pauseEnd) {
				return nil, &peer.UnreachableError{Node: r.To, Cause: os.ErrDeadlineExceeded}
			}
			return r.Send()
		})
		a.write(0, unkeyed(put), "")
		a.Wait(detectionDelay)
	}
}
