package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"dynamo/internal/assert"
	"dynamo/internal/fair"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/memory"
	"dynamo/node/schema"
)

const (
	testBudgetBytes = 1 << 20
	testValueBytes  = 200_000
)

// memoryTest is a server with a small budget, on connections that block a write until it is read.
type memoryTest struct {
	*testServer
	t       *testing.T
	connect func() *rawConn
}

func withSmallBudget(t *testing.T, test func(m memoryTest)) {
	t.Helper()
	smallBudget := func(o *Options) { o.Limits.MaxInflightBytes = testBudgetBytes }
	onVirtualTime(t, smallBudget, func(t *testing.T, h *testServer, connect func() *rawConn) {
		m := memoryTest{h, t, connect}
		for _, name := range []string{"ks/large", "other/large", "ks/siblings", "ks/siblings"} {
			m.store(name, testValueBytes)
		}
		m.store("ks/small", 100)
		test(m)
	})
}

func (m memoryTest) store(name string, size int) {
	keyspace, key, _ := strings.Cut(name, "/")
	value := causal.Value{Bytes: bytes.Repeat([]byte("v"), size)}
	_, err := m.kv.Write(m.t.Context(), coordinator.WriteRequest{Keyspace: keyspace, Key: []byte(key), Value: value})
	assert.OK(m.t, err)
}

// request sends a request such as "GET /path", and returns once the server can do no more for it.
func (m memoryTest) request(line, body string) *rawConn {
	w := m.connect().send("%s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", line, len(body), body)
	synctest.Wait()
	return w
}

// fillBudget makes clients of keyspace ks, which do not read, hold all the memory that they can get.
func (m memoryTest) fillBudget() (stalled []*rawConn) {
	for range testBudgetBytes / testValueBytes {
		stalled = append(stalled, m.request("GET /v1/kv/ks/large", ""))
	}
	return stalled
}

func (m memoryTest) wantNothingReserved() {
	m.t.Helper()
	synctest.Wait()
	if got := m.budget.Reserved(); got != 0 {
		m.t.Errorf("got %d bytes reserved, want 0", got)
	}
}

func getLines(key string, n int) string {
	return strings.Repeat(fmt.Sprintf(`{"op":"get","key":%q}`+"\n", key), n)
}

func batchResults(t *testing.T, a testResponse) (results []schema.BatchResult) {
	t.Helper()
	for line := range bytes.Lines(a.want(t, 200).body) {
		var r schema.BatchResult
		assert.OK(t, json.Unmarshal(line, &r))
		results = append(results, r)
	}
	return results
}

// A response holds its memory until the client has read it, has disconnected, or has stalled for
// client_timeout. In the last case, the client can tell that the response is incomplete.
func TestResponsesHoldMemoryUntilSent(t *testing.T) {
	for line, body := range map[string]string{
		"GET /v1/kv/ks/large":                        "",
		"GET /v1/kv/ks/siblings":                     "",
		"GET /v1/kv/ks/siblings?sibling_format=json": "",
		"GET /v1/kv/ks?values=true":                  "",
		"PUT /v1/kv/ks/large?return=value":           "x",
		"POST /v1/kv/ks":                             getLines("large", 10), // more than the whole budget
	} {
		withSmallBudget(t, func(m memoryTest) {
			start := func() *rawConn {
				w := m.request(line, body)
				if got := m.budget.Reserved(); got < testValueBytes {
					m.t.Errorf("%s: got %d bytes reserved, want at least the value", line, got)
				}
				return w
			}
			if a := start().read("GET"); a.StatusCode > 300 || len(a.body) < testValueBytes {
				m.t.Errorf("%s: got status %d with %d bytes", line, a.StatusCode, len(a.body))
			}
			m.wantNothingReserved()

			start().Close()
			m.wantNothingReserved()

			resp, err := http.ReadResponse(start().r, nil)
			assert.OK(m.t, err)
			time.Sleep(m.opts.Limits.ClientTimeout + time.Second)
			m.wantNothingReserved()
			if _, err := io.ReadAll(resp.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
				m.t.Errorf("%s: reading a response that was cut off: got %v, want io.ErrUnexpectedEOF", line, err)
			}
		})
	}
}

func TestRequestsWaitForMemory(t *testing.T) {
	withSmallBudget(t, func(m memoryTest) {
		stalled := m.fillBudget()
		refused := m.request("GET /v1/kv/ks/large", "").read("GET")
		refused.problem(m.t, 503, "overloaded")
		if refused.Header.Get(headerETag) != "" || refused.Header.Get(headerContext) != "" {
			m.t.Errorf("a refusal has the headers of the value: %v", refused.Header)
		}
		m.request("GET /v1/kv/ks/small", "").read("GET").want(m.t, 200)
		m.request("PUT /v1/kv/ks/new", "x").read("PUT").want(m.t, 204)
		m.request("GET /v1/kv/other/large", "").read("GET").want(m.t, 200)

		const bodyBytes = 19_000
		for range 2 { // take what the reads have left
			m.connect().send("PUT /v1/kv/ks/slow HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", bodyBytes, strings.Repeat("x", bodyBytes-1))
		}
		write := m.connect()
		m.wg.Go(func() {
			write.send("PUT /v1/kv/ks/k HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", bodyBytes, strings.Repeat("x", bodyBytes))
		})
		synctest.Wait()
		stalled[1].read("GET")
		write.read("PUT").want(m.t, 204)

		waiting := m.request("GET /v1/kv/ks/large", "")
		if held, _ := m.slots.requests.Load(); held != 0 {
			m.t.Errorf("got %d request slots held while a read waits for memory, want 0", held)
		}
		stalled[0].read("GET")
		if a := waiting.read("GET").want(m.t, 200); len(a.body) != testValueBytes {
			m.t.Errorf("got %d bytes, want %d", len(a.body), testValueBytes)
		}
	})
}

func TestStoredWritesAreAnsweredWithoutMemory(t *testing.T) {
	withSmallBudget(t, func(m memoryTest) {
		m.fillBudget()
		m.request("POST /v1/kv/ks", getLines("large", 20)) // takes the overdraft

		const put = `{"op":"put","key":"new","value_base64":"eA=="}` + "\n"
		results := batchResults(m.t, m.request("POST /v1/kv/ks", getLines("large", 2)+put).read("POST"))
		if len(results) != 3 || results[0].Code != "overloaded" || results[1].Code != "overloaded" || results[2].Status != 204 {
			m.t.Errorf("got %+v, want two overloaded gets and a stored put", results)
		}

		// The first write is stored, so its large response must be sent. It stops the second before that is stored.
		first := m.request("PUT /v1/kv/ks/large?return=value", "x")
		second := m.request("PUT /v1/kv/ks/refused?return=value", "x").read("PUT")
		if p := second.problem(m.t, 503, "overloaded"); p["maybe_stored"] != false {
			m.t.Errorf("got %v, want maybe_stored false", p)
		}
		m.request("GET /v1/kv/ks/refused", "").read("GET").want(m.t, 404)
		first.read("PUT").want(m.t, 300)
	})
}

func TestProbesHaveMemoryInReserve(t *testing.T) {
	withSmallBudget(t, func(m memoryTest) {
		hold := func(keyspace string, size int) {
			var account memory.Account
			account.Open(m.budget, fair.User{Kind: fair.Keyspace, Group: keyspace})
			assert.OK(m.t, account.NewReservation().Reserve(size))
		}
		hold("ks", testBudgetBytes)
		hold("other", testBudgetBytes/4) // all that is kept for light users
		m.opts.Metrics = prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
			help := strings.Repeat("x", 2*memory.FreeBytes)
			gauge := &dto.Metric{Gauge: &dto.Gauge{Value: new(1.0)}}
			return []*dto.MetricFamily{{Name: new("large"), Help: &help, Type: dto.MetricType_GAUGE.Enum(), Metric: []*dto.Metric{gauge}}}, nil
		})
		m.request("GET /metrics", "").read("GET").want(m.t, 200)
	})
}

// Each batch needs more than the whole budget, and results of all sizes keep their order.
func TestLargeBatchesTakeTurns(t *testing.T) {
	withSmallBudget(t, func(m memoryTest) {
		m.store("ks/medium", 20_000)
		sizes := map[string]int{"large": testValueBytes, "medium": 20_000, "small": 100}
		keys := strings.Fields(strings.Repeat("small large medium medium medium medium small large large ", 2))
		var body strings.Builder
		for _, key := range keys {
			body.WriteString(getLines(key, 1))
		}
		answers := make(chan testResponse)
		const clients = 4
		for range clients {
			w := m.request("POST /v1/kv/ks", body.String())
			m.wg.Go(func() { answers <- w.read("POST") })
		}
		for range clients {
			results := batchResults(m.t, <-answers)
			if len(results) != len(keys) {
				m.t.Fatalf("got %d results, want %d", len(results), len(keys))
			}
			for i, r := range results {
				if r.Status != 200 || len(*r.Value) != sizes[keys[i]] {
					m.t.Errorf("line %d: got status %d %s, want the value of %s", i, r.Status, r.Code, keys[i])
				}
			}
		}
		m.wantNothingReserved()
	})
}
