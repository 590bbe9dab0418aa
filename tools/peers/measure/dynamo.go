package measure

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/valyala/fasthttp"
)

// dynamoStore is three nodes with N=3, R=W=2, and plain HTTP/1.1.
type dynamoStore struct {
	cluster
	binary, durability string
	memory             string // of each node; empty for the node's default
	dir                string
	http               []string
}

// plainKeyspace is the keyspace of the cluster file, in which the last write wins.
const plainKeyspace = "bench"

// keyspace says where a client of dynamo writes, and how it replaces a value that it has read: on a
// condition, or else with the context of the read.
type keyspace struct {
	name        string
	rules       string // merge rules, which come with ancestors
	conditional bool
}

func (k keyspace) merges() bool { return k.rules != "" }

func (s *dynamoStore) start(ctx context.Context, dir string) error {
	p, err := s.ports.take(9)
	if err != nil {
		return err
	}
	s.dir, s.http = dir, p[:3]
	var b strings.Builder
	fmt.Fprintf(&b, "cluster: peers\nkeyspaces:\n  - {name: %s, conflict: lww, durability: %s}\nnodes:\n", plainKeyspace, s.durability)
	for i := range 3 {
		fmt.Fprintf(&b, "  - {id: n%d, zone: z%d, http: '%s', peer: '%s', gossip: '%s', data: n%d}\n", i, i, p[i], p[3+i], p[6+i], i)
	}
	if s.memory != "" {
		s.env = []string{"GOMEMLIMIT=" + s.memory}
	}
	file := filepath.Join(dir, "cluster.yaml")
	if err := os.WriteFile(file, []byte(b.String()), 0o600); err != nil {
		return err
	}
	for i := range 3 {
		if err := s.run(dir, s.binary, "serve", "-f", file, "--node", fmt.Sprintf("n%d", i)); err != nil {
			return err
		}
	}
	return s.waitForAll(ctx, "/readyz", "")
}

// waitForAll waits until every node answers a GET with 200 and a body that contains the text.
func (s *dynamoStore) waitForAll(ctx context.Context, path, text string) error {
	for _, address := range s.http {
		c := dialHTTP(address)
		defer c.close()
		if err := s.ready(ctx, func(context.Context) error {
			err := c.send(fasthttp.MethodGet, path, nil, fasthttp.StatusOK)
			if err == nil && !bytes.Contains(c.response.Body(), []byte(text)) {
				err = fmt.Errorf("GET %s: no %s in %s", path, text, c.response.Body())
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func (s *dynamoStore) dial(_ context.Context, client int) (conn, error) {
	return dialHTTP(s.http[client%len(s.http)]), nil
}

// createKeyspace creates a keyspace with ancestors, and waits until every node has its merge rules.
func (s *dynamoStore) createKeyspace(ctx context.Context, k keyspace) error {
	c := dialHTTP(s.http[0])
	defer c.close()
	path := "/v1/keyspaces/" + k.name
	options := fmt.Appendf(nil, `{"conflict":"resolver","ancestors":true,"durability":%q}`, s.durability)
	if err := s.ready(ctx, func(context.Context) error {
		return c.send(fasthttp.MethodPut, path, options, fasthttp.StatusCreated, jsonContent())
	}); err != nil {
		return err
	}
	rules := k.name + ".yaml"
	if err := os.WriteFile(filepath.Join(s.dir, rules), []byte(k.rules), 0o600); err != nil {
		return err
	}
	if err := command(ctx, s.dir, nil, s.binary, "resolver", "upload", k.name, rules, "--endpoint", "http://"+s.http[0]); err != nil {
		return err
	}
	return s.waitForAll(ctx, path, "resolver_sha256")
}

func jsonContent() header { return header{fasthttp.HeaderContentType, "application/json"} }

func (c *httpConn) operate(key, operation string) error {
	return c.send(fasthttp.MethodPost, c.path(key), []byte(operation), fasthttp.StatusNoContent, jsonContent())
}

func (c *httpConn) read(_ context.Context, key string) ([]byte, version, error) {
	status, err := c.exchange(fasthttp.MethodGet, c.path(key), nil)
	switch {
	case err != nil:
		return nil, version{}, err
	case status == fasthttp.StatusNotFound:
		return nil, version{context: c.header("X-Dynamo-Context")}, c.checkExact()
	case status == fasthttp.StatusMultipleChoices:
		return nil, version{}, fmt.Errorf("%w: %s has siblings that were not merged: %s", errWrong, key, c.header("X-Dynamo-Resolver-Error"))
	case status != fasthttp.StatusOK:
		return nil, version{}, c.statusError()
	}
	return bytes.Clone(c.response.Body()), c.version(), c.checkExact()
}

// replace sends an idempotency key with merged and conditional writes, as the client libraries do. The
// first such write activates storage format 4. A plain keyspace gets none, because it is the baseline,
// and the key would cost it another round trip.
func (c *httpConn) replace(_ context.Context, e entry, old version) (version, error) {
	headers := []header{jsonContent()}
	switch {
	case c.keyspace.conditional && old.etag == "":
		headers = append(headers, header{fasthttp.HeaderIfNoneMatch, "*"})
	case c.keyspace.conditional:
		headers = append(headers, header{fasthttp.HeaderIfMatch, old.etag})
	case old.context != "":
		headers = append(headers, header{"X-Dynamo-Context", old.context})
	}
	if c.keyspace.conditional || c.keyspace.merges() {
		headers = append(headers, header{"Idempotency-Key", rand.Text()})
	}
	status, err := c.exchange(fasthttp.MethodPut, c.path(e.key), e.value, headers...)
	switch {
	case err != nil:
		return version{}, err
	case status == fasthttp.StatusNoContent:
		return c.version(), c.checkExact()
	case status == fasthttp.StatusPreconditionFailed, status == fasthttp.StatusConflict && bytes.Contains(c.response.Body(), []byte(`"stale_context"`)):
		return version{}, errConflict
	}
	return version{}, c.statusError()
}

func (c *httpConn) version() version {
	return version{etag: c.header(fasthttp.HeaderETag), context: c.header("X-Dynamo-Context"), merged: c.header("X-Dynamo-Merged") != ""}
}

// checkExact rejects a merge without an ancestor and a condition without a vote. Both cost less than
// what is to be measured.
func (c *httpConn) checkExact() error {
	if reason := c.header("X-Dynamo-Inexact"); reason != "" {
		return fmt.Errorf("%w: X-Dynamo-Inexact: %s", errWrong, reason)
	}
	return nil
}
