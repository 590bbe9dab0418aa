// Package moving prints the plan and progress of membership changes for the CLI. Plan and Transfers
// format API responses, and Await polls until a change is complete.
package moving

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/node/schema"
)

// Plan prints the data transfers that a change requires.
func Plan(out io.Writer, p schema.MembershipPlan) {
	what := p.Change + " " + cmp.Or(strings.Join(p.Nodes, ", "), p.Node)
	if p.Replaces != "" {
		what = fmt.Sprintf("replace %s with %s", p.Replaces, p.Node)
	}
	if p.Partitions == 0 {
		fmt.Fprintf(out, "%s: no data to transfer\n", what)
	} else {
		fmt.Fprintf(out, "%s: %d partition replica(s) to transfer, about %d keys and %d bytes\n", what, p.Partitions, p.Keys, p.Bytes)
	}
	if p.Replaces != "" && p.ReplacesStatus == "removed" {
		fmt.Fprintf(out, "%s is unreachable: it is removed at once, and the other replicas send its data to %s\n", p.Replaces, p.Node)
	}
	for _, id := range slices.Sorted(maps.Keys(p.Cancelled)) {
		fmt.Fprintf(out, "cancels the change of %s: its status becomes %s\n", id, p.Cancelled[id])
	}
	if p.SetsAside {
		fmt.Fprintf(out, "%s renames its database to db.refused-TIME, restarts, and is filled by the other nodes\n", p.Node)
	}
	for _, c := range p.Copies {
		if c.LostPartitions > 0 {
			fmt.Fprintf(out, "warning: data loss in keyspace %s; partitions without a copy: %d\n", c.Keyspace, c.LostPartitions)
			continue
		}
		fmt.Fprintf(out, "keyspace %s: at least %d of %d copies left\n", c.Keyspace, c.Left, c.N)
		if c.WritesAtRisk {
			fmt.Fprintf(out, "   warning: recent writes with w=%d may exist only on the missing copies\n", c.W)
		}
	}
	for _, warning := range p.Warnings {
		fmt.Fprintln(out, "warning:", warning)
	}
	if len(p.Moves) == 0 {
		return
	}
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "\nFROM\tTO\tPARTITIONS\tKEYS\tBYTES")
	for _, m := range p.Moves {
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\n", m.From, m.To, m.Partitions, m.Keys, m.Bytes)
	}
	_ = w.Flush() // best-effort output
}

// Transfers prints the current transfers and the conditions that members are waiting for.
func Transfers(out io.Writer, t schema.Transfers) {
	if !t.Moving && len(t.Waiting) == 0 {
		fmt.Fprintln(out, "no transfers in progress")
		return
	}
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	if len(t.Transfers) > 0 {
		fmt.Fprintln(w, "FROM\tTO\tSTATE\tPARTITIONS\tKEYS\tBYTES\tBYTES/S\tETA")
	}
	for _, m := range t.Transfers {
		left := "-"
		if m.ETA != nil {
			left = time.Duration(*m.ETA * float64(time.Second)).Round(time.Second).String()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d of %d\t%d of %d\t%d\t%s\n", m.From, m.To, m.State, m.Partitions, m.Keys, m.KeysTotal, m.Bytes, m.BytesTotal, m.Rate, left)
	}
	_ = w.Flush() // best-effort output
	for _, m := range t.Waiting {
		who := m.Node
		if m.Keyspace != "" {
			who = "keyspace " + m.Keyspace
		}
		fmt.Fprintf(out, "%s is %s, waiting for %s\n", who, m.Status, m.For)
		if m.Now != "" {
			fmt.Fprintf(out, "   now: %s\n", m.Now)
		}
	}
}

// Statuses returns the status of each current and former member, by ID.
func Statuses(ctx context.Context, cl *client.Client) (map[string]string, error) {
	info, err := readInfo(ctx, cl)
	if err != nil {
		return nil, err
	}
	return statusesOf(info), nil
}

func statusesOf(info schema.ClusterInfo) map[string]string {
	out := make(map[string]string)
	for _, m := range info.Members {
		out[m.ID] = m.Status
	}
	return out
}

const (
	// Await polls every pollInterval, and fails after unreachableTimeout without a current view.
	pollInterval       = 500 * time.Millisecond
	unreachableTimeout = 30 * time.Second
)

// FinalStatuses returns the statuses that the members in a plan have when it is complete.
func FinalStatuses(p schema.MembershipPlan) map[string]string {
	want := map[string]string{p.Node: finalStatus(p.Status)}
	for _, id := range p.Nodes {
		want[id] = "up"
	}
	if p.Replaces != "" {
		want[p.Replaces] = "removed"
	}
	for id, status := range p.Cancelled {
		want[id] = finalStatus(status)
	}
	return want
}

func finalStatus(status string) string {
	switch status {
	case "joining":
		return "up"
	case "leaving":
		return "removed"
	}
	return status
}

// Await is like [Source.Await], but asks only cl.
func Await(ctx context.Context, cl *client.Client, want map[string]string, out io.Writer) error {
	return Source{Client: cl}.Await(ctx, want, out)
}

// Await prints progress until all transfers are complete and the members have the statuses in want.
// It fails if the change is cancelled.
func (s Source) Await(ctx context.Context, want map[string]string, out io.Writer) error {
	meter := progress.New(out, "waiting")
	defer meter.Stop()
	lastObstacle := ""
	printObstacle := func(text string) {
		if text != "" && text != lastObstacle {
			lastObstacle = text
			meter.Printf("now: %s", text)
		}
	}
	var info schema.ClusterInfo // the latest from the source
	lastCurrent := time.Now()
	started := make(map[string]bool) // the first answers may come from a node that lags
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		v, err := readView(ctx, s.Client)
		t, statuses := v.transfers, statusesOf(v.info)
		if err == nil {
			info = v.info
			if err := checkCancelled(statuses, want, started); err != nil {
				return err
			}
			if !t.Moving && reached(statuses, want) && !isWaiting(t, want) && !hasDataToMove(info, want) {
				meter.Printf("done: %s", memberStatuses(statuses, want))
				return nil
			}
			err = v.checkCurrent(want)
		}
		switch {
		case err == nil:
			lastCurrent = time.Now()
			for _, m := range t.Waiting {
				printObstacle(m.Now)
			}
			meter.Status(transferredKeys(t) + ", " + memberStatuses(statuses, want))
		case want[info.Node] == "removed" && ctx.Err() == nil:
			if staying := s.findStaying(ctx, info, want); staying != nil {
				defer staying.Close()
				s.Client = staying
				lastCurrent = time.Now()
			} else {
				printObstacle(err.Error())
			}
		}
		if err != nil && time.Since(lastCurrent) > unreachableTimeout {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("stopped waiting: %w; the change continues", ctx.Err())
		case <-tick.C:
		}
	}
}

// checkCancelled returns an error if a member is no longer on its way to the status in want. It adds those that are
// to started.
func checkCancelled(statuses, want map[string]string, started map[string]bool) error {
	for id, status := range want {
		if finalStatus(statuses[id]) == status {
			started[id] = true
		} else if started[id] {
			return fmt.Errorf("the change was cancelled: %s is %s", id, statuses[id])
		}
	}
	return nil
}

// isWaiting reports whether a member in want still has a pending change.
func isWaiting(t schema.Transfers, want map[string]string) bool {
	return slices.ContainsFunc(t.Waiting, func(w schema.WaitReason) bool { return want[w.Node] != "" })
}

// hasDataToMove reports whether data is moving, or a removed member in want still owns partitions. The list of
// transfers may come from another node than info, which has not learned of the change yet.
func hasDataToMove(info schema.ClusterInfo, want map[string]string) bool {
	return info.Moving || slices.ContainsFunc(info.Members, func(m schema.MemberInfo) bool {
		return want[m.ID] == "removed" && m.Partitions > 0
	})
}

func reached(statuses, want map[string]string) bool {
	for id, status := range want {
		if statuses[id] != status {
			return false
		}
	}
	return true
}

func transferredKeys(t schema.Transfers) string {
	var keys, total uint64
	for _, m := range t.Transfers {
		keys, total = keys+m.Keys, total+m.KeysTotal
	}
	return fmt.Sprintf("%d of %d keys", keys, total)
}

// memberStatuses formats the statuses of the members in want.
func memberStatuses(statuses, want map[string]string) string {
	var members []string
	for _, id := range slices.Sorted(maps.Keys(want)) {
		members = append(members, id+" "+statuses[id])
	}
	return strings.Join(members, ", ")
}
