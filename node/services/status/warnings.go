package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/reporting"
	"dynamo/node/config"
	"dynamo/node/model/ring"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// clockTolerance is the clock offset that triggers a warning.
const clockTolerance = time.Minute

// Warnings returns the non-fatal problems that need an administrator's attention.
func (s *Reporter) Warnings(v *cluster.View) []string {
	var out []string
	if s.UnreachableReason != "" {
		out = append(out, "other machines cannot reach node "+s.Self+": "+s.UnreachableReason)
	}
	if why := s.stallReason(); why != "" {
		out = append(out, reporting.StallWarning(s.Self, why))
	}
	out = append(out, s.slowNodeWarnings()...)
	out = append(out, s.lastDamage.Get(s.isDiskSlow(), func() []string { return s.damageWarnings(v) })...)
	out = append(out, unfilledWarnings(v)...)
	out = append(out, s.resolverWarnings(v)...)
	out = append(out, s.lastEngines.Get(s.isDiskSlow(), func() []string { return s.EngineWarnings(v) })...)
	out = append(out, s.backlogWarnings(v)...)
	out = append(out, v.ZoneWarnings(v.Ring)...)
	out = append(out, s.clockWarnings()...)
	out = append(out, s.Horizon.Warnings()...)
	out = append(out, s.TLSWarnings()...)
	if warning := v.SizeWarning(); warning != "" {
		out = append(out, warning)
	}
	for _, t := range v.Held() {
		out = append(out, fmt.Sprintf("keyspace %s was created and deleted concurrently, and is held in the trash: purge it, or run \"dynamo keyspace undelete %[1]s --generation %d\"", t.Name, t.Generation))
	}
	nodes := 0
	for _, m := range v.Members {
		if v.Placed(m.ID) {
			nodes++
		}
		if v.Shortage(m.ID) != cluster.NoShortage {
			out = append(out, "the disk of "+m.ID+" is nearly full, so users with signed tokens cannot add data: make space on it, or add a node to its zone")
		}
	}
	for _, ks := range v.Keyspaces() {
		if ks.N == 1 && nodes > 1 {
			out = append(out, fmt.Sprintf("keyspace %s has one copy of each value (n=1) on %d nodes: a disk failure loses data; add replicas with \"dynamo keyspace update %s --n %d\"",
				ks.Name, nodes, ks.Name, min(nodes, config.DefaultN)))
		}
		if warning := v.LocalWriteWarning(ks); warning != "" {
			out = append(out, warning)
		}
		// Any node can serve as a fallback, so only the number of nodes matters.
		if nodes > 1 && max(ks.R, ks.W) >= nodes {
			out = append(out, fmt.Sprintf("keyspace %s needs all %d nodes (r=%d, w=%d): requests fail while one is down; add a node, or accept weaker guarantees with \"dynamo keyspace update %s --r %d --w %d\"",
				ks.Name, nodes, ks.R, ks.W, ks.Name, min(ks.R, nodes-1), min(ks.W, nodes-1)))
		}
	}
	return out
}

func (s *Reporter) slowNodeWarnings() []string {
	if s.Aside == nil {
		return nil
	}
	if id := s.Aside(); id != "" {
		return []string{"node " + id + " is slow, and has handed over its queues to the other members: check its network and CPU"}
	}
	return nil
}

// backlogWarnings names the members that are down, and that keep this node's replicas from counting.
func (s *Reporter) backlogWarnings(v *cluster.View) []string {
	lacks := s.Backlog()
	return lacks.Warnings(s.Self, func(id string) bool {
		mayNotBeAskedYet := lacks.Recovering() && s.Members.Reachable(id)
		return !mayNotBeAskedYet && !s.Members.Responding(id) && sharePartition(v, s.Self, id)
	})
}

func sharePartition(v *cluster.View, a, b string) bool {
	for _, ks := range v.Stored() {
		for p := range ring.Partition(v.Ring.Q()) {
			if owners := v.Owners(p, ks); slices.Contains(owners, a) && slices.Contains(owners, b) {
				return true
			}
		}
	}
	return false
}

// unfilledWarnings describes the partitions that were refilled without a complete copy.
func unfilledWarnings(v *cluster.View) []string {
	u := v.Unfilled()
	var names []string
	for _, ks := range v.Keyspaces() {
		if slices.Contains(u.Keyspaces, ks.ID()) {
			names = append(names, ks.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	format := "%d of %d partitions were refilled only from unfilled copies, so acknowledged writes may be lost (keyspaces: %s): " +
		`restore the data from a backup if you need it, then clear this warning with "dynamo cluster accept-loss"`
	if v.HasLostKeys() {
		format = "%d of %d partitions may have lost keys with damaged tables, so listings and the reads of missing keys fail (keyspaces: %s): " +
			`delete each keyspace and restore it from a backup, or go on without those keys after "dynamo cluster accept-loss"`
	}
	return []string{fmt.Sprintf(format, len(u.Partitions), v.Ring.Q(), strings.Join(names, ", "))}
}

// AcceptLoss implements api.Cluster.
func (s *Reporter) AcceptLoss(ctx context.Context) error {
	err := s.Members.AcceptLoss(ctx)
	if errors.Is(err, cluster.ErrNotParticipating) {
		return &problem.Error{Code: problem.NotReady, Detail: err.Error(), Retryable: true, Err: err}
	}
	return err
}

// stallReason returns why the disk does not keep up, or "" if it does.
func (s *Reporter) stallReason() string {
	if stall, ok := errors.AsType[*store.StallError](cmp.Or(s.Store.Stalled(), s.Store.Slow())); ok {
		return stall.Reason
	}
	return ""
}

// damageWarnings describe the repair of damaged tables since the node started, and its lost keys.
func (s *Reporter) damageWarnings(v *cluster.View) (out []string) {
	if s.Store.Repaired() {
		out = append(out, fmt.Sprintf("node %s has repaired damaged tables: check or replace its disk", s.Self))
	}
	for _, ks := range v.Keyspaces() {
		if lost, err := s.Store.CountLost(ks.ID()); err != nil {
			s.Logger.Warn("failed to count lost keys", "keyspace", ks.Name, "err", err)
		} else if lost > 0 {
			out = append(out, fmt.Sprintf("node %s has %d keys in keyspace %s of which no intact copy is left: its log names them; reads fail until they are written again", s.Self, lost, ks.Name))
		}
	}
	return out
}

// clockWarnings describes clock jumps, and members whose clocks differ from the majority.
func (s *Reporter) clockWarnings() []string {
	var out []string
	if s.Clock.Jumped() {
		out = append(out, "the cluster's time has jumped forward: node "+s.Self+" keeps expired values for an hour; if the clocks are wrong, correct them now")
	}
	ahead := s.Clock.Offsets()
	for _, id := range slices.Sorted(maps.Keys(ahead)) {
		off, where := ahead[id], "ahead of"
		if off < 0 {
			off, where = -off, "behind"
		}
		if off < clockTolerance {
			continue
		}
		// Round the offset, so that the text is stable and is logged only once.
		text := fmt.Sprintf("%d minutes", off/time.Minute)
		if off >= 2*time.Hour {
			text = fmt.Sprintf("%d hours", off.Round(time.Hour)/time.Hour)
		}
		out = append(out, fmt.Sprintf("the clock of node %s is %s %s those of the other nodes: correct it, and synchronize it with NTP", id, text, where))
	}
	return out
}
