package oracle

// A job adds 1 to an entry of its own, by the update of a shipped client. The users of a job key call that at the same
// moment, in some rounds. A job with an idempotency key is delivered again: by another user, with a new client, and
// during or after its first call. There are job keys under lww, and in Keyspace, where all jobs have such a key.
//
// No key is reset, so the checks need no ledger of what each user had seen:
//
//   - No value has an entry above 1, whatever the faults and the marks.
//   - In the end, a key lacks each job whose calls have all said that they stored nothing.
//   - It has each job of which a call has succeeded, unless the key may have got a write without a vote. Only an update
//     without an idempotency key sends one, and its call is then marked or undecided. Under lww that write can erase any
//     other, so keys are short-lived.
//   - Before the first fault, a call succeeds without a mark, unless it has run out of time.

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"
)

// LWWKeyspace is the keyspace of the job keys that have no resolver.
const LWWKeyspace = "tallies"

const (
	// Each job key has jobUsers clients, which make one call in each of jobRounds rounds.
	jobUsers, jobRounds = 3, 3
	// firstJobUser is the id of the first of these clients.
	firstJobUser = 2000
	// maxJobWork is the longest time that the function of a job takes.
	maxJobWork = 10 * time.Millisecond
)

// Job is a call of a client's update.
type Job struct {
	Keyspace, Key string
	// IdempotencyKey may be empty. FirstAttempt is no later than the first call with that key.
	IdempotencyKey string
	FirstAttempt   time.Time
}

// JobLibrary is a Library that Mix.Jobs can use.
type JobLibrary interface {
	// RunJob is like Library.Update.
	RunJob(ctx context.Context, j Job, change func(read Response) ([]byte, error)) Response
}

// job is a Job and the result of its calls.
type job struct {
	Job
	entry int
	// outcome is the best one of its calls. It is guarded by jobKey.mu.
	outcome outcome
}

// jobKey is a key whose value is a sideDocument, with the entries of jobs in Stock.
type jobKey struct {
	keyspace, name string
	// keyedShare is the probability that a job has an idempotency key.
	keyedShare float64
	// jobs grows between the rounds.
	jobs []*job
	mu   struct {
		sync.Mutex
		// mayHaveUnvotedWrite is set by a call that has not ruled that out.
		mayHaveUnvotedWrite bool
		log                 []string
	}
}

func (k *jobKey) String() string { return k.keyspace + "/" + k.name }

func (k *jobKey) calls() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return strings.Join(k.mu.log, "\n")
}

func (w *Workload) hasJobs() bool { return w.opts.Jobs && w.opts.Connect != nil && !w.opts.WrongClocks }

// prepareJobs creates LWWKeyspace, and waits until each host has a majority vote on its conditions.
func (w *Workload) prepareJobs(ctx context.Context) error {
	hosts := w.opts.Hosts(firstJobUser)
	create := Request{Method: http.MethodPut, Path: "/v1/keyspaces/" + LWWKeyspace, Body: []byte(`{"conflict":"lww"}`)}
	if err := awaitResponse(ctx, w.opts.Transport, hosts[0], create, nil); err != nil {
		return err
	}
	isVoted := func(r Response) bool { return r.Inexact == "" }
	for i, host := range hosts {
		q := Request{
			Method: http.MethodPut, Path: fmt.Sprintf("/v1/kv/%s/setup%d?sloppy=false", LWWKeyspace, i), Body: []byte("{}"),
			IfUnmodifiedSince: "Fri, 01 Jan 2100 00:00:00 GMT",
		}
		if err := awaitResponse(ctx, w.opts.Transport, host, q, isVoted); err != nil {
			return err
		}
	}
	return nil
}

// runJobKeys lets the users work on one key after another until ctx is cancelled.
func (w *Workload) runJobKeys(ctx context.Context) {
	var users []*client
	for i := range jobUsers {
		users = append(users, w.newClient(firstJobUser+i, Mix{}, w.active))
	}
	for ctx.Err() == nil {
		k := w.newJobKey(users[0].rng)
		for rounds := 0; rounds < jobRounds && users[0].sleep(ctx, 4*w.sharedThink()); {
			if !users[0].skipsStep() {
				w.runJobRound(ctx, k, users)
				rounds++
			}
		}
	}
}

func (w *Workload) newJobKey(rng *rand.Rand) *jobKey {
	k := &jobKey{keyspace: LWWKeyspace, name: fmt.Sprint("jobs-", len(w.jobKeys)), keyedShare: 1}
	switch n := rng.IntN(5); {
	case n == 0 && !w.opts.Validates: // That resolver would refuse the entries.
		k.keyspace = Keyspace
	case n >= 2 && !w.opts.FewPrimaries: // With few primaries, only a call with an idempotency key gets a vote.
		k.keyedShare = []float64{0, 0, 0.5}[n-2]
	}
	w.jobKeys = append(w.jobKeys, k)
	return k
}

// runJobRound gives each user a new job, or an earlier one again.
func (w *Workload) runJobRound(ctx context.Context, k *jobKey, users []*client) {
	var jobs []*job
	for _, c := range users {
		if len(k.jobs) > 0 && c.chance(0.6) {
			if earlier := k.jobs[c.rng.IntN(len(k.jobs))]; w.mayRedeliver(earlier) {
				jobs = append(jobs, earlier)
				w.count(func(s *Stats) { s.Redeliveries++ })
				continue
			}
		}
		j := &job{Job: Job{Keyspace: k.keyspace, Key: k.name}, entry: len(k.jobs) + 1, outcome: refused}
		if c.chance(k.keyedShare) {
			j.IdempotencyKey, j.FirstAttempt = fmt.Sprint("job-", j.entry), w.opts.Now()
		}
		k.jobs = append(k.jobs, j)
		jobs = append(jobs, j)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for i, c := range users {
		wg.Go(func() { c.deliver(ctx, k, jobs[i]) })
	}
}

// mayRedeliver reports whether another call of a job must not count. Nodes allow only a second for a request in transit, so
// a job that is nearly as old as the horizon could outlast its receipt on a slow link.
func (w *Workload) mayRedeliver(j *job) bool {
	return j.IdempotencyKey != "" && w.opts.Now().Sub(j.FirstAttempt) < w.opts.RetryFor/2
}

// deliver makes one call of a job.
func (c *client) deliver(ctx context.Context, k *jobKey, j *job) {
	w := c.w
	change := func(read Response) ([]byte, error) {
		entries, err := jobEntries(read)
		if err != nil {
			w.count(func(s *Stats) { s.Wrong++ })
			w.violation(ExactlyOnce, "job %d has read %v: %v\n%s", j.entry, k, err, k.calls())
			return nil, err
		}
		c.sleep(context.WithoutCancel(ctx), maxJobWork)
		entries[j.entry]++
		return encode(sharedDocument(entries)), nil
	}
	var r Response
	var began, took time.Duration
	traffic := c.withLibrary(ctx, true, func(ctx context.Context, l Library) {
		library, ok := l.(JobLibrary)
		if !ok {
			w.violation(Available, "the client %T cannot run jobs", l)
			return
		}
		began = w.opts.Elapsed()
		r = library.RunJob(ctx, j.Job, change)
		took = w.opts.Elapsed() - began
	})

	line := fmt.Sprintf("%v: job %d %q from %v for %v with %+v: %v %s", k, j.entry, j.IdempotencyKey, began, took, traffic, r, r.Inexact)
	if w.opts.Trace != nil {
		w.opts.Trace(line)
	}
	if w.opts.Healthy() && !w.isHealthyResult(j, r, took) {
		w.violation(Available, "%s", line)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.log = append(k.mu.log, line)
	j.outcome = max(j.outcome, r.outcome())
	if j.IdempotencyKey == "" && (r.outcome() == unknown || r.Inexact != "") {
		k.mu.mayHaveUnvotedWrite = true
	}
}

// isHealthyResult reports whether a call may end with r on a cluster without faults. Between distant zones, the rivals
// of a call can use up its time. An update without an idempotency key then gives up its condition at half of that.
func (w *Workload) isHealthyResult(j *job, r Response, took time.Duration) bool {
	const timerSlack = 10 * time.Millisecond
	switch {
	case r.Code == retryTooLate:
		return j.IdempotencyKey != "" && w.opts.Now().Sub(j.FirstAttempt) > w.opts.MinHorizon
	case r.outcome() != acknowledged:
		return took >= w.opts.RetryFor-timerSlack
	case r.Inexact != "":
		return j.IdempotencyKey == "" && took >= w.opts.RetryFor/2-timerSlack
	}
	return true
}

// jobEntries returns the entries in the response to a read, or an error if a job has counted twice.
func jobEntries(read Response) (map[int]int, error) {
	d := sideDocument{Stock: map[int]int{}}
	if read.Status == http.StatusNotFound {
		return d.Stock, nil
	}
	if err := json.Unmarshal(read.Body, &d); err != nil {
		return nil, fmt.Errorf("%v is no document: %w", read, err)
	}
	for entry, times := range d.Stock {
		if times != 1 {
			return nil, fmt.Errorf("job %d counts %d times in %s", entry, times, read.Body)
		}
	}
	return d.Stock, nil
}

// verifyJobKey checks the final value of a key. Like Verify, it needs stopped clients and converged replicas.
func (w *Workload) verifyJobKey(ctx context.Context, k *jobKey, host string) {
	var r Response
	w.verifier.pinned = host
	hasRead := w.await(ctx, func() bool {
		r = Request{Method: http.MethodGet, Path: "/v1/kv/" + k.String()}.Send(ctx, w.opts.Transport, host)
		return r.Status == http.StatusOK || r.Status == http.StatusMultipleChoices || r.Code == "not_found"
	})
	if !hasRead {
		return
	}
	entries, err := jobEntries(r)
	if err == nil {
		err = k.checkJobs(entries)
	}
	w.count(func(s *Stats) {
		s.JobKeys++
		if k.mu.mayHaveUnvotedWrite {
			s.ExcusedJobKeys++
		}
	})
	if err != nil {
		w.count(func(s *Stats) { s.Wrong++ })
		w.violation(ExactlyOnce, "%v via %s: %v\n%s", k, host, err, k.calls())
	}
}

// checkJobs compares the final entries with the results of the calls.
func (k *jobKey) checkJobs(entries map[int]int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, j := range k.jobs {
		switch hasCounted := entries[j.entry] > 0; {
		case hasCounted && j.outcome == refused:
			return fmt.Errorf("job %d counts, although its calls were refused", j.entry)
		case !hasCounted && j.outcome == acknowledged && !k.mu.mayHaveUnvotedWrite:
			return fmt.Errorf("job %d is lost, although no call was marked: the entries are %v", j.entry, entries)
		}
	}
	return nil
}
