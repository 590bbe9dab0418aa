package status

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/cluster/reporting"
	"dynamo/node/model/backlog"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

const (
	// syncedTimeout bounds the questions to a member, in addition to their round trips.
	syncedTimeout = time.Second
	// sourceGracePeriod is how long a member must have been silent before an unfilled node stops
	// waiting for it. The load of a refill can make a running member suspect for a moment.
	sourceGracePeriod = 5 * time.Second
)

// CheckSynced implements api.Cluster. It asks every member that responds.
func (s *Reporter) CheckSynced(ctx context.Context) error {
	// The probe needs no token, so concurrent calls share one round of messages.
	_, err, _ := s.syncedRounds.Do("", func() (any, error) { return nil, s.checkSynced(context.WithoutCancel(ctx)) })
	return err
}

func (s *Reporter) checkSynced(ctx context.Context) error {
	ids := slices.DeleteFunc(cluster.IDs(s.Members.View().Members), func(id string) bool {
		return id == s.Self || !s.Members.Responding(id)
	})
	reports, obstacles := make([]schema.NodeHealth, len(ids)), make([]string, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { reports[i], obstacles[i] = s.askMember(ctx, id) })
	}
	wg.Wait()

	own := s.healthReport()
	if len(own.FillingFrom) > 0 {
		s.StartRepair() // the next pass may be seconds away
	}
	waits := reporting.WaitsFor(schema.NodeHealth{ID: s.Self, HealthReport: &own}, reports)
	for _, o := range obstacles {
		if o != "" && !slices.Contains(waits, o) {
			waits = append(waits, o)
		}
	}
	if len(waits) > 0 {
		return fmt.Errorf("node %s is not synced: %s", s.Self, strings.Join(waits, "; "))
	}
	return nil
}

// askMember gets a member's report, and has the member call this node. The report alone is not
// enough: a failure detector notices a broken link only after a while. obstacle says why the member
// keeps this node from being synced, apart from its report.
func (s *Reporter) askMember(ctx context.Context, id string) (report schema.NodeHealth, obstacle string) {
	ctx, cancel := context.WithTimeout(ctx, syncedTimeout+3*s.Members.Distance(id))
	defer cancel()
	reply, err := peer.Call[*wire.HealthReply](ctx, s.Transport, id, &wire.Health{})
	report = reporting.DecodeHealth(id, reply, err)
	if errors.Is(err, context.DeadlineExceeded) {
		s.Members.Observe(id, cluster.ErrOverdue) // if it stays silent, it soon counts as down
	}
	switch {
	case isDown(err):
		return report, ""
	case report.HealthReport == nil:
		return report, id + " has not reported its hints: " + report.Error
	case !report.Ready:
		return report, ""
	}
	survey, err := peer.Call[*wire.SurveyReply](ctx, s.Transport, id, &wire.Survey{Probe: s.Self})
	reachesThisNode := err == nil && survey.Reached
	if reachesThisNode || isDown(err) {
		return report, ""
	}
	return report, reporting.CannotReach(id)
}

// isDown reports whether a call failed because the member is stopped, starting or quarantined.
func isDown(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return errors.Is(err, peer.ErrUnreachable) || (ok && e.Code == problem.NotReady)
}

// reportBacklog adds what this node has yet to fetch from the running members.
func (s *Reporter) reportBacklog(r *schema.HealthReport) {
	lacks := s.Backlog()
	r.Recovering = lacks.Recovering()
	// A clean start has no recovery, and only a cluster with fallbacks has hints for the writes that it has missed.
	if !s.HasSwept() {
		r.Recovering = true
		s.StartRepair() // the first pass may be seconds away
	}
	r.FillingFrom = lacks.FillingFrom(s.isRunningSource)
	r.HistoryGaps, r.FetchingHistory = lacks.Fetching(backlog.Versions, s.isRunningSource)
	r.MissingModules, r.FetchingModules = lacks.Fetching(backlog.Modules, s.isRunningSource)
}

// isRunningSource reports whether it is worth waiting for data from a member.
func (s *Reporter) isRunningSource(id string) bool {
	return s.Members.Responding(id) || s.Members.AnsweredWithin(id, sourceGracePeriod)
}
