package horizon

import (
	"fmt"
	"slices"
	"strings"

	"dynamo/node/merging/replay"
)

// Warnings describes the history that is missing for lack of space, or soon will be. The texts have no figures that
// change often, because each distinct text is logged.
func (t *Tracker) Warnings() []string {
	var out []string
	for _, h := range t.Keyspaces() {
		if h.ShortenedBy != "" {
			out = append(out, fmt.Sprintf("the horizon of keyspace %s is shorter than settle_after, because node %s has too little space for history: "+
				"older retries and contexts are refused; raise limits.history_bytes or add disk space", h.Keyspace, h.ShortenedBy))
		}
	}
	return slices.Concat(out, t.RateWarnings(), t.absenceWarnings())
}

// absenceWarnings names the absent members whose writes may not be mergeable when they return.
func (t *Tracker) absenceWarnings() []string {
	stats := t.opts.Store.HistoryStats()
	needed := stats.Absence + replay.RetryWindowOf(t.opts.SettleAfter)
	losses := t.losses()
	var affected []string
	for _, ks := range t.opts.Members.View().Keyspaces() {
		if l, ok := losses[ks.ID()]; ok && ks.Remembers && l.age < needed {
			affected = append(affected, ks.Name)
		}
	}
	isNearlyFull := stats.Bytes > stats.LimitBytes/4*3

	var out []string
	for _, id := range t.Absent() {
		switch {
		case len(affected) > 0:
			out = append(out, fmt.Sprintf("member %s is unreachable, and history that its return may need was removed for lack of space (keyspaces: %s): "+
				"keys with writes that only it has may then answer 300; "+
				`bring it back, resolve the keys that "dynamo resolver conflicts KEYSPACE --unmerged" lists, and raise limits.history_bytes`,
				id, strings.Join(affected, ", ")))
		case isNearlyFull:
			out = append(out, fmt.Sprintf("member %s is unreachable, and the history that node %s keeps for its return has nearly filled the version log: "+
				"bring it back or replace it soon, or raise limits.history_bytes", id, t.opts.Self))
		}
	}
	return out
}
