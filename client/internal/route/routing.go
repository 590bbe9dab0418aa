package route

import (
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"time"

	"dynamo/internal/keyhash"
	"dynamo/node/schema"
)

// maxSpares limits the members that a request tries besides its primaries and the configured
// endpoints. Without a limit, a request that every node refuses would visit the whole cluster.
const maxSpares = 2

// routes is an immutable copy of the ring, with the endpoint of each node (Dynamo paper, section
// 6.4). It only orders the endpoints for failover. Any node serves any request, so an outdated copy
// costs a hop.
type routes struct {
	layout
	expires time.Time
	// nodes has an endpoint for each member that the client can reach, by ID.
	nodes map[string]*Endpoint
	// near is the set of endpoints in the client's zone.
	near map[*Endpoint]bool
	// spares are the endpoints of the members in the client's zone, or of all members if there are none.
	spares []*Endpoint
}

// layout is the placement of keys on nodes.
type layout struct {
	// digest identifies the cluster metadata that the layout was read from. It is empty if that is unknown.
	digest string
	// primaries has the node IDs for each partition. Its length is a power of two.
	primaries [][]string
	keyspaces map[string]schema.KeyspaceInfo
}

// Access is what a request does with its key.
type Access int

const (
	// AccessRead goes to a random primary, so that all replicas share the reads of a busy key.
	AccessRead Access = iota
	// AccessWrite, a PUT or DELETE, goes to the primaries in ring order. Every replica stores it anyway, and one
	// coordinator for each key keeps contexts small.
	AccessWrite
	// AccessQueue, an operation or a conditional write, goes to the first primary, in whichever zone. That node has
	// the key's queue, and any other would forward the request to it.
	AccessQueue
)

// Request has the parts of a request on which its order depends.
type Request struct {
	Path   string
	Query  url.Values
	Access Access
	// IsUpdate means that the request stands for a read and a write with its context.
	IsUpdate bool
}

// configuredOrder returns the configured endpoints in the order in which r should try them.
//
// The operations, updates and conditional writes of a key go to one node; see affinity.go.
func (e *Endpoints) configuredOrder(r Request) []*Endpoint {
	needsQueue := r.Access == AccessQueue
	if !r.IsUpdate && !needsQueue {
		return e.Order()
	}
	keyHash, ok := hashOfKey(r.Path)
	if !ok {
		return e.Order()
	}
	// Any primary can store an update. For a key that gets nothing else, a guess would only make clients disagree.
	if needsQueue {
		e.coordinators.guess(keyHash)
	}
	return e.orderForKey(keyHash)
}

// OrderFor returns the endpoints in the order in which r should try them.
func (e *Endpoints) OrderFor(r Request) []*Endpoint {
	configured := e.configuredOrder(r)
	if e.router == nil {
		return configured
	}
	keyspace, key, ok := KeyOf(r.Path)
	if !ok {
		return configured
	}
	if t := e.router.current(); t != nil {
		return t.order(r, keyspace, key, configured)
	}
	return configured
}

// KeyOf is the inverse of client.Path("kv", keyspace, key).
func KeyOf(path string) (keyspace, key string, ok bool) {
	rest, isKV := strings.CutPrefix(path, "/v1/kv/")
	keyspace, escaped, _ := strings.Cut(rest, "/")
	key, err := url.PathUnescape(escaped)
	return keyspace, key, isKV && key != "" && err == nil
}

// order returns the key's primaries, the configured endpoints and some spares. Those in the client's
// zone come first, even if they are slow, and those that are not healthy come last.
func (t *routes) order(r Request, keyspace, key string, configured []*Endpoint) []*Endpoint {
	ks, ok := t.keyspaces[keyspace]
	if !ok {
		return configured
	}
	// A local quorum is one of the coordinator's zone. Its reads would miss its writes if routing
	// chose other zones.
	local := ks.LocalR || ks.LocalW || r.Query.Get("r") == "local" || r.Query.Get("w") == "local"
	primaries := t.primaries[keyhash.Partition(keyhash.Hash(keyspace, []byte(key)), len(t.primaries))]
	primaries = primaries[:min(max(ks.N, 0), len(primaries))]

	order := make([]*Endpoint, 0, len(primaries)+len(configured)+maxSpares)
	for _, id := range primaries {
		if e := t.nodes[id]; e != nil && e.identified() && (!local || t.near[e]) {
			order = append(order, e)
		}
	}
	if r.Access == AccessRead {
		rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	}
	routed := order
	for _, e := range configured {
		if !slices.Contains(routed, e) {
			order = append(order, e)
		}
	}
	if !local || len(t.near) > 0 {
		order = t.appendSpares(order)
	}

	// The node with the key's queue comes first in any zone, but a slow one must not push a local quorum out of its zone.
	hasSlowPrimary := slices.ContainsFunc(routed, func(e *Endpoint) bool { return e.slow.isSet() })
	prefersNear := r.Access != AccessQueue || (local && hasSlowPrimary)
	order = withLast(order, (*Endpoint).IsSlow)
	if prefersNear {
		order = withLast(order, func(e *Endpoint) bool { return !t.near[e] || !e.identified() })
	}
	return ByHealth(order)
}

// appendSpares appends up to maxSpares random spares that are not in order yet.
func (t *routes) appendSpares(order []*Endpoint) []*Endpoint {
	n, limit := len(t.spares), len(order)+maxSpares
	first := rand.IntN(max(n, 1))
	for i := 0; i < n && len(order) < limit; i++ {
		if e := t.spares[(first+i)%n]; e.identified() && !slices.Contains(order, e) {
			order = append(order, e)
		}
	}
	return order
}
