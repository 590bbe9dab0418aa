package storm

// This file records the requests of all workloads, and passes their refusals to the checker in availability.go.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
	"dynamo/sim/variable"
)

// listingInterval is the pause between the listings of listPeriodically.
const listingInterval = 400 * time.Millisecond

// call describes a client's request.
type call struct {
	via string
	// name has no key for a batch, a listing or a watch, which need a quorum of every partition.
	name keyName
	// timeout is 0 for the default.
	began, timeout time.Duration
	// needsAll means that the client has asked for all replicas, and needsOne that one acknowledgement suffices.
	needsAll, needsOne     bool
	isWrite, isConditional bool
	// isCorrection is true for a revert or a redo. It has a round like a conditional write.
	isCorrection bool
	// proposers are the nodes that could run the round of a write when it began. They are recorded only in plans that
	// move partitions.
	proposers []string
	// starting are the nodes that were not ready when it began. They may be ready by the time their refusal arrives.
	starting []string
}

// writeLog summarizes the writes of each key. It is safe for concurrent use.
type writeLog struct {
	sync.Mutex
	keys map[keyName]keyWrites
}

type keyWrites struct {
	// running counts the writes in progress, and runningConditions those of them that have a condition.
	running, runningConditions int
	// conditionEndedAt is when a conditional write last ended.
	conditionEndedAt time.Duration
	// expiredContextUntil is the deadline of the last write with an expired context, and earlierExpiredContextUntil
	// that of the one before it.
	expiredContextUntil, earlierExpiredContextUntil time.Duration
	// hasLoneVersion is set once a write may have been stored on one node only.
	hasLoneVersion bool
}

func (l *writeLog) of(name keyName) keyWrites {
	l.Lock()
	defer l.Unlock()
	return l.keys[name]
}

func (l *writeLog) update(name keyName, change func(*keyWrites)) {
	l.Lock()
	defer l.Unlock()
	if l.keys == nil {
		l.keys = make(map[keyName]keyWrites)
	}
	w := l.keys[name]
	change(&w)
	l.keys[name] = w
}

// beginCall records the start of a request. The caller must pass the result to endCall.
func (r *run) beginCall(c call) call {
	c.began = r.elapsed()
	c.starting = slices.DeleteFunc(r.uptime.ids(), func(id string) bool {
		process := r.uptime.node(id).process
		return process == nil || isReady(process)
	})
	if (c.isConditional || c.isCorrection) && r.plan.MovesPartitions() {
		c.proposers = r.proposersOf(c.name)
	}
	if c.isWrite {
		r.writes.update(c.name, func(w *keyWrites) {
			w.running++
			if c.isConditional {
				w.runningConditions++
			}
		})
	}
	return c
}

// endCall records the end of a request, and checks err if the HTTP API would answer it with a 503.
func (r *run) endCall(c call, err error) {
	e, isProblem := errors.AsType[*problem.Error](err)
	unavailable := []problem.Code{problem.QuorumUnmet, problem.NotReady, problem.Overloaded, problem.HistoryUnreachable}
	if isProblem && slices.Contains(unavailable, e.Code) {
		r.checkRefusal(c, e)
	}
	if !c.isWrite {
		return
	}
	isUndecided := err != nil && (!isProblem || e.MaybeStored)
	r.writes.update(c.name, func(w *keyWrites) {
		w.running--
		w.hasLoneVersion = w.hasLoneVersion || isUndecided || c.needsOne
		if c.isConditional {
			w.runningConditions--
			w.conditionEndedAt = r.elapsed()
		}
	})
}

// checkError checks the result of a read that began at a given time.
func (r *run) checkError(via string, name keyName, began time.Duration, err error) {
	r.endCall(call{via: via, name: name, began: began}, err)
}

// proposersOf returns the running nodes that are primaries of a key in their own view.
func (r *run) proposersOf(name keyName) []string {
	return slices.DeleteFunc(r.plannedNodes(), func(id string) bool {
		n := r.c.Node(id)
		if n == nil {
			return true
		}
		primaries, _ := primariesOf(n, name)
		return !slices.Contains(primaries, id)
	})
}

// RoundTrip implements http.RoundTripper for the workloads that use HTTP.
func (r *run) RoundTrip(req *http.Request) (*http.Response, error) {
	c := r.beginCall(callOf(req))
	r.noteContext(c, req.Header.Get("X-Dynamo-Context"))
	resp, err := r.c.RoundTrip(req)
	if err != nil {
		r.endCall(c, err)
		return nil, err
	}
	r.checkAnswerTime(c, req)
	r.endCall(c, errorOf(req, resp))
	return resp, nil
}

// noteContext records whether the context of a write has expired.
func (r *run) noteContext(c call, token string) {
	if !r.distant || !c.isWrite {
		return
	}
	key := causal.NewTokenKey(r.cluster.Name, r.cluster.Secret)
	t, err := key.OpenToken(token, c.name.keyspace, []byte(c.name.key), r.opts.Now(), r.limits.ContextLifetime)
	if err == nil && t.Expired {
		r.writes.update(c.name, func(w *keyWrites) {
			w.earlierExpiredContextUntil, w.expiredContextUntil = w.expiredContextUntil, c.began+r.limits.RequestTimeout
		})
	}
}

func callOf(req *http.Request) call {
	// The path is /v1/ROUTE/KEYSPACE, or /v1/ROUTE/KEYSPACE/KEY.
	route, path, _ := strings.Cut(strings.TrimPrefix(req.URL.Path, "/v1/"), "/")
	keyspace, key, _ := strings.Cut(path, "/")
	query := req.URL.Query()
	timeout, _ := time.ParseDuration(query.Get("timeout")) // 0 if there is none
	isWrite := req.Method != http.MethodGet && req.Method != http.MethodHead
	isPurge := req.Method == http.MethodDelete && route == "history"
	condition := cmp.Or(req.Header.Get("If-Match"), req.Header.Get("If-None-Match"))
	if keyspace == variable.LWW && req.Header.Get("X-Dynamo-Replace") == "" {
		condition = cmp.Or(condition, req.Header.Get("X-Dynamo-Context"))
	}
	return call{
		via: req.URL.Host, name: keyName{keyspace, key}, timeout: timeout,
		needsAll: isPurge || query.Get("r") == "all" || query.Get("w") == "all",
		needsOne: query.Get("w") == "1" || query.Get("w") == "one" || query.Get("w") == "local",
		isWrite:  isWrite, isConditional: isWrite && condition != "",
		isCorrection: req.Method == http.MethodPost && route == "history",
	}
}

// errorOf returns the error of a response with a status of 500 or more, or nil. It leaves the body readable.
func errorOf(req *http.Request, resp *http.Response) error {
	if resp.StatusCode < http.StatusInternalServerError {
		return nil
	}
	body, _ := io.ReadAll(resp.Body) // it is in memory
	resp.Body = io.NopCloser(bytes.NewReader(body))
	var p schema.Problem
	if err := json.Unmarshal(body, &p); err != nil {
		p.Code = string(problem.NotReady) // the response to a HEAD has no body
	}
	return &problem.Error{
		Code: problem.Code(p.Code), MaybeStored: p.MaybeStored != nil && *p.MaybeStored,
		Detail: req.Method + " " + req.URL.String() + ": " + p.Detail,
	}
}

// listPeriodically lists a keyspace through one member after the other, until ctx is done. The prefix matches no
// key, so that the listings repair nothing.
func (r *run) listPeriodically(ctx context.Context, keyspace string) {
	for turn := 0; jobs.Pause(ctx, listingInterval); turn++ {
		ids := r.memberIDs()
		via := ids[turn%len(ids)]
		n := r.c.Node(via)
		if n == nil {
			continue
		}
		r.noteMoving(n.Cluster().Info().Moving)
		began := r.elapsed()
		request, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.limits.RequestTimeout)
		_, err := n.Requests().List(request, listing.Request{Keyspace: keyspace, Prefix: []byte("absent"), Limit: 1})
		cancel()
		r.checkError(via, keyName{keyspace: keyspace}, began, err)
	}
}
