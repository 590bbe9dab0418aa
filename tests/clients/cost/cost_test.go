// Package cost measures the CPU time of the Go client.
package cost

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/cputime"
)

const (
	// costServerVariable is set in the process that serves BenchmarkCost.
	costServerVariable = "CLIENT_COST_SERVER"
	costValueBytes     = 1024
	costEndpoints      = 3
	costCallers        = 32
	// costSliceRequests is the number of requests after which the other client takes its turn, so that
	// other load on the machine affects both alike.
	costSliceRequests = 2000
)

// costCall sends one request. The caller owns the results.
type costCall func(key string) (value []byte, causalContext string, err error)

// BenchmarkCost compares the CPU time of a Client with its defaults to that of bare fasthttp. The
// server runs in another process, so that its CPU time does not count.
func BenchmarkCost(b *testing.B) {
	endpoints := startCostServer(b)
	value := make([]byte, costValueBytes)
	c, err := client.New(client.Options{Endpoints: endpoints})
	assert.OK(b, err)
	calls := map[string]costCall{
		"GET": func(key string) ([]byte, string, error) {
			v, err := c.Get(b.Context(), "ks", key, client.CallOptions{})
			return v.Bytes, v.Context, err
		},
		"PUT": func(key string) ([]byte, string, error) {
			causalContext, err := c.Put(b.Context(), "ks", key, value, client.CallOptions{})
			return nil, causalContext, err
		},
	}
	for _, method := range []string{"GET", "PUT"} {
		b.Run(method, func(b *testing.B) {
			bare := bareCall(endpoints, method, value)
			var clientTime, bareTime time.Duration
			for left := b.N; left > 0; left -= costSliceRequests {
				n := min(left, costSliceRequests)
				clientTime += cpuTimeOf(b, n, calls[method])
				bareTime += cpuTimeOf(b, n, bare)
			}
			b.ReportMetric(0, "ns/op") // it would be the sum of both
			b.ReportMetric(float64(clientTime)/float64(b.N), "client-cpu-ns/op")
			b.ReportMetric(float64(bareTime)/float64(b.N), "fasthttp-cpu-ns/op")
			b.ReportMetric(float64(clientTime)/float64(bareTime), "ratio")
		})
	}
}

// bareCall returns a function that sends a request with fasthttp. It checks only the status, and copies the
// value and the causal context out of fasthttp's buffers, because a caller needs them after the call.
func bareCall(endpoints []string, method string, value []byte) costCall {
	var (
		c    fasthttp.Client
		turn atomic.Uint64
	)
	return func(key string) ([]byte, string, error) {
		req, resp := fasthttp.AcquireRequest(), fasthttp.AcquireResponse()
		defer fasthttp.ReleaseRequest(req)
		defer fasthttp.ReleaseResponse(resp)
		req.Header.SetMethod(method)
		req.SetRequestURI(endpoints[turn.Add(1)%costEndpoints] + "/v1/kv/ks/" + key)
		if method == "PUT" {
			req.SetBodyRaw(value)
		}
		if err := c.DoTimeout(req, resp, time.Minute); err != nil {
			return nil, "", err
		}
		if resp.StatusCode() >= fasthttp.StatusMultipleChoices {
			return nil, "", fmt.Errorf("status %d", resp.StatusCode())
		}
		return bytes.Clone(resp.Body()), string(resp.Header.Peek(client.HeaderContext)), nil
	}
}

// cpuTimeOf returns the CPU time of n calls by concurrent callers.
func cpuTimeOf(b *testing.B, n int, call costCall) time.Duration {
	var (
		wg      sync.WaitGroup
		started atomic.Int64
	)
	used := cputime.Start(b)
	for range costCallers {
		wg.Go(func() {
			for i := started.Add(1); i <= int64(n); i = started.Add(1) {
				_, causalContext, err := call("key-" + strconv.FormatInt(i, 10))
				if err != nil || causalContext == "" {
					b.Errorf("got the context %q and the error %v", causalContext, err)
					return
				}
			}
		})
	}
	wg.Wait()
	return used()
}

// startCostServer runs TestCostServer in a new process until the benchmark ends.
func startCostServer(b *testing.B) (endpoints []string) {
	server := exec.Command(os.Args[0], "-test.run=^TestCostServer$")
	server.Env = append(os.Environ(), costServerVariable+"=1")
	stdin, err := server.StdinPipe()
	assert.OK(b, err)
	stdout, err := server.StdoutPipe()
	assert.OK(b, err)
	assert.OK(b, server.Start())
	b.Cleanup(func() {
		assert.OK(b, stdin.Close())
		assert.OK(b, server.Wait())
	})
	line, err := bufio.NewReader(stdout).ReadString('\n')
	assert.OK(b, err)
	return strings.Fields(line)
}

// TestCostServer is the server of BenchmarkCost. It prints its endpoints, and sends the headers of a node
// until its standard input is closed.
func TestCostServer(t *testing.T) {
	if os.Getenv(costServerVariable) == "" {
		t.Skip("only BenchmarkCost runs it")
	}
	value := make([]byte, costValueBytes)
	handler := func(c *fasthttp.RequestCtx) {
		h := &c.Response.Header
		h.Set(client.HeaderNode, "n1")
		h.Set("X-Request-Id", "n1-5f3c72ad712b4d5e")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set(client.HeaderContext, "AQAAAaIGFtfA1XFNAQAAAaIGFtfA1XFNAQAAAaIGFtfA1XFNAQAAAaIGFtfA1XFN")
		h.Set("ETag", `"fb0bd00dd03cffbbb36d5590"`)
		if !c.IsGet() {
			c.SetStatusCode(fasthttp.StatusNoContent)
			return
		}
		h.Set(client.HeaderSiblings, "1")
		h.Set("Last-Modified", "Mon, 23 Nov 2026 01:48:10 GMT")
		h.Set("Cache-Control", "no-cache")
		h.Set("Content-Security-Policy", "sandbox")
		h.SetContentType("application/octet-stream")
		c.Response.SetBodyRaw(value)
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for range costEndpoints {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		assert.OK(t, err)
		t.Cleanup(func() { assert.OK(t, l.Close()) })
		server := &fasthttp.Server{Handler: handler, NoDefaultServerHeader: true}
		wg.Go(func() { _ = server.Serve(l) }) // it ends with the listener
		fmt.Printf("http://%s ", l.Addr())
	}
	fmt.Println()
	_, err := io.Copy(io.Discard, os.Stdin)
	assert.OK(t, err)
}
