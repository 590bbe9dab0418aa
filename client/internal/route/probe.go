package route

import (
	"context"
	"net/url"
	"sync"
	"time"
)

// prober checks in the background whether endpoints are back, so that no request has to find out. Only a request
// starts a probe, so an idle client sends nothing.
type prober struct {
	mu struct {
		sync.Mutex
		// ctx is nil before the first probe, and after stop.
		ctx     context.Context
		cancel  context.CancelFunc
		running sync.WaitGroup
	}
}

// StartProbes starts the probes that are due. The endpoints are in the order of their health.
func (s *shared) StartProbes(endpoints []*Endpoint) {
	now := time.Now()
	for _, e := range endpoints {
		if !e.health.startProbe(now) && !e.slow.startProbe(now) {
			continue
		}
		best := endpoints[0]
		s.prober.run(func(ctx context.Context) {
			state := s.probeHealth(ctx, e, best)
			e.health.probed(time.Now(), state)
		})
	}
}

// run runs a probe in the background.
func (p *prober) run(probe func(context.Context)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.ctx == nil {
		p.mu.ctx, p.mu.cancel = context.WithCancel(context.Background())
	}
	ctx := p.mu.ctx
	p.mu.running.Go(func() { probe(ctx) })
}

// stop ends the running probes and waits for them.
func (p *prober) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.ctx != nil {
		p.mu.cancel()
		p.mu.running.Wait()
		p.mu.ctx = nil
	}
}

// probeHealth returns the state of e. A refusal does not count if the endpoint best is healthy and gives the same one.
// For example, all nodes refuse while one is down and a keyspace needs every node, but they serve the other keyspaces.
// And proxies that do not route /readyz always refuse.
func (s *shared) probeHealth(ctx context.Context, e, best *Endpoint) State {
	query := url.Values{"quorum": {"majority"}}
	r := s.probe(ctx, e, query)
	e.checkIdentity(r.Outcome)
	e.slow.observe(r.Outcome)
	if r.State == StateUnavailable && e.slow.isSet() {
		return StateHealthy // it refuses so that balancers avoid it, but it serves requests
	}
	if r.State == StateUnavailable && best.health.state(time.Now()) == StateHealthy && s.probe(ctx, best, query).Refusal == r.Refusal {
		return StateHealthy
	}
	return r.State
}

// sharedProbe is a probe for which any number of calls can wait. The other fields are set when done is closed.
type sharedProbe struct {
	done  chan struct{}
	state State
	ended time.Time
}

func (p *sharedProbe) endedBefore(t time.Time) bool {
	select {
	case <-p.done:
		return p.ended.Before(t)
	default:
		return false
	}
}

// StateSince returns the result of a probe of e that has ended at since or later, or StateUnreachable if ctx ends
// first. Calls share the probe, so it does not end with ctx.
func (s *shared) StateSince(ctx context.Context, e *Endpoint, since time.Time) State {
	if ctx.Err() != nil {
		return StateUnreachable
	}
	latest := s.probeSince(e, since)
	select {
	case <-latest.done:
		return latest.state
	case <-ctx.Done():
		return StateUnreachable
	}
}

// probeSince returns a probe of e that is running, or has ended at since or later. It starts one if necessary.
func (s *shared) probeSince(e *Endpoint, since time.Time) *sharedProbe {
	latest := e.sharedProbe.Load()
	next := &sharedProbe{done: make(chan struct{})}
	isOutdated := latest == nil || latest.endedBefore(since)
	if isOutdated && e.sharedProbe.CompareAndSwap(latest, next) {
		s.prober.run(func(ctx context.Context) {
			defer close(next.done)
			next.state = s.probe(ctx, e, nil).State
			next.ended = time.Now()
		})
	}
	return e.sharedProbe.Load()
}

func (s *shared) probe(ctx context.Context, e *Endpoint, query url.Values) Readiness {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return s.network.Probe(ctx, e.url, query)
}
