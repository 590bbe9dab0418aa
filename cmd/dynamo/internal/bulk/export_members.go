package bulk

// A listing has R primaries of each key, and that is not enough for an export. If n5 and n6 are cut off, n5 as a primary
// and n6 with a hint acknowledge a write, and the two other primaries are a quorum without it. They still are after the
// heal, until n6 has delivered the hint.

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/marks"
	"dynamo/node/base/jobs"
	"dynamo/node/schema"
)

// An export asks every hintPollInterval whether earlier hints have been delivered, for at most maxHintWait.
const (
	hintPollInterval = time.Second
	maxHintWait      = 30 * time.Second
)

// checkMembers marks the export as incomplete if its listings may miss writes that were acknowledged before it.
func (e *Exporter) checkMembers(ctx context.Context, ks schema.KeyspaceInfo) (err error) {
	if ks.WriteCopies == 0 { // from a node of release 0.16
		return nil
	}
	if e.gap, err = e.findGap(ctx, ks); err != nil {
		return err
	}
	if e.gap != "" {
		return e.recordMark(marks.Partial)
	}
	// With w=1 or w=local, R primaries need not include one that has acknowledged a write.
	if overlapping := ks.N - ks.WriteCopies + 1; overlapping > ks.R {
		e.readQuorum = overlapping
	}
	return nil
}

// findGap returns Exporter.gap. Like a backup, it tolerates unreachable members that are too few to acknowledge a write.
func (e *Exporter) findGap(ctx context.Context, ks schema.KeyspaceInfo) (string, error) {
	for waited := time.Duration(0); ; waited += hintPollInterval {
		var health schema.ClusterHealth
		if err := e.Client.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("cluster", "health")}, nil, &health); err != nil {
			return "", err
		}
		var unreachable []string
		for _, n := range health.Nodes {
			if n.HealthReport == nil {
				unreachable = append(unreachable, n.ID)
			}
		}
		if len(unreachable) >= ks.WriteCopies {
			return fmt.Sprintf("failed to reach %s, which can have acknowledged writes that no other node has; "+
				"export again when all nodes are connected", strings.Join(unreachable, ", ")), nil
		}
		holders := hintHolders(health, waited)
		hasFallbacks := len(health.Nodes) > ks.N // otherwise no hint has counted as an acknowledgement
		switch {
		case len(holders) == 0 || !hasFallbacks:
			return "", nil
		case waited >= maxHintWait:
			return fmt.Sprintf("the hints of %s are not delivered yet; export again when they are", strings.Join(holders, ", ")), nil
		case waited == hintPollInterval:
			e.Meter.Printf("waiting for the hints of %s", strings.Join(holders, ", "))
		}
		if !jobs.Pause(ctx, hintPollInterval) {
			return "", ctx.Err()
		}
	}
}

// hintHolders returns the members with hints of at least some age for a member that a listing may count. That excludes
// one with a full disk, for which a listing has its own mark.
func hintHolders(health schema.ClusterHealth, minAge time.Duration) (holders []string) {
	counts := make(map[string]bool)
	for _, n := range health.Nodes {
		counts[n.ID] = n.HealthReport != nil && (n.Disk.DiskSpace == nil || !n.Disk.Full)
	}
	for _, n := range health.Nodes {
		if n.HealthReport == nil {
			continue
		}
		for _, h := range n.Hints {
			if counts[h.For] && h.Count > 0 && h.OldestSeconds >= minAge.Seconds() {
				holders = append(holders, n.ID)
				break
			}
		}
	}
	return holders
}
