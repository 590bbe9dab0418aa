package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// A wipe check establishes that the other members have everything that this node had when the check was
// requested. Waiting until the replicas are equal would not do: under load they never are, and the hash
// trees cover only objects. So the node makes one pass over all that it stores, and sends what the
// others lack. The order of the steps matters:
//
//  1. Metadata, without which a member would refuse the objects of a new keyspace.
//  2. Hints and open proposals. Their own jobs deliver and complete them, which turns them into objects.
//  3. Objects.
//  4. Versions. A member knows which ones it lacks only when it has the objects.
//  5. Receipts and resolver modules.
//
// A vote without a proposal needs no copy. A majority has accepted its round, so another owner has it.

const (
	// wipeWaitTimeout limits the wait for hints and proposals. It exceeds the age at which a proposal
	// counts as abandoned.
	wipeWaitTimeout  = 10 * time.Second
	wipePollInterval = 50 * time.Millisecond
	// receiptsPerMessage is the number of receipts that a wipe check sends at a time.
	receiptsPerMessage = 4096
)

// WipeDisk is the part of the store that a wipe check reads in addition to the trees and hints.
type WipeDisk interface {
	ScanVotes(after store.Ref, fn func(store.Ref, record.Vote, error) bool) error
	PartitionReceipts(p ring.Partition, after []byte, limit int) (page []wire.ReceiptEntry, next []byte, err error)
	Modules() ([][32]byte, error)
	Module(sha [32]byte) ([]byte, bool, error)
}

// WipeOptions configure a WipeChecker. All fields are required.
type WipeOptions struct {
	Disk WipeDisk
	// History reads this node's versions of a key.
	History func(*wire.History) (*wire.HistoryReply, error)
	// SyncMetadata exchanges the cluster metadata with a member.
	SyncMetadata func(node string)
}

// WipeChecker runs the wipe checks of a node, one pass at a time. Requests that arrive during a pass
// share the next one. It is safe for concurrent use.
type WipeChecker struct {
	r    *Repairer
	opts WipeOptions
	wake concurrent.Signal
	// Passes are numbered from 1. Invariant: finished <= begun <= requested.
	mu struct {
		sync.Mutex
		requested, begun, finished uint64
		// err is the result of the last finished pass.
		err error
	}
}

// StartWipeChecker starts the job that runs wipe checks. It ends when r is closed.
func (r *Repairer) StartWipeChecker(o WipeOptions) *WipeChecker {
	w := &WipeChecker{r: r, opts: o, wake: concurrent.NewSignal()}
	r.jobs.Start("wipe_check", w.run)
	return w
}

// Serve answers a [wire.WipeCheck]. A request without an ID starts a check and gets its ID, with which the caller
// then polls for the result.
func (w *WipeChecker) Serve(m *wire.WipeCheck) (*wire.WipeCheckReply, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	prefix := fmt.Sprintf("%x-", w.r.opts.Process[:8])
	if m.ID == "" {
		// Request a new pass, because the running one may have missed the latest writes.
		w.mu.requested = w.mu.begun + 1
		w.wake.Notify()
		return &wire.WipeCheckReply{ID: prefix + strconv.FormatUint(w.mu.requested, 10)}, nil
	}
	digits, ours := strings.CutPrefix(m.ID, prefix)
	pass, err := strconv.ParseUint(digits, 10, 64)
	wasRequested := err == nil && 0 < pass && pass <= w.mu.requested
	if !ours || !wasRequested {
		return &wire.WipeCheckReply{Done: true, ID: m.ID, Failure: "it does not know this check, and may have restarted"}, nil
	}
	reply := &wire.WipeCheckReply{Done: w.mu.finished >= pass, ID: m.ID}
	if reply.Done && w.mu.err != nil {
		reply.Failure = w.mu.err.Error()
	}
	return reply, nil
}

func (w *WipeChecker) run(j *jobs.Job) {
	for {
		select {
		case <-w.r.ctx.Done():
			return
		case <-w.wake:
		}
		if !w.begin() {
			continue
		}
		j.Work(func() { w.finish(w.pass()) })
	}
}

// begin reports whether a pass has been requested, and counts it as begun.
func (w *WipeChecker) begin() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	requested := w.mu.requested > w.mu.begun
	w.mu.begun = w.mu.requested
	return requested
}

func (w *WipeChecker) finish(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.finished, w.mu.err = w.mu.begun, err
}

// pass returns nil if the other members durably have all that this node had when it was called.
func (w *WipeChecker) pass() error {
	r := w.r
	for _, member := range r.otherHolders(r.opts.View()) {
		if err := w.sendMetadata(member); err != nil {
			return memberError(member, "cluster metadata", err)
		}
	}
	v := r.opts.View()
	if err := w.checkOtherOwners(v); err != nil {
		return err
	}
	if err := w.awaitHints(); err != nil {
		return err
	}
	if err := w.awaitProposals(v); err != nil {
		return err
	}
	for _, member := range r.otherHolders(v) {
		if err := w.sendObjects(v, member); err != nil {
			return memberError(member, "objects", err)
		}
		if err := w.sendVersions(v, member); err != nil {
			return memberError(member, "earlier versions", err)
		}
		if err := w.sendModules(member); err != nil {
			return memberError(member, "resolver modules", err)
		}
	}
	if err := w.sendReceipts(v); err != nil {
		return err
	}
	if r.opts.View().Rings() != v.Rings() {
		return errors.New("the owners of its partitions have changed during the check")
	}
	return nil
}

// memberError describes the failure to send one kind of data to a member.
func memberError(member, data string, err error) error {
	return fmt.Errorf("failed to send %s to %s: %w", data, member, err)
}

func (w *WipeChecker) sendMetadata(member string) error {
	w.opts.SyncMetadata(member)
	ours := w.r.opts.View().Digest
	reply, err := call[*wire.MetaSyncReply](w.r, member, &wire.MetaSync{Digest: ours})
	if err != nil {
		return err
	}
	if reply.Digest != ours {
		return errors.New("its metadata still differs")
	}
	return nil
}

// checkOtherOwners fails if this node has data that no other member would take. The quorums of the
// keyspaces do not rule that out, because those in the trash have none.
func (w *WipeChecker) checkOtherOwners(v *cluster.View) error {
	for _, id := range w.r.opts.Trees.Trees() {
		ks, stored := v.StoredByID(id.Keyspace)
		root, sound := w.r.opts.Trees.TreeRoot(id)
		if !stored || (sound && root.IsZero()) {
			continue
		}
		if len(sourcesAmong(v, w.r.opts.Self, v.Owners(id.Partition, ks))) == 0 {
			return fmt.Errorf("it has the only replica of some keys of keyspace %s", ks.Name)
		}
	}
	return nil
}

// await polls check until it returns nil, and returns its last error after wipeWaitTimeout.
func (w *WipeChecker) await(check func() error) error {
	ctx, cancel := context.WithTimeout(w.r.ctx, wipeWaitTimeout)
	defer cancel()
	for {
		err := check()
		if err == nil || !jobs.Pause(ctx, wipePollInterval) {
			return err
		}
	}
}

// awaitHints waits for a moment at which this node has no hints.
func (w *WipeChecker) awaitHints() error {
	return w.await(func() error {
		var count int64
		for _, st := range w.r.opts.Hints.HintStats() {
			count += st.Count
		}
		if count > 0 {
			return fmt.Errorf("it has hints that are not delivered yet (%d)", count)
		}
		return nil
	})
}

// awaitProposals waits until the proposals that are open now have been released or overruled. It does
// not wait for later ones, of which a busy node always has some.
func (w *WipeChecker) awaitProposals(v *cluster.View) error {
	pending, err := w.openProposals(v)
	if err != nil || len(pending) == 0 {
		return err
	}
	return w.await(func() error {
		open, err := w.openProposals(v)
		if err != nil {
			return err
		}
		for p := range pending {
			if open[p] {
				return errors.New("it has accepted a conditional write that is not decided yet")
			}
		}
		return nil
	})
}

// proposalID identifies a proposal that this node has accepted.
type proposalID struct {
	keyspace uint64
	key      string
	ballot   uint64
}

// openProposals returns the proposals that this node has accepted and not released. It leaves out the trash and
// partitions that have moved away, because no round will complete those.
func (w *WipeChecker) openProposals(v *cluster.View) (map[proposalID]bool, error) {
	open := make(map[proposalID]bool)
	// A corrupt vote is passed as zero. It is lost already, so it need not block the wipe.
	err := w.opts.Disk.ScanVotes(store.Ref{}, func(ref store.Ref, vote record.Vote, _ error) bool {
		ks, inUse := v.KeyspaceByID(ref.Keyspace)
		if vote.Open() && inUse && slices.Contains(v.Owners(ref.Partition, ks), w.r.opts.Self) {
			open[proposalID{ref.Keyspace, string(ref.Key), vote.Ballot}] = true
		}
		return true
	})
	if err != nil {
		return nil, fmt.Errorf("failed to read its votes: %w", err)
	}
	return open, nil
}

// sendObjects sends the objects that differ on member. It fetches none, so it works on a full disk.
func (w *WipeChecker) sendObjects(v *cluster.View, member string) error {
	r := w.r
	trees := r.sharedTrees(v, member)
	if len(trees) == 0 {
		return nil
	}
	comparison := &peerComparison{node: member}
	if err := r.compareWith(comparison, trees); err != nil {
		return err
	}
	err := concurrent.TryEach(comparison.differ, concurrentTrees, func(t wire.Tree) error {
		return r.compareTree(member, t, r.pushKeys)
	})
	if err != nil {
		return err
	}
	// An equal object may be a buffered write. A message without objects makes the member sync.
	flight := r.opts.Flights.Begin()
	defer r.opts.Flights.End(flight)
	_, err = call[*wire.Ack](r, member, &wire.ObjectsPut{KeyspaceID: trees[0].Keyspace, Generation: flight})
	return err
}

// sendVersions sends the versions that member lacks. It includes the partitions that this node does not
// own, because the versions of a delivered hint stay in the log of its fallback node.
func (w *WipeChecker) sendVersions(v *cluster.View, member string) error {
	for _, ks := range v.Stored() {
		if !ks.Remembers {
			continue
		}
		var partitions []ring.Partition
		for p := range ring.Partition(v.Ring.Q()) {
			if slices.Contains(v.Owners(p, ks), member) {
				partitions = append(partitions, p)
			}
		}
		err := concurrent.TryEach(partitions, concurrentTrees, func(p ring.Partition) error {
			return w.sendTreeVersions(member, ks, p)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *WipeChecker) sendTreeVersions(member string, ks cluster.Keyspace, p ring.Partition) error {
	request := &wire.MissingDots{Tree: wire.Tree{Partition: p, KeyspaceID: ks.ID()}}
	for {
		page, err := call[*wire.MissingDotsReply](w.r, member, request)
		if err != nil {
			return err
		}
		for _, missing := range page.Keys {
			if err := w.sendKeyVersions(member, ks, missing); err != nil {
				return err
			}
		}
		if len(page.Next) == 0 {
			return nil
		}
		request = &wire.MissingDots{Tree: request.Tree, After: page.Next}
	}
}

func (w *WipeChecker) sendKeyVersions(member string, ks cluster.Keyspace, missing wire.KeyDots) error {
	target := wire.Target{Keyspace: ks.Name, KeyspaceID: ks.ID(), Key: missing.Key}
	for dots := missing.Dots; !dots.Empty(); {
		found, err := w.opts.History(&wire.History{Target: target, Dots: dots, Values: true, Packed: true})
		if err != nil || len(found.Entries) == 0 {
			return err
		}
		size := 0
		for _, entry := range found.Entries {
			size += len(entry)
		}
		if err := w.r.throttle.Wait(w.r.ctx, size+objectCost); err != nil {
			return err
		}
		if _, err := call[*wire.Ack](w.r, member, &wire.VersionsPut{Target: target, Entries: found.Entries}); err != nil {
			return err
		}
		dots = dots.Minus(found.Dots)
	}
	return nil
}

func (w *WipeChecker) sendModules(member string) error {
	stored, err := w.opts.Disk.Modules()
	if err != nil {
		return err
	}
	for _, sha := range stored {
		_, err := call[*wire.Ack](w.r, member, &wire.ModuleFetch{SHA256: sha})
		if err == nil {
			continue
		}
		// A wipe cannot lose a module that is corrupt here, or has been removed meanwhile.
		_, found, readErr := w.opts.Disk.Module(sha)
		if found || (readErr != nil && !errors.Is(readErr, store.ErrCorrupt)) {
			return err
		}
	}
	return nil
}

// sendReceipts sends all receipts to the owners of their keys, which store those that they lack.
func (w *WipeChecker) sendReceipts(v *cluster.View) error {
	partitions := make([]ring.Partition, v.Ring.Q())
	for i := range partitions {
		partitions[i] = ring.Partition(i)
	}
	return concurrent.TryEach(partitions, concurrentTrees, func(p ring.Partition) error {
		var after []byte
		for {
			page, next, err := w.opts.Disk.PartitionReceipts(p, after, receiptsPerMessage)
			if err != nil {
				return fmt.Errorf("failed to read its receipts: %w", err)
			}
			if err := w.sendReceiptPage(v, p, page); err != nil || next == nil {
				return err
			}
			after = next
		}
	})
}

func (w *WipeChecker) sendReceiptPage(v *cluster.View, p ring.Partition, page []wire.ReceiptEntry) error {
	for _, member := range w.r.otherHolders(v) {
		owned := slicesx.Filter(page, func(e wire.ReceiptEntry) bool {
			ks, stored := v.StoredByID(e.KeyspaceID)
			return stored && slices.Contains(v.Owners(p, ks), member)
		})
		if len(owned) == 0 {
			continue
		}
		if err := w.r.throttle.Wait(w.r.ctx, len(owned)*replica.ReceiptBytes); err != nil {
			return err
		}
		if _, err := call[*wire.Ack](w.r, member, &wire.ReceiptsPut{Partition: p, Entries: owned}); err != nil {
			return memberError(member, "receipts", err)
		}
	}
	return nil
}
