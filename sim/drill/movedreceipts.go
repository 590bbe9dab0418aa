package drill

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/storage/store"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// movedReceiptDrills lists the drills on the receipts that a membership change copies.
func movedReceiptDrills() []Drill {
	drill := func(name string, play func(*keyedBatch)) Drill {
		return Drill{name, oracle.ExactlyOnce, 7, func(s *stage) { play(s.newKeyedBatch()) }, func(o *sim.Options) {
			withBatchKeyspaces(o)
			o.Spare = []string{"n4", "n5", "n6", "n7"}
		}}
	}
	return []Drill{
		drill("staying-owners-fetch-no-receipts", stayingOwnersFetchNoReceipts),
		drill("missed-receipts-outlast-moves", missedReceiptsOutlastMoves),
		drill("receipt-arrives-during-move", receiptArrivesDuringMove),
	}
}

func stayingOwnersFetchNoReceipts(b *keyedBatch) {
	b.sendFirst("n1", "first")
	var needless atomic.Int64
	b.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindReceiptsGet && r.From != "n4" {
			needless.Add(1)
		}
		return r.Send()
	})
	b.join("n4", "n3")
	b.awaitMembers()
	if n := needless.Load(); n > 0 {
		b.Errorf("the old owners have requested %d pages of receipts", n)
	}
	if got := b.receiptCount("n4"); got != len(b.keys) {
		b.Errorf("n4 has %d receipts, want %d", got, len(b.keys))
	}
}

// isCopyFor reports whether a request replicates a write to a node, or stores a hint for it.
func isCopyFor(r sim.Request, id string) bool {
	m, ok := r.Message.(*wire.Apply)
	return ok && (r.To == id || m.HintFor == id)
}

// receiptHolders returns the owners of a key that have a receipt for it. It reads their disks, because a retry would
// repair the others.
func (b *keyedBatch) receiptHolders(key []byte) (holders []string) {
	at, err := b.Node(b.IDs[0]).Requests().Locate(b.keyspace, key)
	b.Must(err)
	for _, id := range at.PreferenceList[:3] {
		disk := b.storeOf(id)
		for _, tree := range disk.Trees() {
			b.Must(disk.ScanReceipts(store.Ref{Partition: tree.Partition, Keyspace: tree.Keyspace, Key: key}, func(causal.Receipt) bool {
				holders = append(holders, id)
				return false
			}))
		}
	}
	return holders
}

// expectReplayWithoutHolder retries a write while one owner that has its receipt answers no lookup.
func (b *keyedBatch) expectReplayWithoutHolder(req coordinator.WriteRequest) {
	holders := b.receiptHolders(req.Key)
	if len(holders) == 0 {
		b.Fatalf("no owner has the receipt of %s", req.Key)
	}
	silent := holders[0]
	defer b.Intercept(nil)
	b.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.To == silent && isLookup(r.Message) {
			return nil, errLost()
		}
		return r.Send()
	})
	b.Wait(detectionDelay)
	if resp, err := b.TryWrite(b.otherThan(silent), req); err != nil || !resp.Replayed {
		b.Errorf("retry of %s without %s: got replayed=%t, %v; want a replay", req.Key, silent, resp.Replayed, err)
	}
}

// missedReceiptsOutlastMoves stores each receipt on only two of its three owners, and then makes every kind of
// membership change. The seed selects their order and their members.
func missedReceiptsOutlastMoves(b *keyedBatch) {
	reqs := b.requests("first")
	for i, req := range reqs {
		lagging := b.IDs[i%len(b.IDs)]
		b.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			if isCopyFor(r, lagging) {
				return &wire.Ack{}, nil // as if it were stored in a hint that is lost later
			}
			return r.Send()
		})
		b.Write(b.otherThan(lagging), req)
		b.Wait(deliveryTime)
	}
	b.Intercept(nil)
	b.replaceAll("n1", "later")
	if got := b.receiptCount("n1") + b.receiptCount("n2") + b.receiptCount("n3"); got != 2*len(reqs) {
		b.Fatalf("the owners have %d receipts of %d writes, want two of each", got, len(reqs))
	}

	random := rand.New(rand.NewPCG(b.opts.Seed, 0))
	anyMember := func() string { return b.IDs[random.IntN(len(b.IDs))] }
	lostMember := func() string {
		id := anyMember()
		b.PowerCut(id)
		b.Wait(detectionDelay)
		return id
	}
	leave := func() {
		id := anyMember()
		b.exclude(id)
		b.MustDo(b.Node(b.IDs[0]).Membership().Leave(b.Ctx, id, false))
	}
	finish := func(change string) {
		b.awaitMembers()
		for _, req := range reqs {
			if holders := b.receiptHolders(req.Key); len(holders) < 2 {
				b.Errorf("after %s, only the owners %v have the receipt of %s", change, holders, req.Key)
				return
			}
		}
	}
	changes := []func(){
		func() {
			b.join("n4", anyMember())
			finish("a replacement")
		},
		func() {
			b.join("n5", lostMember())
			finish("the replacement of a lost node")
		},
		func() {
			b.join("n6", "")
			finish("a join")
			leave()
			finish("a leave")
		},
		func() {
			b.join("n7", "")
			b.Until(time.Minute, "partitions move", func() bool { return b.Node(b.IDs[0]).Cluster().Info().Moving })
			leave()
			finish("a leave during a join")
		},
	}
	for _, i := range random.Perm(len(changes)) {
		changes[i]()
	}
	for _, req := range reqs {
		b.expectReplayWithoutHolder(req)
	}
	b.expectAll("later")
}

// receiptArrivesDuringMove replaces n3 while a write is running that knows only the old owners. n1 and n3 store it
// late, and n2 misses it, so n4 must not copy the receipts before the write has ended.
func receiptArrivesDuringMove(b *keyedBatch) {
	reqs := b.requests("first")
	b.Write("n1", reqs[1])
	b.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if isCopyFor(r, "n2") {
			return &wire.Ack{}, nil
		}
		if isLookup(r.Message) {
			b.Wait(5 * time.Second)
		}
		return r.Send()
	})
	ctx, cancel := context.WithTimeout(b.Ctx, b.limits.MaxTimeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	var err error
	wg.Go(func() { _, err = b.Node("n1").Requests().Write(ctx, reqs[0]) })
	b.Wait(deliveryTime)
	b.join("n4", "n3")
	wg.Wait()
	b.Must(err)
	b.awaitMembers()
	b.Intercept(nil)
	b.replaceAll("n1", "later")
	b.expectReplayWithoutHolder(reqs[0])
}
