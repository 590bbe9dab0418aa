package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
)

const kindShortage = "shortage"

// Shortage says how little of a member's disk is left for the users of signed tokens. Package quota has the rules.
type Shortage int

// The shortages, from the mildest.
const (
	NoShortage Shortage = iota
	// NoGrowth refuses the writes that make a value larger.
	NoGrowth
	// OnlyDeletes refuses all other writes too.
	OnlyDeletes
)

// Shortage returns the last report of a member.
func (v *View) Shortage(id string) Shortage { return v.shortages[id] }

func (v *View) readShortages() (byNode map[string]Shortage) {
	for key, r := range v.doc.records {
		var s Shortage
		if id, ok := strings.CutPrefix(key, kindShortage+"/"); ok && json.Unmarshal(r.body, &s) == nil && s > NoShortage {
			if byNode == nil {
				byNode = make(map[string]Shortage)
			}
			byNode[id] = s
		}
	}
	return byNode
}

// ReportShortage replaces this node's report, and sends it to the reachable members.
func (s *State) ReportShortage(ctx context.Context, shortage Shortage) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error { return c.put(kindShortage+"/"+c.self, shortage) })
	if err != nil {
		return fmt.Errorf("report the free disk space: %w", err)
	}
	return nil
}
