// Package slownode makes a node that has become slow step aside: the next primaries run its queues, and clients and
// load balancers prefer other nodes. It stays a replica and a voter, and serves the clients that it has.
//
// The other members cannot decide that, because they would disagree, and two queues let two creations of a key
// succeed. So they only complain (complaints.go), and the slow node hands its queues over by itself (phases.go):
//
//	phase      begins                                    a write for one of the node's queues
//	---------  ----------------------------------------  ---------------------------------------------
//	hosting                                              runs
//	draining   when most members complain                waits, so that it cannot pass a running one
//	aside      when the running writes have ended        goes to the next primary
//	returning  when most members no longer complain      waits for the writes that run elsewhere
//
// While the node is aside, it sends notices to all members, which then send their writes to the next primaries at once.
//
// Example: the round trips of n2 grow by 200 ms. After two slow probes each, n1 and n3 complain, at about 0.6 s. n2
// finishes its running writes, and sends its first notices at 1 s. When its answers are prompt again, the complaints
// stop, and n2 takes its queues back 2 s later.
//
// Invariants:
//
//   - At most one node is aside, because that takes a majority, and a member complains about one node at a time.
//   - A member complains only while a load balancer would use it, and the others make a majority without the slow node.
//   - Complaints and notices expire, so the loss of a node or a message ends the hand-over.
package slownode

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

const (
	// interval is the pause between two complaints, and between two notices.
	interval = 250 * time.Millisecond
	// complaintLife and noticeLife are how long the receiver acts on one.
	complaintLife = 2 * time.Second
	noticeLife    = time.Second
	// callTimeout limits the calls that send them. A node whose round trips take longer is not worth waiting for.
	callTimeout = 3 * time.Second
)

// Members is the node's view of the cluster, and its failure detector. [cluster.State] implements it.
type Members interface {
	View() *cluster.View
	Reachable(id string) bool
	Lagging() []string
	LagSeen() <-chan struct{}
	RoundTrips(id string) (present, usual time.Duration)
	RaiseDistance(id string, rtt time.Duration)
}

// Options are the dependencies of a Monitor. All fields are required.
type Options struct {
	Self      string
	Members   Members
	Transport peer.Transport
	// CheckFit returns an error if this node could not take over the queues and the clients of another.
	CheckFit func(context.Context) error
	// CPUDelay returns the longest time that this process has recently waited for a processor.
	CPUDelay func() time.Duration
	Now      func() time.Time
	Logger   *slog.Logger
}

// Monitor is a node's part in all hand-overs, its own and those of other members. It is safe for concurrent use.
type Monitor struct {
	opts Options

	phase atomic.Pointer[phase]
	// running counts the writes between Enter and Leave.
	running atomic.Int64
	// notice is the latest one of a member that is aside, or nil.
	notice     atomic.Pointer[notice]
	complained concurrent.Signal
	mu         struct {
		sync.Mutex
		// complaints has the latest complaint of each member.
		complaints map[string]complaint
	}
}

type notice struct {
	from string
	at   time.Time
}

// New returns a Monitor. The caller must call Run.
func New(o Options) *Monitor {
	m := &Monitor{opts: o, complained: concurrent.NewSignal()}
	m.phase.Store(newPhase(hosting))
	m.mu.complaints = make(map[string]complaint)
	return m
}

// Run complains about slow members, and steps aside when they complain, until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { m.runComplaints(ctx) })
	loops.Go(func() { m.runPhases(ctx) })
	loops.Wait()
}

// HandleNotice records whether a member is aside.
func (m *Monitor) HandleNotice(_ context.Context, from string, n *wire.QueueNotice) (wire.Message, error) {
	if n.HandedOver {
		m.notice.Store(&notice{from: from, at: m.opts.Now()})
	} else if last := m.notice.Load(); last != nil && last.from == from {
		m.notice.CompareAndSwap(last, nil)
	}
	return &wire.Ack{}, nil
}

// Aside returns the member that has handed over its queues, which may be this node, or "".
func (m *Monitor) Aside() string {
	if m.phase.Load().kind == aside {
		return m.opts.Self
	}
	if n := m.notice.Load(); n != nil && m.isYounger(n.at, noticeLife) {
		return n.from
	}
	return ""
}

// IsHosting reports whether this node's queues are on it, and are not moving.
func (m *Monitor) IsHosting() bool { return m.phase.Load().kind == hosting }

// CheckPrompt returns an error while clients should prefer other nodes.
func (m *Monitor) CheckPrompt() error {
	if kind := m.phase.Load().kind; kind != draining && kind != aside {
		return nil
	}
	return fmt.Errorf("node %s answers much more slowly than the other members", m.opts.Self)
}

func (m *Monitor) isYounger(at time.Time, life time.Duration) bool {
	return m.opts.Now().Sub(at).Abs() < life
}

// owners returns the members that own partitions. Only they count for a majority.
func (m *Monitor) owners() []string {
	v := m.opts.Members.View()
	return slicesx.Filter(cluster.IDs(v.Members), v.Placed)
}

// others returns all members but this node.
func (m *Monitor) others() []string {
	return slicesx.Except(cluster.IDs(m.opts.Members.View().Members), m.opts.Self)
}

func (m *Monitor) call(ctx context.Context, node string, request wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := m.opts.Transport.Call(ctx, node, request)
	return err
}
