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
	b.measureRounds(ctx, small, rows, newDataset(b.Keys, b.ValueBytes))
	for _, row := range rows {
		b.measureLargeModes(ctx, row)
	}
	compare(b.results)
}

// measureRounds runs the modes that share a data set. It reverses the order of the stores in every
// other round, so that a steady slowdown of the machine favours none.
func (b *bench) measureRounds(ctx context.Context, modes []mode, rows []contender, data *dataset) {
	rows = slices.Clone(rows)
	for round := range b.Rounds {
		for _, row := range rows {
			for left := modes; len(left) > 0 && ctx.Err() == nil; {
				left = b.measureSession(ctx, left, row, data, round)
			}
		}
		slices.Reverse(rows)
	}
}

// measureSession runs modes on one start of a store. A failure ends the session, because the store
// may be broken; measureSession then returns the modes that are left.
func (b *bench) measureSession(ctx context.Context, modes []mode, row contender, data *dataset, round int) (left []mode) {
	var s *session
	defer func() {
		if s != nil {
			b.closeSession(s, row)
		}
	}()
	for i, m := range modes {
		at := b.resultIndex(m.name, row)
		if at < 0 {
			continue // the mode does not support the store
		}
		begin := time.Now()
		var f figures
		var err error
		if s == nil {
			s, err = b.openSession(ctx, row, data)
		}
		if err == nil {
			err = s.use(ctx, keyspace{name: plainKeyspace})
		}
		if err == nil {
			f, err = m.run(ctx, s)
		}
		if ctx.Err() != nil {
			return nil // interrupted
		}
		if err != nil {
			b.recordFailure(m.name, row, round, err)
			return modes[i+1:]
		}
		b.results[at].Rounds[round] = f
		perRound := m.tables[0].perRound
		fmt.Fprintf(b.progress, "%s, round %d of %d, %s: %.1f %s (took %.1f s, of which %.1f s to settle)\n",
			m.name, round+1, b.Rounds, row.name, f[perRound], perRound, time.Since(begin).Seconds(), f[settleSeconds])
	}
	return nil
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
	if err := s.close(); err != nil {
		fmt.Fprintf(b.progress, "WARNING: failed to remove the data of %s: %v\n", row.name, err)
	}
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
