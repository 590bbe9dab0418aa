package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"dynamo/client"
)

// faultSchedule disrupts a cluster as a replay progresses. The zero value injects no faults.
type faultSchedule struct {
	steps []faultStep
	// maxDuration limits how long a fault lasts, so that the requests it blocks do not exceed their
	// retry timeout.
	maxDuration time.Duration
	// timeout fires when the current fault has lasted maxDuration. It is nil between faults.
	timeout <-chan time.Time
	// log describes the steps taken so far.
	log []string
	// isolated is the name of the node that is cut off from the others, if any.
	isolated atomic.Value
}

// faultStep starts or ends a fault when a share of the events has been handed to the clients.
type faultStep struct {
	percent     int
	startsFault bool
	description string
	run         func(context.Context) error
}

// newFaultSchedule isolates the first node for a while, and later kills and restarts the second.
func newFaultSchedule(l *localCluster, maxDuration time.Duration) *faultSchedule {
	f := &faultSchedule{maxDuration: maxDuration}
	alone, rest, victim := l.nodes[:1], l.nodes[1:], l.nodes[1].name
	f.steps = []faultStep{
		{20, true, fmt.Sprintf("partition %s | %s", names(alone), names(rest)), func(ctx context.Context) error {
			f.isolated.Store(alone[0].name)
			return partition(ctx, alone, rest)
		}},
		{45, false, "heal the partition", func(ctx context.Context) error {
			f.isolated.Store("")
			return partition(ctx, l.nodes, nil)
		}},
		{60, true, "kill -9 " + victim, func(context.Context) error { return l.processes[victim].kill() }},
		{80, false, "restart " + victim, func(context.Context) error { return l.start(victim) }},
	}
	return f
}

// due reports whether the next step must run before the event with the given index.
func (f *faultSchedule) due(index, events int) bool {
	return len(f.steps) > 0 && index >= events*f.steps[0].percent/100
}

// advance runs the next step.
func (f *faultSchedule) advance(ctx context.Context, index int) error {
	step := f.steps[0]
	f.steps, f.timeout = f.steps[1:], nil
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	if err := step.run(ctx); err != nil {
		return fmt.Errorf("%s: %w", step.description, err)
	}
	if step.startsFault {
		f.timeout = time.After(f.maxDuration)
	}
	f.log = append(f.log, fmt.Sprintf("%s at event %d", step.description, index))
	return nil
}

// isolates reports whether n is cut off from the other nodes. Clients may call it concurrently.
func (f *faultSchedule) isolates(n node) bool { return f.isolated.Load() == n.name }

// callOptions lowers the quorums on the isolated node, so that both sides of the partition accept
// writes.
func (f *faultSchedule) callOptions(n node) client.CallOptions {
	if f.isolates(n) {
		return client.CallOptions{R: "1", W: "1"}
	}
	return client.CallOptions{}
}

// partition drops all messages between the nodes of a and b. An empty b reconnects the nodes of a.
func partition(ctx context.Context, a, b []node) error {
	for _, side := range []struct{ here, there []node }{{a, b}, {b, a}} {
		for _, n := range side.here {
			if err := poll(ctx, func(ctx context.Context) error { return n.cutOff(ctx, side.there) }); err != nil {
				return err
			}
		}
	}
	return nil
}
