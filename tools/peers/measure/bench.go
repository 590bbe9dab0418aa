package measure

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"
)

// bench measures stores in turn.
type bench struct {
	settings
	data     string // directory for the data of the stores
	profiles string // directory for CPU profiles, or empty
	progress io.Writer
	sessions []*session // of the running stores
	results  []result
	failures []failure
}

// failure is a failed measurement. It is excluded from the medians.
type failure struct {
	Mode  string `json:"mode"`
	Store string `json:"store"`
	Round int    `json:"round"`
	Error string `json:"error"`
}

// result is all rounds of one store in one mode.
type result struct {
	Mode    string            `json:"mode"`
	Group   string            `json:"group"`
	Store   string            `json:"store"`
	Base    string            `json:"ratio_to"` // the store that the ratios compare with
	Medians figures           `json:"medians"`
	Ratios  figures           `json:"ratios"`
	Spreads map[metric]spread `json:"ratio_spreads"`
	Rounds  []figures         `json:"rounds"` // null: the round failed
}

// measure runs all rounds of the modes.
func (b *bench) measure(ctx context.Context, modes []mode, rows []contender) {
	for _, m := range modes {
		for _, row := range rows {
			if m.supports(row.open()) {
				b.results = append(b.results, result{Mode: m.name, Group: row.group, Store: row.name, Rounds: make([]figures, b.Rounds)})
			}
		}
	}
	small := slices.DeleteFunc(slices.Clone(modes), func(m mode) bool { return isLarge(m.name) })
	b.measureSmallModes(ctx, small, rows, newDataset(b.Keys, b.ValueBytes))
	b.measureLargeModes(ctx, rows)
	compare(b.results)
}

// measureSmallModes runs the modes that share a data set. The stores of a group run together, and start empty in each
// round.
func (b *bench) measureSmallModes(ctx context.Context, modes []mode, rows []contender, data *dataset) {
	for round := range b.Rounds {
		for _, group := range byGroup(rows) {
			b.measureRound(ctx, modes, group, data, round)
		}
	}
}

// byGroup splits rows, which are ordered by group.
func byGroup(rows []contender) (groups [][]contender) {
	for i, row := range rows {
		if i == 0 || row.group != rows[i-1].group {
			groups = append(groups, nil)
		}
		last := len(groups) - 1
		groups[last] = append(groups[last], row)
	}
	return groups
}

// measureRound runs one round of each mode. The stores take turns within a mode, and keep running for the next,
// unless the loads are lasting: a mode would then pay for the checkpoint of those before it.
func (b *bench) measureRound(ctx context.Context, modes []mode, rows []contender, data *dataset, round int) {
	sessions := make([]*session, len(rows)) // nil for a store that is not running
	stop := func(i int) {
		if sessions[i] != nil {
			b.closeSession(sessions[i], rows[i])
			sessions[i] = nil
		}
	}
	stopAll := func() {
		for i := range rows {
			stop(i)
		}
	}
	defer stopAll()
	for _, m := range modes {
		takeTurns(len(rows), uint64(round), func(i int, yield func()) {
			at := b.resultIndex(m.name, rows[i])
			if at < 0 || ctx.Err() != nil {
				return // the mode does not support the store, or the run was interrupted
			}
			var f figures
			var err error
			if sessions[i] == nil {
				sessions[i], err = b.openSession(ctx, rows[i], data)
			}
			if err == nil {
				f, err = sessions[i].runMode(ctx, m, yield)
			}
			switch {
			case ctx.Err() != nil: // interrupted
			case err != nil:
				b.recordFailure(m.name, rows[i], round, err)
				stop(i) // the store may be broken, so the next mode starts a new one
			default:
				b.results[at].Rounds[round] = f
				perRound := m.tables[0].perRound
				fmt.Fprintf(b.progress, "%s, round %d of %d, %s: %.1f %s\n", m.name, round+1, b.Rounds, rows[i].name, f[perRound], perRound)
			}
		})
		if b.Lasting {
			stopAll()
		}
	}
}

// resultIndex returns -1 if the mode was not chosen, or does not support the store.
func (b *bench) resultIndex(mode string, row contender) int {
	return slices.IndexFunc(b.results, func(r result) bool { return r.Mode == mode && r.Store == row.name && r.Group == row.group })
}

func (b *bench) recordFailure(mode string, row contender, round int, err error) {
	b.failures = append(b.failures, failure{Mode: mode, Store: row.name, Round: round + 1, Error: err.Error()})
	fmt.Fprintf(b.progress, "FAILED: %s, round %d, %s: %v\n", mode, round+1, row.name, err)
}

func (b *bench) closeSession(s *session, row contender) {
	b.sessions = slices.DeleteFunc(b.sessions, func(other *session) bool { return other == s })
	if err := s.close(); err != nil {
		fmt.Fprintf(b.progress, "WARNING: failed to remove the data of %s: %v\n", row.name, err)
	}
}

// cpuExcept returns the CPU time of all running stores except that of s.
func (b *bench) cpuExcept(s *session) time.Duration {
	var sum time.Duration
	for _, other := range b.sessions {
		if other == s {
			continue
		}
		// A crashed store reports its error in its own turn.
		if u, err := other.store.usage(); err == nil {
			sum += u.cpu
		}
	}
	return sum
}

// compare fills in medians and ratios. Each store's ratios are relative to the first store of its
// mode and group.
func compare(results []result) {
	for i := range results {
		r := &results[i]
		base := slices.IndexFunc(results, func(other result) bool {
			return other.Mode == r.Mode && (r.Group == noStore || other.Group == r.Group)
		})
		r.Base = results[base].Store
		byRound := quotients(r.Rounds, results[base].Rounds)
		r.Medians, r.Ratios, r.Spreads = medians(r.Rounds), medians(byRound), spreads(byRound)
	}
}
