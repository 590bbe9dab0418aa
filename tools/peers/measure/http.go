package measure

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/valyala/fasthttp"
)

// dynamoStore is three nodes with N=3, R=W=2, and plain HTTP/1.1.
type dynamoStore struct {
	cluster
	binary, durability string
	dir                string
	http               []string
}

func (s *dynamoStore) start(ctx context.Context, dir string) error {
	p, err := s.ports.take(9)
	if err != nil {
		return err
	}
	s.dir, s.http = dir, p[:3]
	var b strings.Builder
	fmt.Fprintf(&b, "cluster: peers\nkeyspaces:\n  - {name: bench, conflict: lww, durability: %s}\nnodes:\n", s.durability)
	for i := range 3 {
		fmt.Fprintf(&b, "  - {id: n%d, zone: z%d, http: '%s', peer: '%s', gossip: '%s', data: n%d}\n", i, i, p[i], p[3+i], p[6+i], i)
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
	for _, address := range s.http {
		c := dialHTTP(address)
		defer c.close()
		if err := s.ready(ctx, func(context.Context) error { return c.do(fasthttp.MethodGet, "/readyz", nil, fasthttp.StatusOK) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *dynamoStore) dial(_ context.Context, client int) (conn, error) {
	return dialHTTP(s.http[client%len(s.http)]), nil
}

// httpConn is a client connection to dynamo or to a bareStore, which serves the same paths.
type httpConn struct {
	client   *fasthttp.HostClient
	request  fasthttp.Request
	response fasthttp.Response
}

func dialHTTP(address string) *httpConn {
	return &httpConn{client: &fasthttp.HostClient{Addr: address, MaxConns: 1, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout}}
}

func (c *httpConn) do(method, path string, body []byte, want int) error {
	return c.send(method, path, "", body, want)
}

func (c *httpConn) send(method, path, contentType string, body []byte, want int) error {
	c.request.Reset()
	c.request.Header.SetMethod(method)
	c.request.SetRequestURI("http://" + c.client.Addr + path)
	c.request.SetBodyRaw(body)
	if contentType != "" {
		c.request.Header.SetContentType(contentType)
	}
	if err := c.client.Do(&c.request, &c.response); err != nil {
		return err
	}
	if got := c.response.StatusCode(); got != want {
		return fmt.Errorf("%s %s: %d %s", method, path, got, c.response.Body())
	}
	return nil
}

func (c *httpConn) put(_ context.Context, e entry) error {
	return c.do(fasthttp.MethodPut, "/v1/kv/bench/"+e.key, e.value, fasthttp.StatusNoContent)
}

func (c *httpConn) get(_ context.Context, key string) error {
	return c.do(fasthttp.MethodGet, "/v1/kv/bench/"+key, nil, fasthttp.StatusOK)
}

func (c *httpConn) putAll(_ context.Context, batch []entry) error {
	var lines []byte
	for _, e := range batch {
		lines = append(lines, `{"op":"put","key":"`...)
		lines = append(lines, e.key...)
		lines = append(lines, `","value_base64":"`...)
		lines = base64.StdEncoding.AppendEncode(lines, e.value)
		lines = append(lines, "\"}\n"...)
	}
	if err := c.send(fasthttp.MethodPost, "/v1/kv/bench", "application/x-ndjson", lines, fasthttp.StatusOK); err != nil {
		return err
	}
	// Each line has its own status.
	if stored := bytes.Count(c.response.Body(), []byte(`"status":204`)); stored != len(batch) {
		return fmt.Errorf("batch: %d of %d puts succeeded", stored, len(batch))
	}
	return nil
}

func (c *httpConn) close() { c.client.CloseIdleConnections() }

// bareCommand is the argument that runs this program as the bare server.
const bareCommand = "serve-bare"

// bareStore is fasthttp backed by a map. It measures the cost of HTTP alone.
type bareStore struct {
	cluster
	address string
}

func (s *bareStore) start(ctx context.Context, dir string) error {
	p, err := s.ports.take(1)
	if err != nil {
		return err
	}
	s.address = p[0]
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := s.run(dir, self, bareCommand, s.address); err != nil {
		return err
	}
	return s.waitWritable(ctx, dialHTTP(s.address))
}

func (s *bareStore) dial(context.Context, int) (conn, error) { return dialHTTP(s.address), nil }

// serveBare serves GET and PUT of any path until it is killed.
func serveBare(address string) error {
	var values sync.Map // of path to []byte
	err := fasthttp.ListenAndServe(address, func(r *fasthttp.RequestCtx) {
		switch {
		case r.IsPut():
			values.Store(string(r.Path()), bytes.Clone(r.PostBody()))
			r.SetStatusCode(fasthttp.StatusNoContent)
		case r.IsGet():
			value, ok := values.Load(string(r.Path()))
			if !ok {
				r.SetStatusCode(fasthttp.StatusNotFound)
				return
			}
			r.SetBody(value.([]byte))
		default:
			r.SetStatusCode(fasthttp.StatusMethodNotAllowed)
		}
	})
	return errors.Join(errors.New("the bare server ended"), err)
}
