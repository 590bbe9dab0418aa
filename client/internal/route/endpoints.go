package route

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/internal/keyhash"
)

// Endpoints orders a client's endpoints. It is safe for concurrent use.
type Endpoints struct {
	all  []*Endpoint
	turn atomic.Uint64
	// step is added to turn for each request: 1, or 0 for a fixed order.
	step uint64
	// router is nil unless requests are routed by key.
	router *router
	*shared
}

// Endpoint is an address, with what the client knows about it. It is safe for concurrent use.
type Endpoint struct {
	url    string
	health health
	slow   slowMark
	// sharedProbe is the latest probe of StateSince, or nil.
	sharedProbe atomic.Pointer[sharedProbe]
	// responder is the node ID in the latest response, which may be empty. It is nil before the first one.
	responder atomic.Pointer[string]
	// advertised is true if the URL comes from the cluster, and not from Options.URLs. Such an
	// endpoint gets requests only while its node is identified.
	advertised bool
	// node is the ID of the node that a probe of the router has found here. It is nil before that, and
	// after a request has had no response or one from another node.
	node atomic.Pointer[string]
	// isReportedAvoided is true if the client's latest notice says that it avoids the endpoint.
	isReportedAvoided atomic.Bool
}

func (e *Endpoint) identified() bool { return e.node.Load() != nil }

// forget stops routing to e until the router has identified its node again.
func (e *Endpoint) forget() { e.node.Store(nil) }

// Observe records the outcome of an attempt.
func (e *Endpoint) Observe(kind Kind, started time.Time, o Outcome) {
	e.checkIdentity(o)
	e.slow.observe(o)
	switch {
	case o.IsOverloaded:
		e.health.served(KindUntimed, 0) // an overloaded node refuses much faster than it works
	case o.State == StateHealthy:
		e.health.served(kind, time.Since(started))
	case !o.IsCanceled && !o.LacksToken:
		e.health.failed(time.Now(), o.State)
	}
}

// checkIdentity records which node has responded. After a failed connection, the address may lead to another server.
func (e *Endpoint) checkIdentity(o Outcome) {
	if o.HasResponse && !e.hasRespondedAs(o.Node) {
		e.responder.Store(new(o.Node))
	}
	switch node := e.node.Load(); {
	case node == nil, o.IsCanceled:
	case !o.HasResponse, o.Node != *node:
		e.forget()
	}
}

func (e *Endpoint) hasRespondedAs(node string) bool {
	responder := e.responder.Load()
	return responder != nil && *responder == node
}

// All returns the configured or pinned endpoints. The caller must not change the list.
func (e *Endpoints) All() []*Endpoint { return e.all }

// AnyResponded reports whether one of All has ever responded.
func (e *Endpoints) AnyResponded() bool {
	return slices.ContainsFunc(e.all, func(p *Endpoint) bool { return p.responder.Load() != nil })
}

// Order returns all endpoints in the order in which the next request should try them: round-robin,
// with those that are slow or not healthy at the end. Only the best ones take turns. Otherwise the endpoint that is
// listed after a failed zone would get all turns of that zone.
func (e *Endpoints) Order() []*Endpoint {
	if len(e.all) == 1 {
		return e.all
	}
	order := e.usable(e.all)
	if e.step == 0 {
		return order
	}
	best := order[:countBest(order)]
	first := e.turn.Add(e.step) % uint64(len(best))
	slices.Reverse(best[:first]) // three reversals rotate a slice in place
	slices.Reverse(best[first:])
	slices.Reverse(best)
	return order
}

// countBest returns how many endpoints at the start of order are as good as the first.
func countBest(order []*Endpoint) int {
	now := time.Now()
	state, isSlow := order[0].health.state(now), order[0].slow.isSet()
	count := 1
	for count < len(order) && order[count].health.state(now) == state && order[count].slow.isSet() == isSlow {
		count++
	}
	return count
}

// orderForKey is like Order, but always gives the same order for a key's hash. It uses rendezvous hashing of the
// URLs, so clients agree however their endpoints are listed, and mostly even if one of them lists fewer.
// The key's coordinator comes first if it is known.
func (e *Endpoints) orderForKey(keyHash uint64) []*Endpoint {
	if len(e.all) == 1 || e.step == 0 {
		return e.Order()
	}
	type ranked struct {
		endpoint *Endpoint
		rank     uint64
	}
	var key [8]byte
	binary.BigEndian.PutUint64(key[:], keyHash)
	ranking := make([]ranked, len(e.all))
	for i, p := range e.all {
		ranking[i] = ranked{p, keyhash.Hash(p.url, key[:])}
	}
	slices.SortFunc(ranking, func(a, b ranked) int { return cmp.Compare(a.rank, b.rank) })
	sorted := make([]*Endpoint, len(ranking))
	for i, r := range ranking {
		sorted[i] = r.endpoint
	}
	return e.coordinators.prefer(keyHash, e.usable(sorted))
}

// usable returns a new list of the endpoints that may get requests. Those that are not healthy come last, after the
// slow ones.
func (e *Endpoints) usable(all []*Endpoint) []*Endpoint {
	usable := make([]*Endpoint, 0, len(all))
	for _, p := range all {
		if !p.advertised || p.identified() {
			usable = append(usable, p)
		}
	}
	if e.step != 0 { // a fixed order has the slow ones in their place, which may be before other zones
		moveSlowLast(usable)
	}
	return ByHealth(usable)
}

// ByHealth returns the endpoints in the order of their states, and otherwise as given. It does not change its argument.
func ByHealth(order []*Endpoint) []*Endpoint {
	now := time.Now()
	compare := func(a, b *Endpoint) int { return cmp.Compare(a.health.state(now), b.health.state(now)) }
	if !slices.IsSortedFunc(order, compare) {
		order = slices.Clone(order)
		slices.SortStableFunc(order, compare)
	}
	return order
}
