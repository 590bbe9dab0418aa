package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
)

const (
	kindTrimmed = "trimmed"
	// kindRestorePoint is a Trimmed with the entry of one keyspace, whose time is also the record's version, so that
	// the latest one wins a join.
	kindRestorePoint = kindTrimmed + "/restore"
)

// Trimmed maps the IDs of keyspaces to the time up to which a node has removed their history or receipts for lack of
// space, in milliseconds of the cluster's time. A report outlives its node, because a successor gets only what was left.
type Trimmed map[uint64]int64

// Trimmed returns the reports of all nodes, by node.
func (v *View) Trimmed() map[string]Trimmed {
	reports := make(map[string]Trimmed)
	for key, r := range v.doc.records {
		if node, ok := strings.CutPrefix(key, kindTrimmed+"/"); ok && !strings.HasPrefix(key, kindRestorePoint+"/") {
			var report Trimmed
			if json.Unmarshal(r.body, &report) == nil {
				reports[node] = report
			}
		}
	}
	return reports
}

// ReportTrimmed sets some entries of this node's report, and sends it to the reachable members.
func (s *State) ReportTrimmed(ctx context.Context, changes Trimmed) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		report := make(Trimmed)
		maps.Copy(report, c.old.Trimmed()[c.self])
		maps.Copy(report, changes)
		maps.DeleteFunc(report, func(keyspace uint64, _ int64) bool {
			_, stored := c.old.StoredByID(keyspace)
			return !stored
		})
		return c.put(kindTrimmed+"/"+c.self, report)
	})
	if err != nil {
		return fmt.Errorf("report trimmed history: %w", err)
	}
	return nil
}

// RestorePointMs returns the time up to which a keyspace may have writes from a backup, which has no version log, or 0.
func (v *View) RestorePointMs(k Keyspace) int64 {
	return int64(v.doc.records[generationKey(kindRestorePoint, k)].version)
}

// RaiseRestorePoint sets RestorePointMs, unless it is later already, and sends it to the reachable members.
func (s *State) RaiseRestorePoint(ctx context.Context, k Keyspace, timeMs int64) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		if timeMs <= c.old.RestorePointMs(k) {
			return nil
		}
		body, err := json.Marshal(Trimmed{k.ID(): timeMs})
		c.write(generationKey(kindRestorePoint, k), record{version: uint64(timeMs), writer: c.self, body: body})
		return err
	})
	if err != nil {
		return fmt.Errorf("record the restore point: %w", err)
	}
	return nil
}
