package client

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client/internal/route"
	"dynamo/internal/assert"
	"dynamo/node/problem"
)

const okResponse = "HTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\nContent-Length: 2\r\n\r\nok"

// eachTransport runs a test with the client's own connections and with those of net/http.
func eachTransport(t *testing.T, test func(t *testing.T, connect func(Options) *Client)) {
	for _, name := range []string{"direct", "net-http"} {
		t.Run(name, func(t *testing.T) {
			test(t, func(o Options) *Client {
				c, err := New(o)
				assert.OK(t, err)
				if name == "net-http" {
					c.pools = nil
				}
				return c
			})
		})
	}
}

// rawServer starts a server that calls respond for each request, with the request's number from 1 on. It
// closes the connection if respond returns false.
func rawServer(t *testing.T, respond func(n int32, conn net.Conn) bool) (o Options, requests, conns *atomic.Int32) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	assert.OK(t, err)
	requests, conns = new(atomic.Int32), new(atomic.Int32)
	var wg sync.WaitGroup
	t.Cleanup(func() {
		assert.OK(t, l.Close())
		wg.Wait()
	})
	serveConn := func(conn net.Conn) {
		defer conn.Close()
		defer context.AfterFunc(t.Context(), func() { _ = conn.Close() })()
		for reader := bufio.NewReader(conn); ; {
			r, err := http.ReadRequest(reader)
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			if !respond(requests.Add(1), conn) {
				return
			}
		}
	}
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			conns.Add(1)
			wg.Go(func() { serveConn(conn) })
		}
	})
	return Options{Endpoints: []string{"http://" + l.Addr().String()}, RetryTimeout: -1}, requests, conns
}

func gzipped(t *testing.T, text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := io.WriteString(w, text)
	assert.OK(t, errors.Join(err, w.Close()))
	return b.String()
}

func TestResponseFraming(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\n"
	long, compressed := strings.Repeat("x", 3*readBufferBytes), gzipped(t, "value")
	for name, tc := range map[string]struct{ response, want string }{
		"length":            {head + "Content-Length: 5\r\n\r\nvalue", "value"},
		"long body":         {fmt.Sprint(head, "Content-Length: ", len(long), "\r\n\r\n", long), long},
		"long header":       {head + "A: " + long + "\r\nContent-Length: 5\r\n\r\nvalue", "value"},
		"chunked":           {head + "Transfer-Encoding: chunked\r\n\r\n2\r\nva\r\n3\r\nlue\r\n0\r\n\r\n", "value"},
		"until closed":      {"HTTP/1.0 200 OK\r\nX-Dynamo-Node: n1\r\n\r\nvalue", "value"},
		"bare line feeds":   {"HTTP/1.1 200 OK\nX-Dynamo-Node: n1\ncontent-length: 5\n\nvalue", "value"},
		"informational":     {"HTTP/1.1 103 Early Hints\r\n\r\n" + okResponse, "ok"},
		"gzip":              {fmt.Sprint(head, "Content-Encoding: gzip\r\nContent-Length: ", len(compressed), "\r\n\r\n", compressed), "value"},
		"cut-off gzip":      {head + "Content-Encoding: gzip\r\n\r\n" + compressed[:len(compressed)-4], "error"},
		"cut-off header":    {head + "Content-Le", "error"},
		"cut-off body":      {head + "Content-Length: 6\r\n\r\nvalue", "error"},
		"missing body":      {head + "Content-Length: 6\r\n\r\n", "error"},
		"cut-off chunks":    {head + "Transfer-Encoding: chunked\r\n\r\n5\r\nvalue\r\n", "error"},
		"enormous length":   {head + "Content-Length: 9000000000000000000\r\n\r\nvalue", "error"},
		"negative length":   {head + "Content-Length: -5\r\n\r\nvalue", "error"},
		"different lengths": {head + "Content-Length: 5\r\nContent-Length: 2\r\n\r\nvalue", "error"},
		"not HTTP":          {"SSH-2.0-OpenSSH\r\n\r\n", "error"},
	} {
		t.Run(name, func(t *testing.T) {
			eachTransport(t, func(t *testing.T, connect func(Options) *Client) {
				o, requests, _ := rawServer(t, func(_ int32, conn net.Conn) bool {
					fmt.Fprint(conn, tc.response)
					return false
				})
				for _, isTyped := range []bool{false, true} {
					resp, err := connect(o).Do(t.Context(), Request{Method: http.MethodPut, Path: "/v1/x", isTyped: isTyped})
					got := "error"
					if err == nil {
						got = string(resp.Body)
					}
					if n := requests.Swap(0); got != tc.want || MaybeStored(err) != (err != nil) || n != 1 {
						t.Errorf("typed %t: got %.20q, %v after %d requests", isTyped, got, err, n)
					}
				}
			})
		})
	}
}

func TestEndlessHeadersAreRefused(t *testing.T) {
	line := "A: " + strings.Repeat("x", 64<<10) + "\r\n"
	for start, repeated := range map[string]string{"HTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\n": line, "": "HTTP/1.1 103 Early Hints\r\n" + line + "\r\n"} {
		o, _, _ := rawServer(t, func(_ int32, conn net.Conn) bool {
			_, err := io.WriteString(conn, start)
			for err == nil {
				_, err = io.WriteString(conn, repeated)
			}
			return false
		})
		_, err := newClient(t, o.Endpoints...).Do(t.Context(), Request{Path: Path("kv", "ks", "k"), isTyped: true})
		if !errors.Is(err, errHeaderTooLarge) {
			t.Errorf("got %.200v", err)
		}
	}
}

func TestConnectionIsReused(t *testing.T) {
	responses := []string{
		okResponse,
		"HTTP/1.1 204 No Content\r\nX-Dynamo-Node: n1\r\n\r\n",
		"HTTP/1.1 204 No Content\r\nX-Dynamo-Node: n1\r\nConnection: keep-alive\r\n\r\n",
		"HTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
		"HTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\nok",
		okResponse,
	}
	o, _, conns := rawServer(t, func(n int32, conn net.Conn) bool {
		fmt.Fprint(conn, responses[n-1])
		return true
	})
	c := newClient(t, o.Endpoints...)
	for range responses {
		assert.OK(t, errorOf(c.Put(t.Context(), "ks", "k", []byte("v"), CallOptions{})))
	}
	if conns.Load() != 1 {
		t.Errorf("%d connections, want 1", conns.Load())
	}
}

// idleConn returns the only connection of a client with one endpoint.
func idleConn(t *testing.T, c *Client) *conn {
	t.Helper()
	p := c.pools.forRequest(t.Context(), c.opts.Endpoints[0], Request{Path: "/"})
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.idle) != 1 {
		t.Fatalf("%d idle connections, want 1", len(p.mu.idle))
	}
	return p.mu.idle[0]
}

func TestWriteAvoidsConnectionThatTheServerHasClosed(t *testing.T) {
	for _, newServer := range []func(http.Handler) *httptest.Server{httptest.NewServer, httptest.NewTLSServer} {
		var requests atomic.Int32
		s := newServer(asNode(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
		defer s.Close()
		c, err := New(Options{Endpoints: []string{s.URL}, TLS: s.Client().Transport.(*http.Transport).TLSClientConfig})
		assert.OK(t, err)
		put := func() *conn {
			assert.OK(t, errorOf(c.Put(t.Context(), "ks", "k", nil, CallOptions{})))
			return idleConn(t, c)
		}
		first := put()
		if put() != first {
			t.Errorf("%s: the connection was not reused", s.URL)
		}
		s.CloseClientConnections()
		_, _ = io.Copy(io.Discard, first.socket) // waits until the close has arrived
		if put() == first || requests.Load() != 3 {
			t.Errorf("%s: %d requests, want 3", s.URL, requests.Load())
		}
	}
}

func TestExtraResponseIsNotTakenForTheNext(t *testing.T) {
	o, _, _ := rawServer(t, func(_ int32, conn net.Conn) bool {
		fmt.Fprint(conn, okResponse+"HTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\nContent-Length: 5\r\n\r\nwrong")
		return true
	})
	c := newClient(t, o.Endpoints...)
	for range 2 {
		if v, err := c.Get(t.Context(), "ks", "k", CallOptions{}); string(v.Bytes) != "ok" {
			t.Errorf("got %q, %v", v.Bytes, err)
		}
	}
}

func TestBytesOnIdleConnectionAreNotTakenForTheResponse(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodPut} {
		serverConns := make(chan net.Conn, 2)
		o, requests, conns := rawServer(t, func(_ int32, conn net.Conn) bool {
			serverConns <- conn
			fmt.Fprint(conn, okResponse)
			return true
		})
		c, r := newClient(t, o.Endpoints...), Request{Method: method, Path: "/v1/x", isTyped: true}
		assert.OK(t, errorOf(c.Do(t.Context(), r)))
		fmt.Fprint(<-serverConns, "xHTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\nContent-Length: 5\r\n\r\nwrong")
		// Read the x, to wait until the rest has arrived.
		assert.OK(t, errorOf(idleConn(t, c).socket.Read(make([]byte, 1))))

		resp, err := c.Do(t.Context(), r)
		assert.OK(t, err)
		if string(resp.Body) != "ok" || requests.Load() != 2 || conns.Load() != 2 {
			t.Errorf("%s: got %q after %d requests on %d connections", method, resp.Body, requests.Load(), conns.Load())
		}
	}
}

func TestOnlyReadIsResentAfterReusedConnectionBreaks(t *testing.T) {
	eachTransport(t, func(t *testing.T, connect func(Options) *Client) {
		for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete, http.MethodPost} {
			o, requests, _ := rawServer(t, func(n int32, conn net.Conn) bool {
				if n != 2 {
					fmt.Fprint(conn, okResponse)
				}
				return n != 2
			})
			c := connect(o)
			r := Request{Method: method, Path: "/v1/x", Header: http.Header{HeaderIdempotencyKey: {"k"}}}
			assert.OK(t, errorOf(c.Do(t.Context(), r)))
			_, err := c.Do(t.Context(), r)
			if isRead(method) && err != nil {
				t.Errorf("%s: %v", method, err)
			}
			if !isRead(method) && (!MaybeStored(err) || requests.Load() != 2) {
				t.Errorf("%s: %v after %d requests", method, err, requests.Load())
			}
		}
	})
}

func TestCancellationAndAttemptTimeout(t *testing.T) {
	for _, start := range []string{"", strings.TrimSuffix(okResponse, "k")} {
		eachTransport(t, func(t *testing.T, connect func(Options) *Client) {
			cause := errors.New("the user has left")
			ctx, cancel := context.WithCancelCause(t.Context())
			o, _, _ := rawServer(t, func(_ int32, conn net.Conn) bool {
				fmt.Fprint(conn, start)
				cancel(cause)
				return true
			})
			_, err := connect(o).Put(ctx, "ks", "k", nil, CallOptions{})
			if !errors.Is(err, cause) || !MaybeStored(err) {
				t.Errorf("canceled after %q: got %v", start, err)
			}
			o.AttemptTimeout = 20 * time.Millisecond
			_, err = connect(o).Put(t.Context(), "ks", "k", nil, CallOptions{})
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("timed out after %q: got %v", start, err)
			}
		})
	}
}

// An errgroup cancels its context with the error of another call. That error says nothing about this call.
func TestCauseOfCancellationIsNotTakenForTheOutcome(t *testing.T) {
	refused := errorOf(newClient(t, closedEndpoint(t), closedEndpoint(t)).Get(t.Context(), "ks", "k", CallOptions{}))
	for name, cause := range map[string]error{
		"failed condition":   &Error{Status: http.StatusPreconditionFailed, Code: string(problem.PreconditionFailed)},
		"missing key":        &Error{Status: http.StatusNotFound, Code: string(problem.NotFound)},
		"refused connection": refused,
		"failed update":      notWrittenError{refused},
		"not sent":           fmt.Errorf("%w: invalid header", errNotSent),
	} {
		t.Run(name, func(t *testing.T) {
			eachTransport(t, func(t *testing.T, connect func(Options) *Client) {
				for _, start := range []string{"", strings.TrimSuffix(okResponse, "k")} {
					// canceledClient returns a context that is canceled once the server has got a request.
					canceledClient := func() (context.Context, *Client) {
						ctx, cancel := context.WithCancelCause(t.Context())
						o, _, _ := rawServer(t, func(_ int32, conn net.Conn) bool {
							fmt.Fprint(conn, start)
							cancel(cause)
							return true
						})
						return ctx, connect(o)
					}
					ctx, c := canceledClient()
					_, err := c.Create(ctx, "ks", "k", nil, CallOptions{})
					if !MaybeStored(err) || IsPreconditionFailed(err) || !errors.Is(err, context.Canceled) {
						t.Errorf("Create after %q: got %v, and MaybeStored is %t", start, err, MaybeStored(err))
					}
					ctx, c = canceledClient()
					_, err = c.Get(ctx, "ks", "k", CallOptions{})
					if _, responded := errors.AsType[*Error](err); responded || !errors.Is(err, context.Canceled) {
						t.Errorf("Get after %q: got %v", start, err)
					}
				}
			})
		})
	}
}

func TestHedgedReadEndsTheFirstAttempt(t *testing.T) {
	// The first endpoint stalls before or within its response. The timeout shortens the hedge delay.
	for _, start := range []string{"", strings.TrimSuffix(okResponse, "k")} {
		t.Run(strconv.Itoa(len(start)), func(t *testing.T) {
			t.Parallel()
			stalling, _, _ := rawServer(t, func(_ int32, conn net.Conn) bool {
				fmt.Fprint(conn, start)
				return true
			})
			healthy, _, _ := rawServer(t, func(_ int32, conn net.Conn) bool {
				fmt.Fprint(conn, okResponse)
				return true
			})
			c, err := New(Options{Endpoints: []string{healthy.Endpoints[0], stalling.Endpoints[0]}, AttemptTimeout: -1})
			assert.OK(t, err)
			c.endpoints = c.newEndpoints(0)
			resp, err := c.Do(t.Context(), Request{Path: "/v1/x", Query: url.Values{"timeout": {"1ms"}}})
			assert.OK(t, err)
			if string(resp.Body) != "ok" || c.endpoints.All()[1].State(time.Now()) == route.StateHealthy {
				t.Errorf("got %q, or the first endpoint is not avoided", resp.Body)
			}
		})
	}
}

func TestBothTransportsSendTheSameRequests(t *testing.T) {
	s := httptest.NewServer(asNode(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s %v %q", r.Method, r.Host, r.RequestURI, r.Header, body)
	}))
	defer s.Close()
	direct, standard := newClient(t, s.URL+"/a b"), newClient(t, s.URL+"/a b")
	standard.pools = nil
	for _, r := range []Request{
		{Path: Path("kv", "ks", "a b\xff"), Query: url.Values{"r": {"1 &"}}},
		{Method: http.MethodPut, Path: "/v1/x", Header: http.Header{"X-Dynamo-Meta-A": {" 茶 ", ""}, HeaderIdempotencyKey: {"k"}}},
		{Method: http.MethodPost, Path: "/v1/x", Body: []byte("body")},
		{Path: "/v1/x", acceptsJSON: true},
		{Method: http.MethodPatch, Path: "/v1/x"},
		{Method: http.MethodDelete, Path: "/v1/x"},
		{Path: "/v1/a b?c#d"},
		{Path: "/v1/x", Header: http.Header{"Authorization": {"other"}, "Content-Length": {"9"}, "User-Agent": {"a"}}},
	} {
		got, err := direct.Do(t.Context(), r)
		assert.OK(t, err)
		want, err := standard.Do(t.Context(), r)
		assert.OK(t, err)
		if !bytes.Equal(got.Body, want.Body) {
			t.Errorf("\n got %s\nwant %s", got.Body, want.Body)
		}
	}
}

func TestRedirectDoesNotRepeatTheFirstRequest(t *testing.T) {
	eachTransport(t, func(t *testing.T, connect func(Options) *Client) {
		o, requests, _ := rawServer(t, func(n int32, conn net.Conn) bool {
			if n == 1 {
				fmt.Fprint(conn, "HTTP/1.1 307 Moved\r\nLocation: /v1/y\r\nContent-Length: 1\r\n\r\nx")
			} else {
				fmt.Fprint(conn, okResponse)
			}
			return true
		})
		_, err := connect(o).Put(t.Context(), "ks", "k", []byte("v"), CallOptions{})
		if err != nil || requests.Load() != 2 {
			t.Errorf("%v after %d requests", err, requests.Load())
		}
	})
}

func TestProxyIsUsed(t *testing.T) {
	proxy := httptest.NewServer(asNode(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.RequestURI) }))
	defer proxy.Close()
	endpoint := closedEndpoint(t)
	c := newClient(t, endpoint)
	// The environment is read only once in a process, and never applies to the loopback address.
	c.pools.proxy = func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }
	c.opts.HTTP.Transport.(*http.Transport).Proxy = c.pools.proxy
	if v, err := c.Get(t.Context(), "ks", "k", CallOptions{}); string(v.Bytes) != endpoint+"/v1/kv/ks/k" {
		t.Errorf("got %q, %v", v.Bytes, err)
	}
}

func TestIdleConnectionsAreLimitedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			p    pool
			open atomic.Int32
			wg   sync.WaitGroup
		)
		defer wg.Wait()
		add := func() {
			near, far := net.Pipe()
			open.Add(1)
			wg.Go(func() {
				_, _ = io.Copy(io.Discard, far)
				open.Add(-1)
			})
			p.put(&conn{socket: near})
		}
		expect := func(want int32) {
			t.Helper()
			synctest.Wait()
			if open.Load() != want {
				t.Errorf("%d open connections, want %d", open.Load(), want)
			}
		}
		for range 2 * maxIdleConns {
			add()
		}
		time.Sleep(surplusConnTimeout / 2)
		expect(2 * maxIdleConns)
		time.Sleep(surplusConnTimeout)
		expect(maxIdleConns)

		time.Sleep(idleConnTimeout / 2)
		add() // the oldest connection is now the surplus
		time.Sleep(surplusConnTimeout)
		expect(maxIdleConns)
		time.Sleep(idleConnTimeout / 2)
		expect(1)
		time.Sleep(idleConnTimeout / 2)
		expect(0)
	})
}

// FuzzParsePlainResponse checks that net/http agrees with each result of the fast path.
func FuzzParsePlainResponse(f *testing.F) {
	f.Add(okResponse)
	f.Add("HTTP/1.1 0\r\n \r\n\r\n")
	f.Add("HTTP/1.1 204 No Content\r\nETag: \"e\"\r\nx-dynamo-meta-a: \t b \r\nContent-Length: 7\r\n\r\n")
	f.Add("HTTP/1.1 204 \r\nX-Dynamo-Meta-A: 1\r\nx-dynamo-meta-a: 2\r\nEtag: a\r\nETAG: b\r\nPragma: no-cache\r\n\r\n")
	f.Add("HTTP/1.1 304 \r\nA:\r\n folded\r\n\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		got, ok := parsePlainResponse([]byte(text))
		if !ok {
			return
		}
		reader := bufio.NewReader(strings.NewReader(text))
		want, err := http.ReadResponse(reader, nil)
		assert.OK(t, err)
		rest, err := io.ReadAll(reader)
		assert.OK(t, err)
		sameFraming := got.bodyBytes == want.ContentLength && string(rest) == text[got.headerBytes:] && !want.Close
		if !sameFraming || got.status != want.StatusCode {
			t.Errorf("got %+v, want %+v", got, want)
		}
		wantFields := fieldsOf(want)
		for _, h := range slices.Concat(got.fields, wantFields) {
			if got.fields.get(h.name) != wantFields.get(h.name) {
				t.Errorf("got the fields %q, want %q", got.fields, wantFields)
			}
		}
		if !maps.Equal(metadataOf(got.fields), metadataOf(wantFields)) {
			t.Errorf("got the metadata of %q, want that of %q", got.fields, wantFields)
		}
	})
}
