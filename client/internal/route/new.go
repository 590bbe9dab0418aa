package route

// Options configure Endpoints.
type Options struct {
	// URLs are the configured endpoints. At least one is required.
	URLs    []string
	Network Network
	// Turn is where the round-robin order begins.
	Turn uint64
	// ByKey and Zone are the client's options RouteByKey and Zone.
	ByKey bool
	Zone  string
}

// shared is what Endpoints have in common with their pinned copies.
type shared struct {
	network      Network
	prober       prober
	coordinators coordinators
}

// New returns endpoints about which nothing is known yet. It sends no request.
func New(o Options) *Endpoints {
	e := &Endpoints{step: 1, shared: &shared{network: o.Network}}
	e.turn.Store(o.Turn)
	for _, u := range o.URLs {
		e.all = append(e.all, &Endpoint{url: u})
	}
	if o.ByKey {
		e.router = newRouter(e, o.Zone)
	}
	return e
}

// Pinned returns endpoints that keep the given order, and do not route. Those that are not healthy still come last.
func (e *Endpoints) Pinned(order []*Endpoint) *Endpoints {
	return &Endpoints{all: order, shared: e.shared}
}

// Close ends the probes and the refresh of the routes, and waits for them. Later requests are not routed.
func (e *Endpoints) Close() {
	if e.router != nil {
		e.router.close()
	}
	e.prober.stop()
}
