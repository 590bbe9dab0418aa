package measure

import (
	"cmp"
	"context"
	"iter"
	"math/rand/v2"
	"time"
)

// This file lets stores share a machine whose speed changes within seconds. They run at the same time, but only
// one has a load at any moment, and each load is split into short turns. A slow period then affects all alike.

const (
	// turnLength is the default of settings.Turn.
	turnLength = time.Second
	// turnWindow is the time over which the servers must be idle to end a turn. It is short, because work that
	// it misses still counts; see measureTurn.
	turnWindow = 100 * time.Millisecond
)

// resumeJob runs a job until it yields or ends. It reports whether the job has yielded.
type resumeJob = func() (struct{}, bool)

// takeTurns runs the jobs 0 to count-1, one at a time. A job calls yield to end its turn. Each unfinished job has one
// turn in each cycle. The first cycle is in order, and the seed determines the order of the others.
func takeTurns(count int, seed uint64, job func(i int, yield func())) {
	var cycle []resumeJob
	for i := range count {
		resume, stop := iter.Pull(func(yield func(struct{}) bool) {
			job(i, func() { yield(struct{}{}) })
		})
		defer stop()
		cycle = append(cycle, resume)
	}
	rnd := rand.New(rand.NewPCG(seed, 0))
	for len(cycle) > 0 {
		var next []resumeJob
		for _, resume := range cycle {
			if _, yielded := resume(); yielded {
				next = append(next, resume)
			}
		}
		reorder(next, rnd)
		cycle = next
	}
}

// reorder shuffles a cycle, because a store's delayed work disturbs the turns that follow its own. In a fixed order,
// it would always disturb the same store. The last job never becomes the first, so two jobs simply alternate.
func reorder(cycle []resumeJob, rnd *rand.Rand) {
	if len(cycle) == 0 {
		return
	}
	shuffle := func(jobs []resumeJob) {
		rnd.Shuffle(len(jobs), func(i, j int) { jobs[i], jobs[j] = jobs[j], jobs[i] })
	}
	shuffle(cycle[:len(cycle)-1]) // chooses the first job
	shuffle(cycle[1:])
}

// endTurn waits until the servers are idle, and then lets the other stores have their turns.
func (s *session) endTurn(ctx context.Context) error {
	if err := s.waitUntilIdle(ctx, turnWindow); err != nil {
		return err
	}
	s.yield()
	return nil
}

// extension is called after each turn with the sum of that load. If it returns true, the loads go on after their duration.
type extension func(*sample) (needsTurn bool, err error)

func noExtension(*sample) (bool, error) { return false, nil }

// measureTurns measures a closed loop that runs for d in total, or for longer if extend asks for that.
func (s *session) measureTurns(ctx context.Context, clients []*client, d time.Duration, extend extension, do step) (figures, error) {
	f, err := s.measureAlternately(ctx, clients, d, extend, do)
	if err != nil {
		return nil, err
	}
	return f[0], nil
}

// measureAlternately is like measureTurns for several loads, which follow each other turn by turn. Each runs for d.
func (s *session) measureAlternately(ctx context.Context, clients []*client, d time.Duration, extend extension, loads ...step) ([]figures, error) {
	samples := make([]sample, len(loads))
	longest := cmp.Or(s.Turn, turnLength)
	turns := (d + longest - 1) / longest
	for left, needsTurn := turns, false; left > 0 || needsTurn; left-- {
		for i, do := range loads {
			err := s.measureTurn(ctx, &samples[i], func() traffic { return closedLoop(ctx, clients, d/turns, do) })
			if err == nil {
				needsTurn, err = extend(&samples[i])
			}
			if err != nil {
				return nil, err
			}
		}
	}
	var all []figures
	for _, sum := range samples {
		f, err := s.summarize(sum)
		if err != nil {
			return nil, err
		}
		all = append(all, f)
	}
	return all, nil
}

// measureTurn runs one turn of a load and adds it to sum. All work of the servers until their next turn is part of it.
func (s *session) measureTurn(ctx context.Context, sum *sample, load func() traffic) error {
	atStart, err := s.store.usage()
	if err != nil {
		return err
	}
	othersAtStart := s.othersCPU()
	sum.merge(load())
	// The difference is negative if another store has crashed during the turn.
	sum.othersCPU += max(s.othersCPU()-othersAtStart, 0)
	afterLoad, err := s.store.usage()
	if err != nil {
		return err
	}
	if err := s.endTurn(ctx); err != nil {
		return err
	}
	atEnd, err := s.store.usage()
	if err != nil {
		return err
	}
	sum.serverCPU += atEnd.cpu - atStart.cpu
	sum.backgroundCPU += atEnd.cpu - afterLoad.cpu
	sum.peakBytes = atEnd.peakBytes
	return ctx.Err()
}
