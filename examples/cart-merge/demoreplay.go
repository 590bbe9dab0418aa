package main

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"strings"
)

//go:embed sample.csv
var sampleEvents string

// The demo replays sample.csv demoRounds times, with new customers in each round.
const demoRounds, demoClients = 8, 32

// replayWithFaults replays the sample events during two network partitions and a crash, and checks
// every quantity. It does so once with PUTs and once with operations.
func (s *story) replayWithFaults(ctx context.Context, l *localCluster) error {
	sample, err := parseEvents(strings.NewReader(sampleEvents), 0)
	if err != nil {
		return fmt.Errorf("sample.csv: %w", err)
	}
	for _, mode := range []string{"PUTs", "operations"} {
		var events []event
		for round := range demoRounds {
			for _, e := range sample {
				e.customer = fmt.Sprintf("%s-%s-%d", e.customer, mode, round)
				events = append(events, e)
			}
		}
		s.title("Every change counts once: %d clients send %d purchases and returns as %s", demoClients, len(events), mode)
		r := newReplayer(replayOptions{
			keyspace: exactKeyspace, exact: true, operations: mode == "operations",
			clients: demoClients, seed: 1, retryTimeout: defaultRetryTimeout,
		}, l.nodes)
		r.faults = newFaultSchedule(l, defaultRetryTimeout/2)
		var report strings.Builder
		if err := r.run(ctx, events, &report, io.Discard); err != nil {
			fmt.Fprint(s.out, report.String())
			return err
		}
		for _, step := range r.faults.log {
			s.printf("%s", step)
		}
		t := &r.mu.tally // the clients have finished
		s.printf("%d acknowledged: %d by the isolated node, %d after an attempt of unknown outcome", t.acknowledged, t.isolated, t.decided)
		s.printf("through every node, all %d carts have exactly the quantities that these changes add up to", len(t.ledger.carts))
	}
	return nil
}
