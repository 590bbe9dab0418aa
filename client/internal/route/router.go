package route

import (
	"context"
	"encoding/json"
	"errors"
	"math/bits"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/schema"
)

const (
	// refreshInterval is the pause after a successful refresh of the routes.
	refreshInterval = 10 * time.Second
	// minRefreshPause and maxRefreshPause bound the pause after a failed refresh.
	minRefreshPause, maxRefreshPause = time.Second, time.Minute
	// fetchTimeout limits the requests for the members and the layout. It allows for some failovers.
	fetchTimeout = 15 * time.Second
	// routesLifetime is how long routes are used without a refresh. After that, their addresses may
	// belong to other servers.
	routesLifetime = time.Minute
	// maxProbes limits the checks of addresses that run at a time.
	maxProbes = 32
	// maxProbePause bounds the pause between the checks of an address that does not lead to its member.
	maxProbePause = 5 * time.Minute
)

// router keeps a client's routes up to date. A request starts a refresh when one is due, and does not
// wait for it. So an idle client sends nothing and has no goroutine.
type router struct {
	configured *Endpoints
	zone       string
	routes     atomic.Pointer[routes]
	// due is the time of the next refresh, or nil while one is running.
	due atomic.Pointer[time.Time]

	// mu keeps a refresh from starting after close has canceled ctx.
	mu        sync.Mutex
	ctx       context.Context
	cancel    context.CancelFunc
	refreshes sync.WaitGroup

	// The running refresh owns these fields.
	pause      time.Duration
	candidates map[advertisement]*candidate
}

// advertisement is the URL at which a cluster says that one of its members listens.
type advertisement struct{ cluster, node, url string }

// candidate is an advertised endpoint, with the schedule of its probes.
type candidate struct {
	Endpoint
	pause time.Duration
	due   time.Time
}

func newRouter(configured *Endpoints, zone string) *router {
	r := &router{configured: configured, zone: zone}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.due.Store(new(time.Time))
	return r
}

// close ends a running refresh, waits for it, and drops the routes.
func (r *router) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancel()
	r.refreshes.Wait()
	r.routes.Store(nil)
}

// current returns the routes, or nil if they are unknown or too old. It starts a refresh if one is due.
func (r *router) current() *routes {
	now := time.Now()
	if due := r.due.Load(); due != nil && !now.Before(*due) && r.due.CompareAndSwap(due, nil) {
		r.mu.Lock()
		if r.ctx.Err() == nil {
			r.refreshes.Go(func() { r.due.Store(new(r.refresh(r.ctx))) })
		}
		r.mu.Unlock()
	}
	if t := r.routes.Load(); t != nil && now.Before(t.expires) {
		return t
	}
	return nil
}

// refresh replaces the routes and returns the time of the next refresh. A failure is not reported,
// because requests work without routes.
func (r *router) refresh(ctx context.Context) time.Time {
	info, l, err := r.fetch(ctx)
	if err != nil {
		r.pause = min(max(2*r.pause, minRefreshPause), maxRefreshPause)
		return time.Now().Add(r.pause)
	}
	r.pause = 0
	r.updateCandidates(info)
	r.probeAll(ctx, info)
	r.routes.Store(r.newRoutes(info, l))
	return time.Now().Add(refreshInterval)
}

// fetch reads the members, and the layout unless it is unchanged. It asks the configured endpoints
// first, because they define which cluster the client uses.
func (r *router) fetch(ctx context.Context) (info schema.ClusterInfo, l layout, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	order, old := slices.Clone(r.configured.Order()), r.routes.Load()
	if old != nil && time.Now().Before(old.expires) {
		order = old.appendSpares(order)
	}
	pinned, oneNode := r.configured.Pinned(order), true
	get := func(path string, out any) error {
		body, node, err := r.configured.network.GetFromAny(ctx, pinned, path)
		if err != nil {
			return err
		}
		err = json.Unmarshal(body, out)
		oneNode = oneNode && node == info.Node
		return err
	}
	if err := get("/v1/cluster", &info); err != nil {
		return info, l, err
	}
	if old != nil && old.digest != "" && old.digest == info.Digest {
		return info, old.layout, nil
	}
	var placement schema.RingInfo
	if err := get("/v1/cluster/ring", &placement); err != nil {
		return info, l, err
	}
	if bits.OnesCount(uint(len(placement.Primaries))) != 1 {
		return info, l, errors.New("the number of partitions is not a power of two")
	}
	var list struct {
		Keyspaces []schema.KeyspaceInfo `json:"keyspaces"`
	}
	if err := get("/v1/keyspaces", &list); err != nil {
		return info, l, err
	}
	l = layout{primaries: placement.Primaries, keyspaces: map[string]schema.KeyspaceInfo{}}
	for _, ks := range list.Keyspaces {
		l.keyspaces[ks.Name] = ks
	}
	if oneNode { // another node may have older metadata
		l.digest = info.Digest
	}
	return info, l, nil
}

// advertisementOf uses https if any configured endpoint does, so that routing never turns TLS off.
func (r *router) advertisementOf(info schema.ClusterInfo, m schema.MemberInfo) advertisement {
	scheme := "http://"
	if slices.ContainsFunc(r.configured.all, func(e *Endpoint) bool { return strings.HasPrefix(strings.ToLower(e.url), "https:") }) {
		scheme = "https://"
	}
	return advertisement{cluster: info.ID, node: m.ID, url: scheme + m.HTTP}
}

// updateCandidates keeps one candidate for each member whose address is not a configured endpoint.
// There are none if the cluster has no ID to check them against.
func (r *router) updateCandidates(info schema.ClusterInfo) {
	old := r.candidates
	r.candidates = map[advertisement]*candidate{}
	for _, m := range info.Members {
		a := r.advertisementOf(info, m)
		isConfigured := slices.ContainsFunc(r.configured.all, func(e *Endpoint) bool { return e.url == a.url })
		u, err := url.Parse(a.url)
		if err != nil || u.Host != m.HTTP || info.ID == "" || m.Status == "removed" || isConfigured {
			continue
		}
		r.candidates[a] = old[a]
		if old[a] == nil {
			r.candidates[a] = &candidate{Endpoint: Endpoint{url: a.url, advertised: true}}
		}
	}
	for a, c := range old {
		if r.candidates[a] == nil {
			c.forget()
		}
	}
}

// probeAll tries to identify the node of each endpoint that has none.
func (r *router) probeAll(ctx context.Context, info schema.ClusterInfo) {
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, maxProbes)
	start := func(probe func(context.Context)) {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			probe(ctx)
		})
	}
	for _, e := range r.configured.all {
		if !e.identified() {
			start(func(ctx context.Context) {
				if node, ready := r.readiness(ctx, e); ready && node != "" {
					e.node.Store(&node)
				}
			})
		}
	}
	started := map[*candidate]bool{}
	for _, m := range info.Members {
		a := r.advertisementOf(info, m)
		switch c := r.candidates[a]; {
		case c == nil || started[c] || c.identified():
		case !m.Reachable: // probe it as soon as it is back
			c.pause, c.due = 0, time.Time{}
		case !time.Now().Before(c.due):
			started[c] = true
			start(func(ctx context.Context) { r.probe(ctx, a, c) })
		}
	}
}

// probe checks that an advertised address leads to its member. From the client's network it may lead
// nowhere, or to another server: through a tunnel, 127.0.0.1:7102 can be n2 of a local cluster, which
// would accept the writes.
func (r *router) probe(ctx context.Context, a advertisement, c *candidate) {
	if node, ready := r.readiness(ctx, &c.Endpoint); node == a.node {
		if !ready {
			return
		}
		var info schema.ClusterInfo
		body, err := r.configured.network.Get(ctx, c.url, "/v1/cluster")
		if err == nil && json.Unmarshal(body, &info) == nil && info.ID == a.cluster && info.Node == a.node {
			c.pause = 0
			c.node.Store(&node)
			return
		}
	}
	c.pause = min(max(2*c.pause, refreshInterval), maxProbePause)
	c.due = time.Now().Add(c.pause)
}

// readiness returns the ID of the node at e, if any, and whether it accepts requests.
func (r *router) readiness(ctx context.Context, e *Endpoint) (node string, ready bool) {
	result := r.configured.probe(ctx, e, nil)
	return result.Node, result.HasResponse && result.Refusal == ""
}

// newRoutes prefers a member's advertised address to a configured endpoint at which it has responded,
// because that may be a load balancer.
func (r *router) newRoutes(info schema.ClusterInfo, l layout) *routes {
	t := &routes{layout: l, expires: time.Now().Add(routesLifetime), nodes: map[string]*Endpoint{}, near: map[*Endpoint]bool{}}
	for _, e := range r.configured.all {
		if node := e.node.Load(); node != nil {
			t.nodes[*node] = e
		}
	}
	var all []*Endpoint
	for _, m := range info.Members {
		if c := r.candidates[r.advertisementOf(info, m)]; c != nil && c.identified() {
			t.nodes[m.ID] = &c.Endpoint
		}
		e := t.nodes[m.ID]
		if e == nil || m.Status == "removed" {
			continue
		}
		all = append(all, e)
		if r.zone != "" && r.zone == m.Zone {
			t.near[e], t.spares = true, append(t.spares, e)
		}
	}
	if len(t.spares) == 0 {
		t.spares = all
	}
	return t
}
