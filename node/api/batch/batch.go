// Package batch decides when the lines of a batch run, and which of them run together.
//
// A run is the consecutive gets, or the consecutive writes, of one key. A step takes the next run of each key, and
// passes them to the coordinator in one call, so that they share their messages and syncs. For the lines
//
//	update a, update b, update a, get a, delete a
//
// the steps are the three updates, the get, and the delete.
//
// A step can hand lines back. If the nodes had no time for them, the next step is smaller, so the work in flight
// follows what the nodes complete. If a line needs more than a step offers, it runs as a request of its own.
//
// Invariants:
//
//   - A line takes effect only after the earlier lines of its key have taken effect or failed.
//   - A step waits for the clock before it takes its part of Scheduler.Lines and Scheduler.Groups, and gives them back
//     before it waits for the return of a silent node.
package batch

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"dynamo/internal/fair"
	"dynamo/node/base/concurrent"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

const (
	// Lanes is the number of lines that run at a time as requests of their own.
	Lanes = 16
	// voteLanes takes its place for conditional writes. They always run alone, and mostly wait for round trips and syncs.
	voteLanes = 4 * Lanes
	// A step has at most MaxStepLines lines and about maxStepBytes of values, because several copies of each value
	// are in memory while it runs.
	MaxStepLines = 1024
	maxStepBytes = 1 << 20
	// maxStepTimestamps limits the puts and deletes of one key in a step. They are stored one after the other, and so
	// hold a slot for much longer than as many keys do.
	maxStepTimestamps = 256
	// smallStepBytes is the size up to which a step of at most Lanes writes waits for no other batch.
	smallStepBytes = 64 << 10
)

// These results of a step mean that a line has done nothing.
var (
	ErrAlone     = errors.New("batch: the line must run as a request of its own")
	ErrPostponed = errors.New("batch: the step had no time or room for the line")
)

// Line is one request of a batch.
type Line struct {
	// Index identifies the line for the Executor.
	Index      int
	Key        []byte
	IsWrite    bool
	ValueBytes int
	// NeedsTimestamp marks a put or delete, which must get a later millisecond than the key's previous write.
	NeedsTimestamp bool
	// IsConditional marks a write with If-Match or If-None-Match.
	IsConditional bool
	// Err is set by Run if the line has failed.
	Err error

	done bool
}

// Executor runs lines, and keeps the results of those that succeed.
type Executor interface {
	// RunStep runs gets or writes together, and returns an error or nil for each. Those of a key are adjacent.
	RunStep(ctx context.Context, lines []*Line, o coordinator.BatchOptions) []error
	// RunLine runs one line as a request of its own. It is called concurrently.
	RunLine(ctx context.Context, line *Line) error
}

// Scheduler runs one batch.
type Scheduler struct {
	Executor Executor
	// Timeout is that of one line. It starts when the line does.
	Timeout time.Duration
	User    fair.User
	// Lines limits the writes in the steps of all batches. Groups limits the steps that are storing writes without
	// a queue, which no other node paces.
	Lines, Groups *fair.Limiter
	// Sleep waits for d, or until ctx ends. It is called only for lines with NeedsTimestamp.
	Sleep func(ctx context.Context, d time.Duration)

	// stepLines is the current limit on the lines of a step.
	stepLines int
	// deadline is that of the batch, which had totalTime at its start.
	deadline  time.Time
	totalTime time.Duration
}

// key has the unfinished lines of one key, in order.
type key struct {
	lines []*Line
	// inStep is the number of those that are in the current step, and limit the most that may be. A step prepares
	// all its lines, so a key of which it finishes few must not offer many.
	inStep, limit int
	// alone is the number that have run alone after the last step. It doubles while the steps hand the key back.
	// One such line then does not slow down a long run, and a run that no step can take wastes few steps.
	alone int
	// hasWritten means that the key has had a write in an earlier step, perhaps in this very millisecond.
	hasWritten bool
}

// Run executes the lines. ctx must have the deadline of the whole batch.
func (s *Scheduler) Run(ctx context.Context, lines []Line) {
	s.stepLines = MaxStepLines
	s.deadline, _ = ctx.Deadline()
	s.totalTime = time.Until(s.deadline)
	keys := groupByKey(lines)
	for isWrite := true; len(keys) > 0 && ctx.Err() == nil; isWrite = !isWrite {
		s.step(ctx, keys, isWrite)
		for i := range keys {
			keys[i].lines = slices.DeleteFunc(keys[i].lines, func(l *Line) bool { return l.done })
		}
		keys = slices.DeleteFunc(keys, func(k key) bool { return len(k.lines) == 0 })
	}
	for _, k := range keys {
		for _, l := range k.lines {
			l.Err = notStarted(ctx)
		}
	}
}

func groupByKey(lines []Line) []key {
	keys := make([]key, 0, len(lines))
	positions := make(map[string]int, len(lines))
	firsts := make([]*Line, len(lines)) // so that a key with one line needs no slice of its own
	for i := range lines {
		l := &lines[i]
		if at, known := positions[string(l.Key)]; known {
			keys[at].lines = append(keys[at].lines, l)
			continue
		}
		positions[string(l.Key)] = len(keys)
		keys = append(keys, key{lines: append(firsts[i:i:i+1], l), limit: MaxStepLines})
	}
	return keys
}

// step runs the next writes or the next gets of the keys. It finishes at least one of them, unless ctx ends.
func (s *Scheduler) step(ctx context.Context, keys []key, isWrite bool) {
	lines, valueBytes := s.choose(keys, isWrite)
	if len(lines) == 0 {
		return
	}
	// With a short max_timeout, a longer wait could leave no time to store anything.
	wait := min(clockWait(keys), s.Timeout/2)
	if wait > 0 {
		s.Sleep(ctx, wait)
	}
	s.runTogether(ctx, lines, valueBytes, wait)

	finished := 0
	for _, l := range lines {
		if l.done {
			finished++
		}
	}
	s.stepLines = min(2*s.stepLines, MaxStepLines)
	if slices.ContainsFunc(lines, func(l *Line) bool { return errors.Is(l.Err, ErrPostponed) }) {
		s.stepLines = min(max(2*finished, Lanes), MaxStepLines)
	}

	var runs, votes [][]*Line
	for i := range keys {
		switch run := keys[i].afterStep(finished == 0); {
		case len(run) == 0:
		case run[0].IsConditional:
			votes = append(votes, run)
		default:
			runs = append(runs, run)
		}
	}
	s.runInLanes(ctx, runs, Lanes)
	s.runInLanes(ctx, votes, voteLanes)
}

// runInLanes runs each line as a request of its own. Each element of runs has lines of one key, in order.
func (s *Scheduler) runInLanes(ctx context.Context, runs [][]*Line, lanes int) {
	concurrent.ForEach(len(runs), lanes, func(i int) {
		for _, l := range runs[i] {
			s.runAlone(ctx, l)
		}
	})
}

// choose returns the lines of the next step.
func (s *Scheduler) choose(keys []key, isWrite bool) (lines []*Line, valueBytes int) {
	for i := range keys {
		k := &keys[i]
		k.inStep = 0
		timestamps := 0
		for _, l := range k.lines {
			isFull := len(lines) == s.stepLines || valueBytes >= maxStepBytes || k.inStep == k.limit
			if l.NeedsTimestamp {
				timestamps++
			}
			if l.IsWrite != isWrite || isFull || timestamps > maxStepTimestamps {
				break
			}
			lines = append(lines, l)
			valueBytes += l.ValueBytes
			k.inStep++
		}
	}
	return lines, valueBytes
}

// clockWait returns the time that must pass before each of the chosen lines can have its own timestamp.
func clockWait(keys []key) (longest time.Duration) {
	for _, k := range keys {
		// After two steps have handed the key back, the next one probably does so too.
		if k.inStep == 0 || k.alone > 1 {
			continue
		}
		var wait time.Duration
		for i, l := range k.lines[:k.inStep] {
			if l.NeedsTimestamp && (i > 0 || k.hasWritten) {
				wait += time.Millisecond
			}
		}
		longest = max(longest, wait)
	}
	return longest
}

// afterStep adapts the key to the result of a step, and returns the lines that must run alone. isStuck means that the
// step has finished no line of any key.
func (k *key) afterStep(isStuck bool) (alone []*Line) {
	if k.inStep == 0 {
		return nil
	}
	run := k.lines[:k.inStep]
	k.hasWritten = k.hasWritten || run[0].IsWrite
	finished := slices.IndexFunc(run, func(l *Line) bool { return !l.done })
	if finished != 0 {
		k.alone = 0
	}
	if finished < 0 {
		k.limit = max(k.limit, 4*len(run))
		return nil
	}
	if isStuck || !errors.Is(run[finished].Err, ErrPostponed) {
		k.alone = min(max(2*k.alone, 1), len(run)-finished)
		alone = run[finished : finished+k.alone]
	}
	if progress := finished + len(alone); progress > 0 {
		k.limit = 2 * progress
	}
	return alone
}

// runTogether waits for the user's turn, and runs a step. The lines stay as they are if ctx ends before that.
func (s *Scheduler) runTogether(ctx context.Context, lines []*Line, valueBytes int, waited time.Duration) {
	if ctx.Err() != nil {
		return
	}
	options := coordinator.BatchOptions{Timeout: s.Timeout, Waited: &waited}
	isSmall := len(lines) <= Lanes && valueBytes <= smallStepBytes
	if lines[0].IsWrite && !isSmall {
		// A step of a few large values counts as a full one.
		weight := max(len(lines), min(valueBytes, maxStepBytes)/(maxStepBytes/MaxStepLines))
		share, err := s.Lines.Acquire(ctx, s.User, int64(weight))
		if err != nil {
			return
		}
		releaseShare := sync.OnceFunc(share.Release)
		defer releaseShare()
		slot, err := s.Groups.Acquire(ctx, s.User, 1)
		if err != nil {
			return
		}
		releaseSlot := sync.OnceFunc(slot.Release)
		defer releaseSlot()
		options.OnDirectWritesDone = releaseSlot
		options.OnSilence = func() {
			releaseSlot()
			releaseShare()
		}
	}
	defer failOnPanic(lines...)
	available := time.Until(s.deadline)
	for i, err := range s.Executor.RunStep(ctx, lines, options) {
		lines[i].Err = s.explain(err, available)
		lines[i].done = !errors.Is(err, ErrAlone) && !errors.Is(err, ErrPostponed)
	}
}

func (s *Scheduler) runAlone(ctx context.Context, l *Line) {
	if l.done || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	defer failOnPanic(l)
	available := time.Until(s.deadline)
	l.Err = s.explain(s.Executor.RunLine(ctx, l), available)
	l.done = true
}

// failOnPanic must be deferred. It limits the effect of a panic to the lines that were running.
func failOnPanic(lines ...*Line) {
	v := recover()
	if v == nil {
		return
	}
	err := fmt.Errorf("panic: %v\n%s", v, debug.Stack())
	for _, l := range lines {
		l.Err = err
		l.done = true
	}
}

// explain replaces the error of a line that the end of the batch has cut short. It would blame healthy nodes. available
// is the time that the batch had left when the line started.
func (s *Scheduler) explain(err error, available time.Duration) error {
	e, ok := errors.AsType[*problem.Error](err)
	mayBeTimeout := ok && slices.Contains([]problem.Code{problem.QuorumUnmet, problem.NotReady, problem.HistoryUnreachable}, e.Code)
	if !mayBeTimeout {
		return err
	}
	// With a timeout as long as max_timeout, no line gets all of it.
	startedLate := available < min(s.Timeout, s.totalTime/2)
	// Some waits give up before their deadline.
	usedItsTime := time.Until(s.deadline) <= available/2
	// A step waits several times, so it can reach the deadline although it has started in time.
	wasInterrupted := available > s.Timeout && time.Until(s.deadline) <= 0
	if (startedLate && usedItsTime) || wasInterrupted {
		return outOfTime("while this line was running", e.MaybeStored)
	}
	return err
}

func notStarted(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &problem.Error{Code: problem.NotReady, Detail: "the node is stopping", Retryable: true}
	}
	return outOfTime("before this line started", false)
}

func outOfTime(when string, maybeStored bool) error {
	detail := "the batch ran out of time (max_timeout) " + when + "; send the remaining lines in smaller batches"
	return &problem.Error{Code: problem.Overloaded, Detail: detail, Retryable: true, MaybeStored: maybeStored}
}
