package client

// Package route decides which endpoint comes first. This file describes requests and their outcomes to it, and
// sends its probes.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"dynamo/client/internal/route"
)

const (
	// headerCoordinator names the node to which a write was forwarded.
	headerCoordinator = "X-Dynamo-Coordinator"
	// headerSlow marks the responses of a node that the other members find slow.
	headerSlow = "X-Dynamo-Slow"
)

// newEndpoints returns the endpoints of c.opts. Their round-robin order begins at turn.
func (c *Client) newEndpoints(turn uint64) *route.Endpoints {
	return route.New(route.Options{
		URLs: c.opts.Endpoints, Network: routeNetwork{c}, Turn: turn, ByKey: c.opts.RouteByKey, Zone: c.opts.Zone,
		IsBusy: func() bool { return c.pools.isBusy() },
	})
}

// order returns the endpoints in the order in which r should try them.
func (c *Client) order(r Request) []*route.Endpoint {
	return c.endpoints.OrderFor(route.Request{Path: r.Path, Query: r.Query, Access: accessOf(r), IsUpdate: r.isUpdate})
}

func accessOf(r Request) route.Access {
	switch {
	case isRead(r.Method):
		return route.AccessRead
	case r.Method == http.MethodPost, r.Method == http.MethodPatch, isConditionalWrite(r):
		return route.AccessQueue
	}
	return route.AccessWrite
}

func isConditionalWrite(r Request) bool {
	return !isRead(r.Method) && (field(r.Header, "If-Match") != "" || field(r.Header, "If-None-Match") != "")
}

// isForOneKey is like the last result of route.KeyOf, but does not decode the key.
func isForOneKey(path string) bool {
	rest, isKV := strings.CutPrefix(path, "/v1/kv/")
	return isKV && strings.Contains(rest, "/")
}

// pinned returns a client that sends consecutive requests to the same node, by trying the endpoints
// in the given order. Endpoints that are not healthy are still tried last.
func (c *Client) pinned(order []*route.Endpoint) *Client {
	p := *c
	p.endpoints = c.endpoints.Pinned(order)
	return &p
}

// pinnedForUpdate returns a client that writes through the node that served its read. During a network
// partition, another node may lack the versions that the merge needs.
func (c *Client) pinnedForUpdate(keyspace, key, r, w string) *Client {
	return c.pinned(c.order(Request{Method: http.MethodPut, Path: Path("kv", keyspace, key), Query: CallOptions{R: r, W: w}.query(), isUpdate: true}))
}

// endpointOutcome returns what the result of an attempt or a probe says about its endpoint. An overloaded node counts as
// healthy, because avoiding it would move its whole load to the others.
func endpointOutcome(resp *Response, err error) route.Outcome {
	o := route.Outcome{IsCanceled: errors.Is(err, context.Canceled), LacksToken: errors.Is(err, ErrTokenUnavailable)}
	if resp != nil {
		o.HasResponse, o.Node, o.IsSlow = true, resp.fields.get(HeaderNode), resp.fields.get(headerSlow) != ""
	}
	switch e, responded := errors.AsType[*Error](err); {
	case err != nil && !responded:
		o.State = route.StateUnreachable
	case responded && e.unavailable() && e.overloaded():
		o.IsOverloaded = true
	case responded && e.unavailable():
		o.State = route.StateUnavailable
	}
	return o
}

// observeCoordinator records the coordinator that a response names, if any.
func (c *Client) observeCoordinator(r Request, resp *Response) {
	if resp == nil {
		return
	}
	if node := resp.fields.get(headerCoordinator); node != "" {
		c.endpoints.ObserveCoordinator(r.Path, node)
	}
}

// routeNetwork sends the requests of package route over a client's connections.
type routeNetwork struct{ client *Client }

// Probe implements route.Network.
func (n routeNetwork) Probe(ctx context.Context, endpoint string, query url.Values) route.Readiness {
	anonymous := *n.client
	anonymous.opts.Token, anonymous.tokens = "", nil
	resp, err := anonymous.do(ctx, endpoint, Request{Method: http.MethodGet, Path: "/readyz", Query: query})
	return route.Readiness{Outcome: endpointOutcome(resp, err), Refusal: refusalOf(err)}
}

// refusalOf returns the Refusal of a route.Readiness.
func refusalOf(err error) string {
	e, responded := errors.AsType[*Error](err)
	switch {
	case !responded:
		return ""
	case e.Code == "":
		return fmt.Sprint("proxy ", e.Status) // the detail names the endpoint
	}
	return e.Error()
}

// Get implements route.Network.
func (n routeNetwork) Get(ctx context.Context, endpoint, path string) ([]byte, error) {
	resp, err := n.client.do(ctx, endpoint, Request{Path: path})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// GetFromAny implements route.Network.
func (n routeNetwork) GetFromAny(ctx context.Context, from *route.Endpoints, path string) (body []byte, node string, err error) {
	pinned := *n.client
	pinned.endpoints = from
	resp, err := pinned.Do(ctx, Request{Path: path})
	if err != nil {
		return nil, "", err
	}
	return resp.Body, resp.fields.get(HeaderNode), nil
}
