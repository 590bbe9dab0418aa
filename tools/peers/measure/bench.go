package measure

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"
)

// bench measures stores in turn.
type bench struct {
	settings
	data     string // directory for the data of the stores
	progress io.Writer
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
	Mode    string    `json:"mode"`
	Group   string    `json:"group"`
	Store   string    `json:"store"`
	Base    string    `json:"ratio_to"` // the store that the ratios compare with
	Medians figures   `json:"medians"`
	Ratios  figures   `json:"ratios"`
	Rounds  []figures `json:"rounds"` // null: the round failed
}

// measure runs all rounds of one mode. It reverses the order in every other round, so that a steady
// slowdown of the machine favours no store.
func (b *bench) measure(ctx context.Context, m mode, rows []contender) []result {
	if m.supports != nil {
		rows = slices.DeleteFunc(slices.Clone(rows), func(row contender) bool { return !m.supports(row.open()) })
	}
	results := make([]result, len(rows))
	for i, row := range rows {
		results[i] = result{Mode: m.name, Group: row.group, Store: row.name, Rounds: make([]figures, b.Rounds)}
	}
	data := newDataset(b.Keys, b.ValueBytes)
	for round := range b.Rounds {
		order := make([]int, len(rows))
		for i := range order {
			order[i] = i
		}
		if round%2 == 1 {
			slices.Reverse(order)
		}
		for _, i := range order {
			if ctx.Err() != nil {
				break
			}
			f, err := b.measureStore(ctx, m, rows[i], data)
			if ctx.Err() != nil {
				break // interrupted
			}
			if err != nil {
				b.failures = append(b.failures, failure{Mode: m.name, Store: rows[i].name, Round: round + 1, Error: err.Error()})
				fmt.Fprintf(b.progress, "FAILED: %s, round %d, %s: %v\n", m.name, round+1, rows[i].name, err)
				continue
			}
			results[i].Rounds[round] = f
			perRound := m.tables[0].perRound
			fmt.Fprintf(b.progress, "%s, round %d of %d, %s: %.1f %s\n", m.name, round+1, b.Rounds, rows[i].name, f[perRound], perRound)
		}
	}
	compare(results)
	return results
}

// compare fills in medians and ratios. Each store's ratios are relative to the first store of its
// group.
func compare(results []result) {
	for i := range results {
		r := &results[i]
		base := slices.IndexFunc(results, func(other result) bool { return r.Group == noStore || other.Group == r.Group })
		r.Base = results[base].Store
		r.Medians, r.Ratios = medians(r.Rounds), ratios(r.Rounds, results[base].Rounds)
	}
}

// removeDir retries, because a killed process may still be finishing a write to dir.
func removeDir(dir string) (err error) {
	for range 20 {
		if err = os.RemoveAll(dir); err == nil {
			return nil
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// measureStore starts a store in an empty directory, measures it and cleans up.
func (b *bench) measureStore(ctx context.Context, m mode, row contender, data *dataset) (f figures, err error) {
	dir, err := os.MkdirTemp(b.data, "run-")
	if err != nil {
		return nil, err
	}
	defer func() {
		if failed := removeDir(dir); failed != nil && err == nil {
			err = failed
		}
	}()
	s := row.open()
	defer s.stop()
	if err := s.start(ctx, dir); err != nil {
		return nil, fmt.Errorf("failed to start: %w", err)
	}
	session := &session{settings: b.settings, data: data, store: s}
	defer func() {
		for _, c := range session.conns {
			c.close()
		}
	}()
	for i := range b.Clients {
		c, err := s.dial(ctx, i)
		if err != nil {
			return nil, fmt.Errorf("failed to connect: %w", err)
		}
		session.conns = append(session.conns, c)
	}
	return m.run(ctx, session)
}
