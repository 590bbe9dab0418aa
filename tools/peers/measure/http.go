package measure

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/valyala/fasthttp"
)

// httpConn is a client connection to dynamo or to a bareStore, which serves the same paths.
type httpConn struct {
	client   *fasthttp.HostClient
	keyspace keyspace
	request  fasthttp.Request
	response fasthttp.Response
}

type header struct{ name, value string }

func dialHTTP(address string) *httpConn {
	return &httpConn{
		client:   &fasthttp.HostClient{Addr: address, MaxConns: 1, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout},
		keyspace: keyspace{name: plainKeyspace},
	}
}

// exchange sends a request and returns the status. The response is valid until the next request.
func (c *httpConn) exchange(method, path string, body []byte, headers ...header) (int, error) {
	c.request.Reset()
	c.request.Header.SetMethod(method)
	c.request.SetRequestURI("http://" + c.client.Addr + path)
	c.request.SetBodyRaw(body)
	for _, h := range headers {
		c.request.Header.Set(h.name, h.value)
	}
	err := c.client.Do(&c.request, &c.response)
	return c.response.StatusCode(), err
}

// send is like exchange, but fails unless the response has the wanted status.
func (c *httpConn) send(method, path string, body []byte, want int, headers ...header) error {
	status, err := c.exchange(method, path, body, headers...)
	if err == nil && status != want {
		return c.statusError()
	}
	return err
}

func (c *httpConn) statusError() error {
	return fmt.Errorf("%s %s: %d %s", c.request.Header.Method(), c.request.URI().Path(), c.response.StatusCode(), c.response.Body())
}

func (c *httpConn) header(name string) string { return string(c.response.Header.Peek(name)) }

func (c *httpConn) path(key string) string { return "/v1/kv/" + c.keyspace.name + "/" + key }

func (c *httpConn) put(_ context.Context, e entry) error {
	return c.send(fasthttp.MethodPut, c.path(e.key), e.value, fasthttp.StatusNoContent)
}

func (c *httpConn) get(_ context.Context, key string) error {
	return c.send(fasthttp.MethodGet, c.path(key), nil, fasthttp.StatusOK)
}

func (c *httpConn) putAll(_ context.Context, batch []entry) error {
	var lines []byte
	for _, e := range batch {
		lines = append(lines, `{"op":"put","key":"`...)
		lines = append(lines, e.key...)
		if c.keyspace.merges() {
			lines = append(lines, `","content_type":"application/json`...)
		}
		lines = append(lines, `","value_base64":"`...)
		lines = base64.StdEncoding.AppendEncode(lines, e.value)
		lines = append(lines, "\"}\n"...)
	}
	if err := c.send(fasthttp.MethodPost, "/v1/kv/"+c.keyspace.name, lines, fasthttp.StatusOK, header{fasthttp.HeaderContentType, "application/x-ndjson"}); err != nil {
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
