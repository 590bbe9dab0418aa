package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"time"

	"dynamo/client"
)

// callTimeout bounds one request, in case a node hangs.
const callTimeout = 10 * time.Second

// pollInterval is the delay between the attempts of poll.
const pollInterval = 50 * time.Millisecond

// node is a client for a single node.
type node struct {
	name string
	c    *client.Client
}

// connect creates a separate client for each node, because the example must control which node
// serves each request. For the same reason, the clients' own retries are disabled.
func connect(names, endpoints []string, token string) ([]node, error) {
	nodes := make([]node, len(endpoints))
	for i, e := range endpoints {
		c, err := client.New(client.Options{Endpoints: []string{e}, Token: token, RetryTimeout: -1})
		if err != nil {
			return nil, err
		}
		nodes[i] = node{names[i], c}
	}
	return nodes, nil
}

// read returns a cart, which is empty if the key is missing. Unmerged siblings are an error.
func (n node) read(ctx context.Context, keyspace, key string, o client.CallOptions) (client.Value, cart, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := n.c.Get(ctx, keyspace, key, o)
	switch {
	case err != nil:
		return v, nil, fmt.Errorf("read via %s: %w", n.name, err)
	case !v.Found:
		return v, cart{}, nil
	case len(v.Siblings) > 0:
		return v, nil, &unmergedError{n.name, key, len(v.Siblings), v.ResolverError}
	}
	c, err := parseCart(v.Bytes)
	if err != nil {
		return v, nil, fmt.Errorf("read via %s: %w", n.name, err)
	}
	return v, c, nil
}

// write stores a cart that supersedes the versions in o.Context.
func (n node) write(ctx context.Context, keyspace, key string, value []byte, o client.CallOptions) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	o.ContentType = "application/json"
	if _, err := n.c.Put(ctx, keyspace, key, value, o); err != nil {
		return fmt.Errorf("write via %s: %w", n.name, err)
	}
	return nil
}

// apply runs an operation on a cart.
func (n node) apply(ctx context.Context, keyspace, key string, operation []byte, o client.CallOptions) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := n.c.Apply(ctx, keyspace, key, operation, o); err != nil {
		return fmt.Errorf("operation via %s: %w", n.name, err)
	}
	return nil
}

// unmergedError reports a read that returned siblings instead of a merged cart.
type unmergedError struct {
	node, key string
	siblings  int
	// code is the resolver's error code, or "" if there is no resolver.
	code string
}

func (e *unmergedError) Error() string {
	why := "the keyspace has no active resolver"
	if e.code != "" {
		why = "the resolver failed: " + e.code
	}
	return fmt.Sprintf("read of %s via %s: %d siblings and no merged cart: %s", e.key, e.node, e.siblings, why)
}

// transient reports whether a retry may succeed: the error is marked retryable, the node was
// unreachable, or it has not received a new resolver yet.
func transient(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Retryable || e.Status == 503 || errors.Is(err, errUndecided)
	}
	if e, ok := errors.AsType[*unmergedError](err); ok {
		return e.code != ""
	}
	return !isPermanent(err)
}

// poll calls attempt until it succeeds, fails permanently or ctx is done. It returns the last error.
func poll(ctx context.Context, attempt func(context.Context) error) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := attempt(ctx)
		if err == nil || !transient(err) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-tick.C:
		}
	}
}

// upload is the response to a resolver upload.
type upload struct {
	SHA256  string `json:"sha256"`
	Version int    `json:"version"`
	ABI     string `json:"abi"`
	Size    int    `json:"size"`
	Check   struct {
		Outcome string `json:"outcome"`
		Detail  string `json:"detail"`
	} `json:"check"`
}

//go:embed sum.yaml
var sumRules string

// uploadResolver binds a module to the keyspace, or the rules of sum.yaml if file is empty.
func (n node) uploadResolver(ctx context.Context, keyspace, file string) (up upload, err error) {
	module, contentType := []byte(sumRules), "application/yaml"
	if file != "" {
		contentType = "application/wasm"
		if module, err = os.ReadFile(file); err != nil {
			return up, fmt.Errorf("the resolver: %w", err)
		}
	}
	// The node compiles and checks the module, which can take longer than callTimeout.
	err = n.c.JSON(ctx, client.Request{
		Method: "PUT", Path: client.Path("keyspaces", keyspace, "resolver"), Body: module,
		Header: map[string][]string{"Content-Type": {contentType}},
	}, &up)
	if err != nil {
		return up, fmt.Errorf("upload the resolver via %s: %w", n.name, err)
	}
	return up, nil
}

// activeResolver returns the SHA-256 of the keyspace's active resolver on this node, or "".
func (n node) activeResolver(ctx context.Context, keyspace string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var status struct {
		Active *struct {
			SHA256 string `json:"sha256"`
		} `json:"active"`
	}
	err := n.c.JSON(ctx, client.Request{Method: "GET", Path: client.Path("keyspaces", keyspace, "resolver")}, &status)
	if err != nil || status.Active == nil {
		return "", err
	}
	return status.Active.SHA256, nil
}

// awaitResolver waits until the resolver is active on every node.
func awaitResolver(ctx context.Context, nodes []node, keyspace, sha256 string) error {
	for _, n := range nodes {
		err := poll(ctx, func(ctx context.Context) error {
			switch active, err := n.activeResolver(ctx, keyspace); {
			case isCode(err, "keyspace_unknown"):
				return fmt.Errorf("%w: it does not know keyspace %s", errNotYet, keyspace)
			case err != nil:
				return err
			case active != sha256:
				return fmt.Errorf("%w: its resolver of keyspace %s is %.12q, want %.12q", errNotYet, keyspace, active, sha256)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("wait for the resolver at %s: %w", n.name, err)
		}
	}
	return nil
}

var (
	// errNotYet makes poll try again.
	errNotYet = errors.New("not yet")
	// errMismatch reports a response that violates the store's guarantees.
	errMismatch = errors.New("mismatch")
	// errNotCart reports a value that this program cannot have written.
	errNotCart = errors.New("not a cart")
)

// isPermanent reports whether retrying cannot fix err.
func isPermanent(err error) bool {
	return errors.Is(err, errMismatch) || errors.Is(err, errNotCart) || errors.Is(err, errExited)
}

func isCode(err error, code string) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == code
}
