package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"dynamo/node/model/ring"
)

const (
	kindUnfilled = "unfilled"
	// lostKeysSuffix ends the key of a report of ReportLostKeys.
	lostKeysSuffix = "/lost-keys"
)

// Unfilled names partitions that a new disk could fill only from copies that were unfilled
// themselves. Acknowledged writes may be lost there. Each node reports them in a record of its own,
// so that concurrent reports do not replace each other and outlive the disks that made them.
type Unfilled struct {
	Partitions []ring.Partition `json:"partitions,omitempty"`
	// Keyspaces has the IDs of the keyspaces in which any of the partitions is affected.
	Keyspaces []uint64 `json:"keyspaces,omitempty"`
}

// union returns the partitions and keyspaces of both, sorted and without duplicates.
func (u Unfilled) union(o Unfilled) Unfilled {
	u.Partitions, u.Keyspaces = slices.Concat(u.Partitions, o.Partitions), slices.Concat(u.Keyspaces, o.Keyspaces)
	slices.Sort(u.Partitions)
	slices.Sort(u.Keyspaces)
	return Unfilled{slices.Compact(u.Partitions), slices.Compact(u.Keyspaces)}
}

func (v *View) unfilledKeys() []string {
	var keys []string
	for key := range v.doc.records {
		if strings.HasPrefix(key, kindUnfilled+"/") {
			keys = append(keys, key)
		}
	}
	return keys
}

// unfilledRecord decodes one report, without the keyspaces that have been purged since. It returns
// the zero value if none is left, or if the record is absent or unreadable.
func (v *View) unfilledRecord(key string) Unfilled {
	var u Unfilled
	if json.Unmarshal(v.doc.records[key].body, &u) != nil {
		return Unfilled{}
	}
	u.Keyspaces = slices.DeleteFunc(u.Keyspaces, func(id uint64) bool {
		_, stored := v.StoredByID(id)
		return !stored
	})
	if len(u.Keyspaces) == 0 {
		return Unfilled{}
	}
	return u
}

// Unfilled returns all reports since the last call of [State.AcceptLoss].
func (v *View) Unfilled() Unfilled {
	var all Unfilled
	for _, key := range v.unfilledKeys() {
		all = all.union(v.unfilledRecord(key))
	}
	return all
}

// readLostKeys returns the reports of ReportLostKeys that have not been cleared.
func (v *View) readLostKeys() (reports []Unfilled) {
	for _, key := range v.unfilledKeys() {
		if u := v.unfilledRecord(key); len(u.Keyspaces) > 0 && strings.HasSuffix(key, lostKeysSuffix) {
			reports = append(reports, u)
		}
	}
	return reports
}

// HasLostKeys reports whether any keyspace has lost keys whose names are unknown; see [State.ReportLostKeys].
func (v *View) HasLostKeys() bool { return len(v.lostKeys) > 0 }

// HasLostKeysIn is like HasLostKeys, for one partition of a keyspace.
func (v *View) HasLostKeysIn(keyspace uint64, p ring.Partition) bool {
	return slices.ContainsFunc(v.lostKeys, func(u Unfilled) bool {
		_, hasPartition := slices.BinarySearch(u.Partitions, p)
		return hasPartition && slices.Contains(u.Keyspaces, keyspace)
	})
}

// ReportUnfilled adds to this node's report.
func (s *State) ReportUnfilled(ctx context.Context, u Unfilled) error {
	return s.addToReport(ctx, kindUnfilled+"/"+s.opts.Self, u)
}

// ReportLostKeys is like ReportUnfilled, for partitions whose only copy has lost keys that it cannot name. No operator
// has decided that, so until [State.AcceptLoss], no node takes a missing key there for one that does not exist.
func (s *State) ReportLostKeys(ctx context.Context, u Unfilled) error {
	return s.addToReport(ctx, kindUnfilled+"/"+s.opts.Self+lostKeysSuffix, u)
}

func (s *State) addToReport(ctx context.Context, key string, u Unfilled) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		return c.put(key, c.old.unfilledRecord(key).union(u))
	})
	if err != nil {
		return fmt.Errorf("report unfilled partitions: %w", err)
	}
	return nil
}

// AcceptLoss clears the reports of all nodes.
func (s *State) AcceptLoss(ctx context.Context) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		for _, key := range c.old.unfilledKeys() {
			if err := c.put(key, Unfilled{}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("clear the reports of unfilled partitions: %w", err)
	}
	return nil
}
