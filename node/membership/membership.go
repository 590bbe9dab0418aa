// Package membership carries out what administrators decide about the members of a running cluster: it places them on a
// ring, waits until the new owners of partitions hold what the old ones did, and gives the old ring up (Dynamo paper, sections 4.8
// and 4.9). Any node may do any step, and a step that two nodes take at once does no harm.
package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/internal/admit"
	"dynamo/node/jobs"
	"dynamo/node/peer"
	"dynamo/node/wire"
)

// State is the cluster's metadata.
type State interface {
	View() *cluster.View
	Decide(ctx context.Context, d cluster.Decision) (*cluster.View, error)
	Preview(d cluster.Decision) (*cluster.View, error)
	ResizeKeyspace(ctx context.Context, k cluster.Keyspace) (*cluster.View, error)
	Reachable(id string) bool
	Steps
	Epochs
}

// Steps are what nodes do of their own accord once an administrator has decided.
type Steps interface {
	Place(ctx context.Context, heard func(id string) bool) (bool, error)
	Retire(ctx context.Context, rings string) error
	Finish(ctx context.Context, drained func(id string) bool) error
}

// Transport reaches all members; a call to this node itself is served in place.
type Transport interface {
	Call(ctx context.Context, node string, m wire.Message) (wire.Message, error)
}

// Options configure a Mover. All fields are required.
type Options struct {
	Self      string
	State     State
	Transport Transport
	// RefusedDatabase returns the database that keeps a running node from being admitted.
	RefusedDatabase func(node string) (admit.Database, bool)
	// Every is the pause between two steps, CallTimeout bounds one message.
	Every, CallTimeout time.Duration
	Logger             *slog.Logger
}

// Mover takes the steps of changes of the membership, and answers administrators. Close it.
type Mover struct {
	o      Options
	ctx    context.Context
	cancel context.CancelFunc
	jobs   jobs.Group
	// marks belongs to the goroutine of run.
	marks marks
	// mu.waits is what the last step waited for, "" for nothing.
	mu struct {
		sync.Mutex
		waits string
	}
}

// marks are where the members were when all of them had ended what they began before the rings came into force.
type marks struct {
	rings string
	at    map[string]*wire.MoveStateReply
}

// Start starts a Mover.
func Start(o Options) *Mover {
	m := &Mover{o: o}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.jobs.Start("transfers", m.run)
	return m
}

// Close ends the step under way and waits for it.
func (m *Mover) Close() {
	m.cancel()
	m.jobs.Wait()
}

// Jobs says what its jobs are doing.
func (m *Mover) Jobs() map[string]jobs.State { return m.jobs.States() }

func (m *Mover) run(j *jobs.Job) {
	t := time.NewTicker(m.o.Every)
	defer t.Stop()
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-t.C:
		}
		var err error
		j.Work(func() { err = m.step() })
		if m.ctx.Err() != nil {
			return
		}
		m.note(err)
	}
}

// note keeps what the change waits for, and logs it when that is something new.
func (m *Mover) note(err error) {
	now := ""
	if err != nil {
		now = err.Error()
	}
	m.mu.Lock()
	was := m.mu.waits
	m.mu.waits = now
	m.mu.Unlock()
	if now != was && now != "" {
		m.o.Logger.Info("a change of the membership waits", "for", err)
	}
}

func (m *Mover) waits() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.waits
}

// step takes the next step of what is to be done, if this node is the one to take it. The error is what it waits for.
func (m *Mover) step() error {
	v := m.o.State.View()
	if !m.leads(v) {
		return nil
	}
	if placed, err := m.o.State.Place(m.ctx, m.heard(v)); placed || err != nil {
		if placed {
			m.o.Logger.Info("partitions begin to move", "rings", m.o.State.View().Rings())
		}
		return err
	}
	if v = m.o.State.View(); v.Moving() {
		return m.move(v)
	}
	m.advanceEpoch(v)
	if err := m.checkRejoined(v); err != nil {
		return err
	}
	return m.o.State.Finish(m.ctx, m.drained(v))
}

// leads reports whether this node is the first of the full members that it can reach. Two nodes may both think so.
func (m *Mover) leads(v *cluster.View) bool {
	for _, member := range v.Members {
		if member.Status == cluster.Up && v.Placed(member.ID) && (member.ID == m.o.Self || m.o.State.Reachable(member.ID)) {
			return member.ID == m.o.Self
		}
	}
	return false
}

// heard returns what says that a node runs and has heard of its cluster.
func (m *Mover) heard(v *cluster.View) func(id string) bool {
	return func(id string) bool {
		_, err := m.ask(id, &wire.MoveState{Rings: v.Rings()})
		return err == nil
	}
}

func (m *Mover) ask(id string, q *wire.MoveState) (*wire.MoveStateReply, error) {
	r := m.broadcast([]string{id}, q)[0]
	return r.Reply, r.Err
}

// broadcast sends q to the nodes. Each error names its node.
func (m *Mover) broadcast(nodes []string, q *wire.MoveState) []peer.Result[*wire.MoveStateReply] {
	ctx, cancel := context.WithTimeout(m.ctx, m.o.CallTimeout)
	defer cancel()
	results := peer.Broadcast[*wire.MoveStateReply](ctx, m.o.Transport, nodes, q)
	for i, r := range results {
		if q.Resizes && peer.Unsupported(r.Err) {
			r.Err = errOutdated
		}
		if r.Err != nil {
			results[i].Err = fmt.Errorf("node %s: %w", r.Node, r.Err)
		}
	}
	return results
}

// askAll asks all members that may hold copies; all have to answer.
func (m *Mover) askAll(v *cluster.View, q *wire.MoveState) (map[string]*wire.MoveStateReply, error) {
	replies, errs := m.askEach(v, q)
	for _, member := range v.Holders() {
		if err := errs[member.ID]; err != nil {
			return nil, err
		}
	}
	return replies, nil
}

// askEach asks the same members, and returns what came of each.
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

// errComparing says that copies are still on their way.
var errComparing = errors.New("the members compare what they hold")

// move gives up the old rings once nothing depends on them: every member has had the new one in force, has ended its
// requests from before, and has then handed all that it holds to all owners, by whichever ring.
func (m *Mover) move(v *cluster.View) error {
	rings := v.Rings()
	if m.marks.rings != rings {
		at, err := m.askAll(v, &wire.MoveState{Rings: rings, Barrier: true, Resizes: v.Resizing()})
		if err != nil {
			return err
		}
		m.marks = marks{rings, at}
	}
	now, err := m.askAll(v, &wire.MoveState{Rings: rings, Resizes: v.Resizing()})
	if err != nil {
		return err
	}
	for id, r := range now {
		mark := m.marks.at[id]
		if mark == nil || mark.Process != r.Process {
			m.marks = marks{} // what it had in hand is unknown, and so is what its disk has lost
			return fmt.Errorf("node %s has begun anew", id)
		}
		if r.Whole <= mark.Begun {
			return errComparing
		}
	}
	if err := m.o.State.Retire(m.ctx, rings); err != nil {
		return err
	}
	m.o.Logger.Info("partitions have moved", "rings", m.o.State.View().Rings())
	return nil
}

// drained returns what says that a node holds nothing any more, and will be given nothing.
func (m *Mover) drained(v *cluster.View) func(id string) bool {
	return func(id string) bool {
		if _, err := m.askAll(v, &wire.MoveState{Rings: v.Rings(), Barrier: true}); err != nil {
			return false
		}
		r, err := m.ask(id, &wire.MoveState{Rings: v.Rings(), Barrier: true})
		return err == nil && r.Foreign == 0 && r.Hints == 0
	}
}
