package route

import (
	"context"
	"net/url"
)

// Network sends the requests of this package. It must be safe for concurrent use.
type Network interface {
	// Probe requests /readyz once. It sends no token, because the address may lead to an unknown server.
	Probe(ctx context.Context, endpoint string, query url.Values) Readiness
	// Get reads a document in one attempt.
	Get(ctx context.Context, endpoint, path string) (body []byte, err error)
	// GetFromAny reads a document in one pass over the endpoints, and also returns the node that has responded.
	GetFromAny(ctx context.Context, from *Endpoints, path string) (body []byte, node string, err error)
}

// Outcome is what an attempt or a probe says about its endpoint.
type Outcome struct {
	State State
	// HasResponse is true if a whole response has arrived. Node is its node ID, which may be empty.
	HasResponse bool
	Node        string
	// IsSlow is true if the node has said that the other members find it slow; see slow.go.
	IsSlow bool
	// IsOverloaded is true if the response asks for fewer requests.
	IsOverloaded bool
	// IsCanceled and LacksToken mark failures that are the client's own.
	IsCanceled, LacksToken bool
}

// Readiness is the result of a probe.
type Readiness struct {
	Outcome
	// Refusal is empty unless the response is an error. It is equal for endpoints that refuse for the same reason.
	Refusal string
}
