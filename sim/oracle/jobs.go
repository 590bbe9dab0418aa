package oracle

// A job adds 1 to an entry of its own, by the update of a shipped client. The users of a job key call that in some rounds,
// at random times. They share a few clients, as the requests of application servers do, so their calls also share writes.
// Some calls have a deadline, and some functions are slow. A job with an idempotency key is delivered again, through any
// client, and during or after its first call. There are job keys under lww, and in Keyspace, where all jobs have such a key.
//
// No key is reset, so the checks need no ledger of what each user had seen:
//
//   - No value has an entry above 1, whatever the faults and the marks.
//   - In the end, a key lacks each job whose calls have all said that they stored nothing.
//   - In the end, a key has each job of which a call has succeeded, whatever the faults and the marks.
//   - Before the first fault, a call succeeds unless it has run out of time, and has no mark.

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/base/jobs"
)

// LWWKeyspace is the keyspace of the job keys that have no resolver.
const LWWKeyspace = "tallies"

const (
	// Each job key has jobUsers users, who make one call in each of jobRounds rounds, through up to maxJobServers clients.
	jobUsers, jobRounds, maxJobServers = 6, 2, 3
	// firstJobUser is the id of the first of these clients.
	firstJobUser = 2000
	// The calls of a round arrive within maxJobDelay.
	maxJobDelay = 100 * time.Millisecond
	// maxJobWork is the longest time that the function of a job usually takes, and maxSlowJobWork that of a slow one.
	maxJobWork, maxSlowJobWork = 10 * time.Millisecond, 300 * time.Millisecond
	// shortJobTimeout is so short that a call may run out of time among its rivals.
	shortJobTimeout = time.Second
	// timerSlack is how much earlier than measured a deadline may come.
	timerSlack = 10 * time.Millisecond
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
	// RunJob is like Library.Update, but safe for concurrent use.
	RunJob(ctx context.Context, j Job, change func(read Response) ([]byte, error)) Response
}

// job is a Job and the result of its calls.
type job struct {
	Job
	entry int
	// outcome is the best one of its calls. jobKey.mu guards it.
	outcome outcome
}

// delivery is one call of a job.
type delivery struct {
	*job
	// delay is the time before the call, and work the time that its function takes. A timeout of 0 means no deadline.
	delay, work, timeout time.Duration

	response    Response
	began, took time.Duration
	// changed is when the function last returned.
	changed time.Duration
}

// jobKey is a key whose value is a sideDocument, with the entries of jobs in Stock.
type jobKey struct {
	keyspace, name string
	// keyedShare is the probability that a job has an idempotency key.
	keyedShare float64
	// servers is the number of clients in each round.
	servers int
	// isHurried means that some calls have the shortJobTimeout.
	isHurried bool
	// jobs grows between the rounds.
	jobs []*job
	mu   struct {
		sync.Mutex
		log []string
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
			IfNoneMatch: "*", IdempotencyKey: "setup",
		}
		if err := awaitResponse(ctx, w.opts.Transport, host, q, isVoted); err != nil {
			return err
		}
	}
	return nil
}

// runJobKeys lets the users work on one key after another until ctx is cancelled.
func (w *Workload) runJobKeys(ctx context.Context) {
	var servers []*client
	for i := range maxJobServers {
		servers = append(servers, w.newClient(firstJobUser+i, Mix{}, w.active))
	}
	for ctx.Err() == nil {
		k := w.newJobKey(servers[0].rng)
		for rounds := 0; rounds < jobRounds && servers[0].sleep(ctx, 4*w.sharedThink()); {
			if !servers[0].skipsStep() {
				w.runJobRound(ctx, k, servers)
				rounds++
			}
		}
	}
}

func (w *Workload) newJobKey(rng *rand.Rand) *jobKey {
	k := &jobKey{keyspace: LWWKeyspace, name: fmt.Sprint("jobs-", len(w.jobKeys)), keyedShare: 1}
	k.servers, k.isHurried = 1+rng.IntN(maxJobServers), rng.IntN(3) == 0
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
func (w *Workload) runJobRound(ctx context.Context, k *jobKey, servers []*client) {
	deliveries := make([][]*delivery, k.servers)
	for user := range jobUsers {
		i := user % k.servers
		deliveries[i] = append(deliveries[i], servers[i].newDelivery(k))
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for i, calls := range deliveries {
		wg.Go(func() { servers[i].serve(ctx, k, calls) })
	}
}

func (c *client) newDelivery(k *jobKey) *delivery {
	upTo := func(limit time.Duration) time.Duration { return time.Duration(c.rng.Int64N(int64(limit))) }
	d := &delivery{job: c.nextJob(k), work: upTo(maxJobWork)}
	if c.chance(0.5) { // The others arrive together.
		d.delay = upTo(maxJobDelay)
	}
	if c.chance(0.15) {
		d.work = upTo(maxSlowJobWork)
	}
	switch {
	case k.isHurried && c.chance(0.5):
		d.timeout = shortJobTimeout
	case c.chance(0.5):
		d.timeout = c.w.opts.RetryFor
	}
	return d
}

func (c *client) nextJob(k *jobKey) *job {
	w := c.w
	if len(k.jobs) > 0 && c.chance(0.6) {
		if earlier := k.jobs[c.rng.IntN(len(k.jobs))]; w.mayRedeliver(earlier) {
			w.count(func(s *Stats) { s.Redeliveries++ })
			return earlier
		}
	}
	j := &job{Job: Job{Keyspace: k.keyspace, Key: k.name}, entry: len(k.jobs) + 1, outcome: refused}
	if c.chance(k.keyedShare) {
		j.IdempotencyKey, j.FirstAttempt = fmt.Sprint("job-", j.entry), w.opts.Now()
	}
	k.jobs = append(k.jobs, j)
	return j
}

// mayRedeliver reports whether another call of a job must not count. Nodes allow only a second for a request in transit, so
// a job that is nearly as old as the horizon could outlast its receipt on a slow link.
func (w *Workload) mayRedeliver(j *job) bool {
	return j.IdempotencyKey != "" && w.opts.Now().Sub(j.FirstAttempt) < w.opts.RetryFor/2
}

// serve makes some calls through one client, and checks their results.
func (c *client) serve(ctx context.Context, k *jobKey, calls []*delivery) {
	w := c.w
	traffic := c.withLibrary(ctx, true, func(ctx context.Context, l Library) {
		library, ok := l.(JobLibrary)
		if !ok {
			w.violation(Available, "the client %T cannot run jobs", l)
			return
		}
		var wg sync.WaitGroup
		defer wg.Wait()
		for _, d := range calls {
			wg.Go(func() { w.deliver(context.WithoutCancel(ctx), library, k, d) })
		}
	})

	isHealthy := w.opts.Healthy()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range calls {
		r := d.response
		line := fmt.Sprintf("%v: job %d %q via c%d from %v for %v, with work of %v, a timeout of %v and %+v: %v %s",
			k, d.entry, d.IdempotencyKey, c.id, d.began, d.took, d.work, d.timeout, traffic, r, r.Inexact)
		if w.opts.Trace != nil {
			w.opts.Trace(line)
		}
		if isHealthy && !w.isHealthyResult(d, calls) {
			w.violation(Available, "%s", line)
		}
		k.mu.log = append(k.mu.log, line)
		d.outcome = max(d.outcome, r.outcome())
	}
}

// deliver makes one call of a job.
func (w *Workload) deliver(ctx context.Context, library JobLibrary, k *jobKey, d *delivery) {
	change := func(read Response) ([]byte, error) {
		entries, err := jobEntries(read)
		if err != nil {
			w.count(func(s *Stats) { s.Wrong++ })
			w.violation(ExactlyOnce, "job %d has read %v: %v\n%s", d.entry, k, err, k.calls())
			return nil, err
		}
		jobs.Pause(ctx, d.work)
		d.changed = w.opts.Elapsed()
		entries[d.entry]++
		return encode(sharedDocument(entries)), nil
	}
	jobs.Pause(ctx, d.delay)
	callCtx := ctx
	if d.timeout > 0 {
		var cancel context.CancelFunc
		callCtx, cancel = context.WithTimeout(ctx, d.timeout)
		defer cancel()
	}
	d.began = w.opts.Elapsed()
	d.response = library.RunJob(callCtx, d.Job, change)
	d.took = w.opts.Elapsed() - d.began
}

// isHealthyResult reports whether a call may end as it has on a cluster without faults. Between distant zones, its rivals
// can use up its time.
func (w *Workload) isHealthyResult(d *delivery, calls []*delivery) bool {
	switch r := d.response; {
	case r.Code == retryTooLate:
		return d.IdempotencyKey != "" && w.opts.Now().Sub(d.FirstAttempt) > w.opts.MinHorizon
	case r.outcome() != acknowledged:
		return d.timeout > 0 && (d.took >= d.timeout-timerSlack || d.hadNoTimeToWrite(calls))
	case r.Inexact != "":
		return false
	}
	return true
}

// hadNoTimeToWrite reports whether a call has stored nothing, and its function has left it less time than an earlier
// write of its client has taken. Its own write would probably have been undecided.
func (d *delivery) hadNoTimeToWrite(calls []*delivery) bool {
	tookLonger := func(other *delivery) bool {
		writeTime := other.began + other.took - other.changed
		return other.response.outcome() == acknowledged && other.changed <= d.changed && writeTime > d.timeout-timerSlack-d.took
	}
	return d.response.outcome() == refused && slices.ContainsFunc(calls, tookLonger)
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
	w.count(func(s *Stats) { s.JobKeys++ })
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
		case !hasCounted && j.outcome == acknowledged:
			return fmt.Errorf("job %d is lost: the entries are %v", j.entry, entries)
		}
	}
	return nil
}
