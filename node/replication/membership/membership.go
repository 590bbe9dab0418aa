// Package membership executes membership changes in a running cluster (Dynamo paper, sections 4.8 and
// 4.9). It adds a ring for the new membership, waits until anti-entropy has copied the data to the new
// owners, and retires the old ring. Any node may perform any step, even concurrently with another node.
//
// [Mover.Change] in admin.go validates and records an administrator's command. Mover.step in this
// file then drives it to completion.
package membership

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/admission"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// State is the cluster's metadata.
type State interface {
	View() *cluster.View
	Decide(ctx context.Context, d cluster.Decision) (*cluster.View, error)
	Preview(d cluster.Decision) (*cluster.View, error)
	UpdateKeyspace(ctx context.Context, name string, edit func(*cluster.View, *cluster.Keyspace) error) (*cluster.View, error)
	Reachable(id string) bool
	Steps
	Epochs
}

// Steps are the metadata changes that follow automatically from an administrator's decision.
type Steps interface {
	Place(ctx context.Context, running func(id string) bool) (bool, error)
	Retire(ctx context.Context, rings string) error
	Finish(ctx context.Context, drained func(id string) bool) error
}

// Transport calls any member, including this node.
type Transport interface {
	Call(ctx context.Context, node string, m wire.Message) (wire.Message, error)
}

// Options configure a Mover. All fields except Refusal and those for auto_join and full disks are required.
type Options struct {
	Self      string
	State     State
	Transport Transport
	// RefusedDatabase reports whether a running node is refused admission because of its database,
	// and describes that database.
	RefusedDatabase func(node string) (admission.Database, bool)
	// Refusal returns why this node takes no part in the cluster, or nil.
	Refusal func() error
	// JoinRequests returns the nodes that ask to join by auto_join.
	JoinRequests func() []cluster.Member
	// Zone, if set, is the zone that this member moves to by auto_join, while Admitted returns true.
	Zone     string
	Admitted func() bool
	// Inserter, if set, lets a join avoid full disks.
	Inserter Inserter
	// Every is the interval between steps. CallTimeout bounds one call.
	Every, CallTimeout time.Duration
	Logger             *slog.Logger
}

// Mover handles membership commands and completes them in the background. It must be closed.
type Mover struct {
	opts   Options
	ctx    context.Context
	cancel context.CancelFunc
	jobs   jobs.Group
	// barrier, drainMarks, movingSteps, partialJoinSteps and autoJoinWait are owned by the run goroutine.
	barrier barrierState
	// drainMarks has, for each leaving node that has no objects left, the gaps that must close before it is removed.
	drainMarks map[string]backlogMarks
	// movingSteps counts the steps in which the current move could not finish.
	movingSteps int
	// partialJoinSteps counts the consecutive steps in which only some of the joining members were running.
	partialJoinSteps int
	autoJoinWait     string
	// mu.waitReason is the error of the last step, or "".
	mu struct {
		sync.Mutex
		waitReason string
	}
}

// barrierState holds the members' replies to a barrier request. A member replies once it has
// activated the given rings and finished all earlier requests. The reply records its anti-entropy
// progress at that point, because only later comparisons count toward the transfer.
type barrierState struct {
	rings   string
	replies map[string]*wire.MoveStateReply
	// marks notes the gaps that must close before the old ring is retired. It is empty until all objects have been
	// transferred.
	marks backlogMarks
}

// Start starts a Mover.
func Start(o Options) *Mover {
	m := &Mover{opts: o, drainMarks: make(map[string]backlogMarks)}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.jobs.Start("transfers", m.run)
	return m
}

// Close cancels the current step and waits for it.
func (m *Mover) Close() {
	m.cancel()
	m.jobs.Wait()
}

// Jobs returns the state of each background job.
func (m *Mover) Jobs() map[string]jobs.State { return m.jobs.States() }

func (m *Mover) run(j *jobs.Job) {
	t := time.NewTicker(m.opts.Every)
	defer t.Stop()
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-t.C:
		}
		var err error
		j.Work(func() {
			m.autoJoin()
			err = m.step()
		})
		if m.ctx.Err() != nil {
			return
		}
		m.setWaitReason(err)
	}
}

// setWaitReason records why the change is waiting, and logs the reason if it is new.
func (m *Mover) setWaitReason(err error) {
	now := ""
	if err != nil {
		now = err.Error()
	}
	m.mu.Lock()
	was := m.mu.waitReason
	m.mu.waitReason = now
	m.mu.Unlock()
	if now != was && now != "" {
		m.opts.Logger.Info("membership change is waiting", "reason", err)
	}
}

func (m *Mover) waitReason() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.waitReason
}

// step advances pending changes if this node is the leader. The error explains why they must wait.
func (m *Mover) step() error {
	v := m.opts.State.View()
	if !m.isLeader(v) {
		return nil
	}
	if placed, err := m.opts.State.Place(m.ctx, m.placeable(v)); placed || err != nil {
		if placed {
			m.opts.Logger.Info("partition transfer started", "rings", m.opts.State.View().Rings())
		}
		return err
	}
	if v = m.opts.State.View(); v.Moving() {
		clear(m.drainMarks)
		if waiting := m.retireIfDone(v); waiting != nil {
			return cmp.Or(m.avoidFullDisks(v), waiting)
		}
		m.movingSteps = 0
		return nil
	}
	m.advanceEpoch(v)
	if err := m.checkRejoined(v); err != nil {
		return err
	}
	var waiting error
	err := m.opts.State.Finish(m.ctx, func(id string) bool {
		if !m.drained(v, id) {
			delete(m.drainMarks, id)
			return false
		}
		// Its last hints may have opened gaps that only its version log can fill.
		if m.drainMarks[id] == nil {
			m.drainMarks[id] = make(backlogMarks)
		}
		if err := m.awaitBacklogs(v, m.drainMarks[id]); err != nil {
			waiting = err
			return false
		}
		delete(m.drainMarks, id)
		return true
	})
	return cmp.Or(err, waiting)
}

// isLeader reports whether this node is the first reachable member that is up and owns partitions.
// If no owner is up, as when the only node is replaced, joining and leaving owners qualify. Several
// nodes can be leaders at the same time.
func (m *Mover) isLeader(v *cluster.View) bool {
	anyUp := slices.ContainsFunc(v.Members, func(o cluster.Member) bool { return o.Status == cluster.Up && v.Placed(o.ID) })
	for _, member := range v.Members {
		qualifies := (member.Status == cluster.Up || !anyUp) && v.Placed(member.ID)
		if qualifies && (member.ID == m.opts.Self || m.opts.State.Reachable(member.ID)) {
			return member.ID == m.opts.Self
		}
	}
	return false
}

// maxPartialJoinSteps is for how many steps running joiners wait for the others. Nodes that were added together learn
// of that at slightly different times, and each further ring would move some data again.
const maxPartialJoinSteps = 6

// placeable returns a function that reports whether a member without partitions may get some in this step.
func (m *Mover) placeable(v *cluster.View) func(id string) bool {
	var joiners []string
	for _, member := range v.Members {
		if member.Status == cluster.Joining && member.Replaces == "" && !v.Placed(member.ID) {
			joiners = append(joiners, member.ID)
		}
	}
	ready := sync.OnceValue(func() []string { return m.readyJoiners(v, joiners) })
	return func(id string) bool {
		if slices.Contains(joiners, id) {
			return slices.Contains(ready(), id)
		}
		// A replacement may restore lost copies, so it waits for no other member.
		_, known := v.Member(id)
		return known && len(m.running(v, id)) > 0
	}
}

// readyJoiners returns those of the joiners that may get partitions now.
//
// None may while a member is down. The move could not finish, and its ring cannot be withdrawn. If the new node then
// failed too, that ring would lack majorities until the member returns, even after a cancellation.
func (m *Mover) readyJoiners(v *cluster.View, joiners []string) []string {
	running := m.running(v, joiners...)
	if len(running) == 0 || !m.allRunning(v) {
		return nil
	}
	if len(running) < len(joiners) && m.partialJoinSteps < maxPartialJoinSteps {
		m.partialJoinSteps++
		return nil
	}
	m.partialJoinSteps = 0
	return running
}

// allRunning reports whether all members that may store data are running. It asks them, because the failure detector
// lags by seconds.
func (m *Mover) allRunning(v *cluster.View) bool {
	holders := cluster.IDs(v.Holders())
	return slicesx.All(holders, m.opts.State.Reachable) && len(m.running(v, holders...)) == len(holders)
}

// running returns those of the nodes that respond and have the same active rings.
func (m *Mover) running(v *cluster.View, nodes ...string) (running []string) {
	for _, r := range m.broadcast(nodes, &wire.MoveState{Rings: v.Rings()}) {
		if r.Err == nil {
			running = append(running, r.Node)
		}
	}
	return running
}

func (m *Mover) queryMoveState(id string, q *wire.MoveState) (*wire.MoveStateReply, error) {
	r := m.broadcast([]string{id}, q)[0]
	return r.Reply, r.Err
}

func (m *Mover) client() peer.Client {
	return peer.Client{Transport: m.opts.Transport, Timeout: m.opts.CallTimeout}
}

// broadcast sends q to the nodes. Each error names its node.
func (m *Mover) broadcast(nodes []string, q *wire.MoveState) []peer.Result[*wire.MoveStateReply] {
	results := peer.Broadcast[*wire.MoveStateReply](m.ctx, m.client(), nodes, q)
	for i, r := range results {
		if r.Err != nil {
			results[i].Err = fmt.Errorf("node %s: %w", r.Node, r.Err)
		}
	}
	return results
}

// askAll queries all members that may store data, and fails if any of them fails.
func (m *Mover) askAll(v *cluster.View, q *wire.MoveState) (map[string]*wire.MoveStateReply, error) {
	replies, errs := m.askEach(v, q)
	for _, member := range v.Holders() {
		if err := errs[member.ID]; err != nil {
			return nil, err
		}
	}
	return replies, nil
}

// askEach is like askAll but returns each member's reply or error.
func (m *Mover) askEach(v *cluster.View, q *wire.MoveState) (map[string]*wire.MoveStateReply, map[string]error) {
	replies, errs := make(map[string]*wire.MoveStateReply), make(map[string]error)
	for _, r := range m.broadcast(cluster.IDs(v.Holders()), q) {
		if r.Err != nil {
			errs[r.Node] = r.Err
		} else {
			replies[r.Node] = r.Reply
		}
	}
	return replies, errs
}

// retireIfDone retires the old rings once every member has, in this order, activated the new ring,
// finished its earlier requests, sent all of its data to the owners in all active rings, and fetched the
// history of the data that it has received.
func (m *Mover) retireIfDone(v *cluster.View) error {
	rings := v.Rings()
	if m.barrier.rings != rings {
		at, err := m.askAll(v, &wire.MoveState{Rings: rings, Barrier: true, Resizes: v.Resizing()})
		if err != nil {
			return err
		}
		m.barrier = barrierState{rings: rings, replies: at, marks: make(backlogMarks)}
	}
	now, err := m.askAll(v, &wire.MoveState{Rings: rings, Resizes: v.Resizing()})
	if err != nil {
		return err
	}
	for _, id := range cluster.IDs(v.Holders()) {
		r, mark := now[id], m.barrier.replies[id]
		if mark == nil || mark.Process != r.Process {
			m.barrier = barrierState{} // the restart may have lost data, and the fate of its requests is unknown
			return fmt.Errorf("node %s has restarted", id)
		}
		if r.Whole <= mark.Begun {
			return fmt.Errorf("node %s is synchronizing its replicas", id)
		}
	}
	if err := m.awaitBacklogs(v, m.barrier.marks); err != nil {
		return err
	}
	if err := m.opts.State.Retire(m.ctx, rings); err != nil {
		return err
	}
	m.opts.Logger.Info("partition transfer finished", "rings", m.opts.State.View().Rings())
	return nil
}

// drained reports whether a node stores no objects and will receive no more.
func (m *Mover) drained(v *cluster.View, id string) bool {
	if _, err := m.askAll(v, &wire.MoveState{Rings: v.Rings(), Barrier: true}); err != nil {
		return false
	}
	r, err := m.queryMoveState(id, &wire.MoveState{Rings: v.Rings(), Barrier: true})
	return err == nil && r.Foreign == 0 && r.Hints == 0
}
