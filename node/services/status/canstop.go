package status

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/base/excerpt"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/cluster/reporting"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

const (
	// stopCallTimeout bounds each message of CanStop.
	stopCallTimeout = 2 * time.Second
	// wipePollInterval is the pause between requests for the result of a wipe check.
	wipePollInterval = 100 * time.Millisecond
	// catchUpTimeout bounds the wait for members that are catching up, and catchUpPollInterval is the pause
	// between requests for their reports.
	catchUpTimeout      = time.Second
	catchUpPollInterval = 100 * time.Millisecond
)

// CanStop implements api.Cluster.
func (s *Reporter) CanStop(ctx context.Context, q schema.StopQuery) (schema.StopVerdict, error) {
	v := s.Members.View()
	if _, member := v.Member(q.Node); !member {
		if slices.Contains(cluster.IDs(v.Former), q.Node) {
			return s.verdictOnFormerMember(q), nil
		}
		members := strings.Join(cluster.IDs(v.Members), ", ")
		return schema.StopVerdict{}, &problem.Error{Code: problem.NotFound, Detail: excerpt.Sprintf("node %q is not a member; the members are %s", q.Node, members)}
	}
	if q.Resume == "" {
		reasons := s.stopObstacles(ctx, q)
		if len(reasons) > 0 || !q.Wipe {
			return verdict(reasons...), nil
		}
	}
	if result := s.awaitWipeCheck(ctx, q); !result.Safe {
		return result, nil
	}
	// The check may have taken long, and another member may have failed meanwhile.
	return verdict(s.stopObstacles(ctx, q)...), nil
}

func verdict(reasons ...string) schema.StopVerdict {
	return schema.StopVerdict{Safe: len(reasons) == 0, Reasons: append([]string{}, reasons...)}
}

// verdictOnFormerMember answers CanStop for a node that has been removed. Its disk cannot be compared with the
// others, and the metadata does not say whether it left with a transfer or was removed as lost.
func (s *Reporter) verdictOnFormerMember(q schema.StopQuery) schema.StopVerdict {
	if !q.Wipe {
		return verdict()
	}
	return verdict(q.Node + ` is no longer a member, so its data cannot be compared; if it left with "dynamo cluster leave", the members have all of it`)
}

// stopObstacles returns why the other members cannot do without q.Node at the moment.
func (s *Reporter) stopObstacles(ctx context.Context, q schema.StopQuery) []string {
	v := s.Members.View()
	holders := cluster.IDs(v.Holders())
	reports := s.collectAfterCatchUp(ctx, holders)
	troubles := reporting.FindTroubles(reports, q.Node)
	s.addVoteTroubles(ctx, v, q.Node, troubles)

	var reasons, needed []string
	for _, ks := range v.Keyspaces() {
		reason, lacked := reporting.Shortfall(v, ks, q.Node, troubles)
		if reason != "" {
			reasons = append(reasons, reason)
			needed = append(needed, lacked...)
		}
	}
	if q.Wipe {
		needed = holders // any of them may have to take data, and the new disk is filled from all
		reasons = append(reasons, wipeObstacles(q.Node, reports)...)
	}
	return append(reasons, troubles.Describe(needed)...)
}

// collectAfterCatchUp returns the reports of the members, and waits briefly for those that are catching up. A
// restarted member may begin with that only when it is asked for its report, and usually needs just a moment.
func (s *Reporter) collectAfterCatchUp(ctx context.Context, members []string) []schema.NodeHealth {
	polling, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	isCatchingUp := func(m schema.NodeHealth) bool { return m.HealthReport != nil && m.Recovering }
	for {
		reports := reporting.CollectHealth(ctx, s.Transport, members).Nodes
		if !slices.ContainsFunc(reports, isCatchingUp) || !jobs.Pause(polling, catchUpPollInterval) {
			return reports
		}
	}
}

// addVoteTroubles adds the members that look healthy, but do not vote or do not count for reads. A health
// report omits a refill whose sources are down.
func (s *Reporter) addVoteTroubles(ctx context.Context, v *cluster.View, stopping string, troubles reporting.Troubles) {
	ids := slices.DeleteFunc(cluster.IDs(v.Holders()), func(id string) bool { return id == stopping || len(troubles[id]) > 0 })
	ctx, cancel := context.WithTimeout(ctx, stopCallTimeout)
	defer cancel()
	for _, res := range peer.Broadcast[*wire.VoteBarrierReply](ctx, s.Transport, ids, &wire.VoteBarrier{}) {
		var reason string
		switch {
		case res.Err != nil:
			reason = "it has not reported its votes: " + res.Err.Error()
		case res.Reply.Recovering || res.Reply.Lost:
			reason = "it has lost data or votes, and has not copied them from all other members yet"
		case res.Reply.Rings != v.Rings():
			reason = "it does not agree with this node on the owners of the partitions yet"
		default:
			continue
		}
		troubles[res.Node] = []string{reason}
	}
}

// wipeObstacles returns what keeps a wipe check of node from covering all its data.
func wipeObstacles(node string, reports []schema.NodeHealth) []string {
	var reasons []string
	for _, m := range reports {
		if m.HealthReport == nil {
			if m.ID == node {
				reasons = append(reasons, fmt.Sprintf("%s must be running to compare its data with the others: %s", node, m.Error))
			}
			continue
		}
		for _, h := range m.Hints {
			// Such a hint could be delivered after the check, and its fallback node would then delete
			// the last other copy.
			if h.For == node && h.Count > 0 {
				reasons = append(reasons, fmt.Sprintf("%s: %s has hints for it (%d)", node, m.ID, h.Count))
			}
		}
	}
	return reasons
}

// awaitWipeCheck starts or continues a wipe check on q.Node. It waits for only a part of the time that
// a request may take, and then returns a verdict with Resume.
func (s *Reporter) awaitWipeCheck(ctx context.Context, q schema.StopQuery) schema.StopVerdict {
	polling, cancel := context.WithTimeout(ctx, s.File.Limits.MaxTimeout/2)
	defer cancel()
	client := peer.Client{Transport: s.Transport, Timeout: stopCallTimeout}
	id := q.Resume
	for {
		reply, err := peer.Call[*wire.WipeCheckReply](ctx, client, q.Node, &wire.WipeCheck{ID: id})
		switch {
		case err != nil:
			result := verdict(fmt.Sprintf("%s has not reported whether the others have its data: %v", q.Node, err))
			if !peer.Answered(err) && s.Members.Reachable(q.Node) {
				result.Resume = id // one slow answer must not discard a long check
			}
			return result
		case reply.Failure != "":
			return verdict(q.Node + ": " + reply.Failure)
		case reply.Done:
			return verdict()
		}
		id = reply.ID
		if !jobs.Pause(polling, wipePollInterval) {
			result := verdict(q.Node + " is still comparing its data with the others")
			result.Resume = id
			return result
		}
	}
}
