package measure

import (
	"context"
	"syscall"
	"time"
)

const (
	// quorumLossTime is how long several nodes are stopped or paused together.
	quorumLossTime = time.Second
	// restartInterval passes in a rolling restart between the recovery of one node and the stop of the next.
	restartInterval = time.Second
	// slowRoundTrip is added to the round trips between a slow node and its peers.
	slowRoundTrip = 200 * time.Millisecond

	noIncident = "healthy"
)

// incident is something that happens to a cluster under load.
type incident struct {
	name, title string
	// cause returns with all processes running and connected again.
	cause func(fault, context.Context) error
	// hitsMinority means that most nodes keep running, so that the choice of the others matters.
	hitsMinority bool
	needsRelays  bool
	// addsNode means that the cluster cannot be used again. Only dynamo moves partitions to a new node.
	addsNode bool
}

// incidents returns those of a cluster with that many nodes. It lists those last that need a new cluster before or after them.
func incidents(nodes int) []incident {
	twoAreMinority, newNode := false, "fourth"
	if nodes == maxNodes {
		twoAreMinority, newNode = true, "sixth"
	}
	return []incident{
		{name: noIncident, title: "no fault", cause: fault.wait},
		{name: "killed", title: "one node is killed", cause: fault.killOne, hitsMinority: true},
		{name: "silent", title: "one node is silent", cause: fault.pauseOne, hitsMinority: true},
		{name: "rolling-restart", title: "rolling restart", cause: fault.restartInTurn},
		{name: "all-killed", title: "all are killed and restarted", cause: fault.killAll},
		{name: "second-restarts", title: "one is down, another restarts", cause: endSecond(syscall.SIGTERM), hitsMinority: twoAreMinority},
		{name: "second-killed", title: "one is down, another crashes", cause: endSecond(syscall.SIGKILL), hitsMinority: twoAreMinority},
		{name: "two-silent", title: "two pause for 1 s", cause: fault.pauseTwo, hitsMinority: twoAreMinority},
		{name: "join", title: "a " + newNode + " node joins", cause: fault.join, addsNode: true},
		{name: "cut", title: "one node is cut off from its peers", cause: fault.cutOne, hitsMinority: true, needsRelays: true},
		{name: "slow", title: "one node is 200 ms slower", cause: fault.slowOne, hitsMinority: true, needsRelays: true},
	}
}

func incidentNames() (names []string) {
	for _, in := range incidents(defaultNodes) {
		names = append(names, in.name)
	}
	return names
}

// fault has the parameters of one occurrence of an incident.
type fault struct {
	store incidentStore
	// order lists all nodes, in the order in which they are hit.
	order []int
	// length is that of a fault of one node.
	length time.Duration
}

func (f fault) wait(ctx context.Context) error {
	pause(ctx, f.length)
	return nil
}

func (f fault) killOne(ctx context.Context) error {
	return f.endFor(ctx, f.length, syscall.SIGKILL, f.order[:1])
}

func (f fault) killAll(ctx context.Context) error {
	return f.endFor(ctx, quorumLossTime, syscall.SIGKILL, f.order)
}

func (f fault) pauseOne(ctx context.Context) error { return f.pauseFor(ctx, f.length, f.order[:1]) }

func (f fault) pauseTwo(ctx context.Context) error {
	return f.pauseFor(ctx, quorumLossTime, f.order[:2])
}

func (f fault) cutOne(ctx context.Context) error {
	heal := f.store.nodes().relays.isolate(f.order[0])
	defer heal()
	return f.wait(ctx)
}

func (f fault) slowOne(ctx context.Context) error {
	heal := f.store.nodes().relays.slowDown(f.order[0], slowRoundTrip/2)
	defer heal()
	return f.wait(ctx)
}

func (f fault) join(ctx context.Context) error { return f.store.(*dynamoStore).join(ctx) }

func (f fault) restartInTurn(ctx context.Context) error {
	for _, node := range f.order {
		if d, ok := f.store.(*dynamoStore); ok {
			if err := d.command(ctx, "cluster", "can-stop", nodeID(node), "--retry-for", healthTimeout.String()); err != nil {
				return err
			}
		}
		if err := f.endFor(ctx, 0, syscall.SIGTERM, []int{node}); err != nil {
			return err
		}
		if err := awaitHealth(ctx, f.store); err != nil {
			return err
		}
		pause(ctx, restartInterval)
	}
	return nil
}

// endSecond returns a cause that restarts a node with a signal while another one is down.
func endSecond(signal syscall.Signal) func(fault, context.Context) error {
	return func(f fault, ctx context.Context) error {
		c, first, second := f.store.nodes(), f.order[:1], f.order[1:2]
		if err := c.end(ctx, syscall.SIGKILL, first); err != nil {
			return err
		}
		pause(ctx, f.length/2)
		if err := f.endFor(ctx, quorumLossTime, signal, second); err != nil {
			return err
		}
		pause(ctx, f.length/2)
		return c.restart(first)
	}
}

func (f fault) endFor(ctx context.Context, d time.Duration, signal syscall.Signal, nodes []int) error {
	if err := f.store.nodes().end(ctx, signal, nodes); err != nil {
		return err
	}
	pause(ctx, d)
	return f.store.nodes().restart(nodes)
}

func (f fault) pauseFor(ctx context.Context, d time.Duration, nodes []int) error {
	if err := f.store.nodes().signal(syscall.SIGSTOP, nodes); err != nil {
		return err
	}
	pause(ctx, d)
	return f.store.nodes().signal(syscall.SIGCONT, nodes)
}
