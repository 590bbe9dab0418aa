package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// probeInterval is the time between two requests of a kind.
	probeInterval = 50 * time.Millisecond
	probeTimeout  = 10 * time.Second
	// maxGap is the longest time between two successes of a kind that is not an outage.
	maxGap = 250 * time.Millisecond
)

// requestKind is a column of the table of incidents.
type requestKind string

const (
	getRequest       requestKind = "GET"
	listRequest      requestKind = "listing"
	watchRequest     requestKind = "new watch"
	putRequest       requestKind = "PUT"
	exactPutRequest  requestKind = "exact PUT"
	operationRequest requestKind = "operation"
	conditionRequest requestKind = "conditional write"
)

func requestKinds() []requestKind {
	return []requestKind{getRequest, listRequest, watchRequest, putRequest, exactPutRequest, operationRequest, conditionRequest}
}

// probeFunc is incidentStore.probe.
type probeFunc func(ctx context.Context, node int, kind requestKind, number int) error

// prober sends each kind of request at a fixed rate, to the nodes in turn. It does not wait for earlier requests,
// so one that hangs does not hide that the store is back.
type prober struct {
	cancel   context.CancelFunc
	requests sync.WaitGroup
	mu       struct {
		sync.Mutex
		nodes    []int
		outcomes map[requestKind]outcomes
	}
}

// outcomes are the results of the requests of a kind.
type outcomes struct {
	// successes are the times at which requests have succeeded, in order.
	successes []time.Time
	// failures are the times at which the failed requests were sent. One may time out during the next incident.
	failures []time.Time
	lastErr  error
}

// startProber returns a prober that sends nothing until sendTo. The caller must stop it.
func startProber(ctx context.Context, probe probeFunc) *prober {
	p := &prober{}
	p.mu.outcomes = map[requestKind]outcomes{}
	ctx, p.cancel = context.WithCancel(ctx)
	p.requests.Go(func() {
		for number := 0; ctx.Err() == nil; number++ {
			if node, ok := p.nodeFor(number); ok {
				for _, kind := range requestKinds() {
					p.requests.Go(func() {
						ctx, cancel := context.WithTimeout(ctx, probeTimeout)
						defer cancel()
						sent := time.Now()
						p.record(kind, sent, probe(ctx, node, kind, number))
					})
				}
			}
			pause(ctx, probeInterval)
		}
	})
	return p
}

func (p *prober) stop() {
	p.cancel()
	p.requests.Wait()
}

// sendTo sets the nodes that get further requests.
func (p *prober) sendTo(nodes ...int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.nodes = nodes
}

func (p *prober) nodeFor(number int) (node int, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.nodes) == 0 {
		return 0, false
	}
	return p.mu.nodes[number%len(p.mu.nodes)], true
}

func (p *prober) record(kind requestKind, sent time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := p.mu.outcomes[kind]
	if err == nil {
		o.successes = append(o.successes, time.Now())
	} else {
		o.failures, o.lastErr = append(o.failures, sent), err
	}
	p.mu.outcomes[kind] = o
}

// checkCalm returns an error unless all kinds have succeeded throughout the last calmTime, and that began after
// notBefore.
func (p *prober) checkCalm(notBefore time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	from := now.Add(-calmTime)
	if from.Before(notBefore) {
		return errors.New("too early to tell")
	}
	for _, kind := range requestKinds() {
		if o := p.mu.outcomes[kind]; o.withoutSuccess(from, now) > 0 {
			return errors.Join(fmt.Errorf("%s does not succeed steadily", kind), o.lastErr)
		}
	}
	return nil
}

// withoutSuccess returns how much of the time from start to end lies in gaps of more than maxGap between successes.
func (o outcomes) withoutSuccess(start, end time.Time) (total time.Duration) {
	var previous time.Time
	for _, next := range append(slices.Clip(o.successes), end) {
		if next.Sub(previous) > maxGap && next.After(start) {
			total += min(next.Sub(previous), next.Sub(start))
		}
		previous = next
	}
	return total
}

// outage is the result of one incident.
type outage map[requestKind]kindOutage

// kindOutage is the result of one incident for one kind of request.
type kindOutage struct {
	// sinceReturn is the time without success after the nodes were started or resumed. sinceListening is the part
	// of it after a quorum listened, if hasListening is set.
	sinceReturn, sinceListening time.Duration
	hasListening                bool
	// unfinished means that the requests still failed at the end.
	unfinished bool
	// failures counts the failed requests among those sent since the fault began.
	failures int
}

// outage returns the result of an incident that ends now. listening may be zero.
func (p *prober) outage(began, returned, listening time.Time) outage {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	result := outage{}
	for _, kind := range requestKinds() {
		o := p.mu.outcomes[kind]
		k := kindOutage{
			sinceReturn:  o.withoutSuccess(returned, now),
			hasListening: !listening.IsZero(),
			unfinished:   o.withoutSuccess(now.Add(-maxGap), now) >= maxGap,
		}
		for _, sent := range o.failures {
			if !sent.Before(began) {
				k.failures++
			}
		}
		if k.hasListening {
			k.sinceListening = o.withoutSuccess(listening, now)
		}
		result[kind] = k
	}
	return result
}
