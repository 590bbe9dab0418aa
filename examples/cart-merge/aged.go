package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/client"
	"dynamo/node/config"
)

const (
	// agedConfig is the default cluster file of a replay with --aged, relative to the repository root.
	agedConfig = "examples/cart-merge/aged.yaml"
	// maxSettleAfter limits how long such a replay lets the carts age.
	maxSettleAfter = 10 * time.Minute
	// trimDelay is how long after settle_after a node may still have a version in its log.
	trimDelay = 6 * time.Second
	// syncTimeout bounds each wait for the repair of replicas.
	syncTimeout = 5 * time.Minute
	// halfway is the percentage of the events after which the carts age.
	halfway = 50
)

// agedReplay has the steps of a replay with --aged. After the first half of the events, the carts become
// older than the version log, and every disk is replaced. The second half runs during a network partition
// in which the smaller side has no primary of some carts.
type agedReplay struct {
	cluster  *localCluster
	schedule *faultSchedule
	keyspace string
	events   []event
	// split is nil until the sides have been chosen. Clients read it concurrently.
	split atomic.Pointer[split]
}

// split describes the network partition of an aged replay.
type split struct {
	small, large []node
	// withoutPrimary has the old carts that have no primary on the small side.
	withoutPrimary map[string]bool
}

// checkAgedConfig returns an error unless a cluster is suitable for an aged replay.
func checkAgedConfig(c *config.Cluster) error {
	if c.Limits.SettleAfter > maxSettleAfter {
		return fmt.Errorf("--aged waits for limits.settle_after, which must be at most %v, as in %s", maxSettleAfter, agedConfig)
	}
	if least := c.Replication.N + max(c.Replication.R, c.Replication.W); len(c.Nodes) < least {
		return fmt.Errorf("--aged needs at least %d nodes, so that a quorum of them are not primaries of a cart", least)
	}
	return nil
}

func newAgedReplay(l *localCluster, o replayOptions, events []event) *agedReplay {
	settleAfter := l.cluster.Limits.SettleAfter
	// Retries must stay inside the horizon.
	schedule := &faultSchedule{maxDuration: min(o.retryTimeout, settleAfter) / 2}
	a := &agedReplay{cluster: l, schedule: schedule, keyspace: o.keyspace, events: events}

	a.addStep(fmt.Sprintf("let the carts age for %v", settleAfter+trimDelay), settleAfter+syncTimeout, func(ctx context.Context) error {
		select {
		case <-time.After(settleAfter + trimDelay):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	for _, n := range l.cluster.Nodes {
		a.addStep("replace the disk of "+n.ID, syncTimeout, func(ctx context.Context) error { return a.replaceDisk(ctx, n) })
	}
	a.addStep("wait for repair", syncTimeout, a.awaitSynced)
	a.addStep("choose the sides of the partition", syncTimeout, func(ctx context.Context) error {
		if err := a.chooseSides(ctx); err != nil {
			return err
		}
		a.addPartition()
		return nil
	})
	return a
}

// addStep adds a step that runs as soon as the earlier ones are done and half of the events have been sent.
func (a *agedReplay) addStep(description string, timeout time.Duration, run func(context.Context) error) {
	a.schedule.steps = append(a.schedule.steps, faultStep{percent: halfway, description: description, timeout: timeout, run: run})
}

// addPartition adds a partition that lasts until the last event. If the schedule has to heal it earlier,
// it begins again as soon as the replicas are repaired.
func (a *agedReplay) addPartition() {
	s := a.split.Load()
	cut := faultStep{
		percent: halfway, startsFault: true, description: fmt.Sprintf("partition %s | %s", names(s.small), names(s.large)),
		run: func(ctx context.Context) error { return partition(ctx, s.small, s.large) },
	}
	heal := faultStep{percent: 100, description: "heal the partition", run: func(ctx context.Context) error {
		a.addStep("wait for repair", syncTimeout, a.awaitSynced)
		a.addPartition()
		return partition(ctx, a.cluster.nodes, nil)
	}}
	a.schedule.steps = append(a.schedule.steps, cut, heal)
}

// replaceDisk restarts a node with an empty data directory, after the check that docs/reference/recovery.md asks for.
func (a *agedReplay) replaceDisk(ctx context.Context, n config.Node) error {
	token, err := adminToken(a.cluster.cluster)
	if err != nil {
		return err
	}
	check := exec.CommandContext(ctx, a.cluster.binary,
		"cluster", "can-stop", n.ID, "--wipe", "--retry-for", syncTimeout.String(), "--endpoint", "http://"+n.HTTP)
	check.Env = append(os.Environ(), "DYNAMO_TOKEN="+token)
	if output, err := check.CombinedOutput(); err != nil {
		return fmt.Errorf("dynamo cluster can-stop: %w: %s", err, output)
	}
	a.cluster.processes[n.ID].Kill()
	if err := os.RemoveAll(n.Data); err != nil { // launch has moved it into a temporary directory
		return err
	}
	return a.cluster.start(n.ID)
}

// awaitSynced waits until "dynamo health --synced" would succeed on every node.
func (a *agedReplay) awaitSynced(ctx context.Context) error {
	for _, n := range a.cluster.nodes {
		err := poll(ctx, func(ctx context.Context) error {
			_, err := n.c.Do(ctx, client.Request{Method: "GET", Path: "/readyz", Query: url.Values{"synced": {"true"}}})
			return err
		})
		if err != nil {
			return fmt.Errorf("node %s is not synced: %w", n.name, err)
		}
	}
	return nil
}

// chooseSides puts the primaries of an old cart on the large side, and all other nodes on the small one.
func (a *agedReplay) chooseSides(ctx context.Context) error {
	customers := returningCustomers(a.events)
	if len(customers) == 0 {
		return errors.New("no customer has events in both halves of the file")
	}
	s := &split{withoutPrimary: map[string]bool{}}
	for i, customer := range customers {
		primaries, err := a.primaries(ctx, customer)
		if err != nil {
			return fmt.Errorf("primaries of cart %s: %w", customer, err)
		}
		isPrimary := func(n node) bool { return slices.Contains(primaries, n.name) }
		if i == 0 {
			for _, n := range a.cluster.nodes {
				if isPrimary(n) {
					s.large = append(s.large, n)
				} else {
					s.small = append(s.small, n)
				}
			}
		}
		if !slices.ContainsFunc(s.small, isPrimary) {
			s.withoutPrimary[customer] = true
		}
	}
	a.split.Store(s)
	return nil
}

// returningCustomers lists the customers that have events in both halves, those with the most events in
// the second half first.
func returningCustomers(events []event) []string {
	half := len(events) * halfway / 100
	old, later := map[string]bool{}, map[string]int{}
	for _, e := range events[:half] {
		old[e.customer] = true
	}
	var customers []string
	for _, e := range events[half:] {
		if old[e.customer] && later[e.customer] == 0 {
			customers = append(customers, e.customer)
		}
		later[e.customer]++
	}
	slices.SortStableFunc(customers, func(a, b string) int { return later[b] - later[a] })
	return customers
}

func (a *agedReplay) primaries(ctx context.Context, customer string) ([]string, error) {
	var ring struct {
		Nodes []string `json:"preference_list"`
	}
	request := client.Request{Method: "GET", Path: client.Path("cluster", "ring"), Query: url.Values{"keyspace": {a.keyspace}, "key": {customer}}}
	err := poll(ctx, func(ctx context.Context) error { return a.cluster.nodes[0].c.JSON(ctx, request, &ring) })
	return ring.Nodes[:min(a.cluster.cluster.Replication.N, len(ring.Nodes))], err
}

// lacksPrimary reports whether a node is now cut off from all primaries of an old cart. a may be nil.
func (a *agedReplay) lacksPrimary(n node, customer string) bool {
	if a == nil || a.schedule.active() == "" {
		return false
	}
	s := a.split.Load()
	return s.withoutPrimary[customer] && slices.Contains(s.small, n)
}
