package measure

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	dynamo "dynamo/client"
)

// caller is the client of an application during an incident: it knows all nodes, and fails over by itself.
// It is safe for concurrent use.
type caller interface {
	// call returns errConflict if the condition of a write has failed.
	call(ctx context.Context, c call) (reply, error)
	close()
}

type callKind string

const (
	getCall         callKind = "get"
	putCall         callKind = "put"
	conditionalCall callKind = "compare-and-set"
	// updateCall reads a cart and writes it with one more apple. operationCall lets the server add it.
	updateCall    callKind = "update"
	operationCall callKind = "operation"
)

type call struct {
	Kind  callKind `json:"kind"`
	Key   string   `json:"key"`
	Value string   `json:"value"`
	// version is the condition of a conditionalCall.
	version version
}

// strictKeyspace has dynamo's carts during incidents.
const strictKeyspace = "carts"

const addAppleOperation = `{"add":{"apple":1}}`

func (c call) keyspace() string {
	if c.Kind == updateCall || c.Kind == operationCall {
		return strictKeyspace
	}
	return plainKeyspace
}

type reply struct {
	version version
	// found is set only by reads.
	found bool
	// inexact is dynamo's mark of an answer that lacks the usual guarantees.
	inexact string
}

// The values of the flag -clients.
const (
	goClient         = "go"
	typeScriptClient = "typescript"
	pythonClient     = "python"
	asyncioClient    = "python-asyncio"
	// balancedClient is the Go client with the address of HAProxy as its only endpoint.
	balancedClient = "haproxy"
)

func clientNames() []string {
	return []string{goClient, typeScriptClient, pythonClient, asyncioClient, balancedClient}
}

func (s *dynamoStore) endpoints() (urls []string) {
	for _, address := range s.http {
		urls = append(urls, "http://"+address)
	}
	return urls
}

// dialCaller returns one of dynamo's clients, with its default options. A driver writes its errors to stderr.
func (s *dynamoStore) dialCaller(ctx context.Context, client string, stderr io.Writer) (caller, error) {
	endpoints := s.endpoints()
	switch client {
	case goClient:
		return newGoCaller(endpoints...)
	case balancedClient:
		return s.dialThroughBalancer(ctx)
	}
	return startDriver(driverCommand(client, endpoints), stderr)
}

type goCaller struct{ client *dynamo.Client }

func newGoCaller(endpoints ...string) (goCaller, error) {
	c, err := dynamo.New(dynamo.Options{Endpoints: endpoints})
	return goCaller{c}, err
}

func (g goCaller) call(ctx context.Context, c call) (_ reply, err error) {
	var defaults dynamo.CallOptions
	var r dynamo.Result
	switch c.Kind {
	case getCall:
		v, err := g.client.Get(ctx, c.keyspace(), c.Key, defaults)
		return reply{version: version{etag: v.ETag}, found: v.Found, inexact: v.Inexact}, err
	case putCall:
		_, err = g.client.Put(ctx, c.keyspace(), c.Key, []byte(c.Value), defaults)
	case conditionalCall:
		r, err = g.client.CompareAndSet(ctx, c.keyspace(), c.Key, c.version.etag, []byte(c.Value), defaults)
	case updateCall:
		add := func(current dynamo.Value) ([]byte, error) { return addApple(current.Bytes, "") }
		r, err = g.client.UpdateWithOptions(ctx, c.keyspace(), c.Key, add, dynamo.UpdateOptions{})
	case operationCall:
		r, err = g.client.Apply(ctx, c.keyspace(), c.Key, []byte(addAppleOperation), defaults)
	}
	if dynamo.IsPreconditionFailed(err) {
		err = errConflict
	}
	return reply{version: version{etag: r.ETag}, inexact: r.Inexact}, err
}

func (g goCaller) close() { g.client.Close() }

// haproxyConfig has the settings of docs/reference/proxies.md, without TLS, compression and watches.
// A line for each server follows it.
const haproxyConfig = `defaults
    mode http
    timeout connect 2s
    timeout client 330s
    timeout server 330s
    timeout check 2s
    option redispatch 1

listen nodes
    bind %s
    balance leastconn
    option httpchk GET /readyz?quorum=majority
    default-server check inter 1s on-marked-down shutdown-sessions
`

// balancedCaller owns the balancer through which it calls.
type balancedCaller struct {
	goCaller
	balancer cluster
}

func (s *dynamoStore) dialThroughBalancer(ctx context.Context) (caller, error) {
	addresses, err := s.ports.take(1)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, "haproxy-")
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "haproxy.cfg")
	config := fmt.Appendf(nil, haproxyConfig, addresses[0])
	for node, address := range s.http {
		config = fmt.Appendf(config, "    server %s %s\n", nodeID(node), address)
	}
	if err := os.WriteFile(file, config, 0o600); err != nil {
		return nil, err
	}
	c, endpoint := &balancedCaller{}, "http://"+addresses[0]
	if c.goCaller, err = newGoCaller(endpoint); err != nil {
		return nil, err
	}
	if err = c.balancer.run(dir, "haproxy", "-db", "-f", file); err == nil {
		err = c.balancer.awaitPage(ctx, startTimeout, endpoint+"/readyz")
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *balancedCaller) close() {
	c.goCaller.close()
	c.balancer.stop()
}
