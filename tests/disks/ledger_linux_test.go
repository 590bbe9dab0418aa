package disks

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/tests/testcluster"
)

const (
	counterPath  = "/v1/kv/sums/counter"
	registerPath = "/v1/kv/default/register"
	// writerPause is the time between two writes of one kind.
	writerPause = 10 * time.Millisecond
)

var errUndecided = errors.New("no definite answer")

type request struct {
	method, path, body string
	header             map[string]string
}

// response has the status 0 if there was none.
type response struct {
	status int
	header http.Header
	body   string
}

func (r response) isDefinite() bool {
	return r.status != 0 && r.status < http.StatusInternalServerError
}

// number returns the field n of a JSON body, or 0.
func (r response) number() int64 {
	var document struct{ N int64 }
	_ = json.Unmarshal([]byte(r.body), &document) // a 404 has no such field
	return document.N
}

// deferred returns the number of writes that a read has left out.
func (r response) deferred() int64 {
	count, _ := strconv.ParseInt(r.header.Get("X-Dynamo-Deferred"), 10, 64) // 0 without the header
	return count
}

func send(n *testcluster.Node, q request) response {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, q.method, n.URL()+q.path, strings.NewReader(q.body))
	if err != nil {
		return response{body: err.Error()}
	}
	req.Header.Set("Content-Type", "application/json")
	for name, value := range q.header {
		req.Header.Set(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return response{body: err.Error()}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return response{body: err.Error()}
	}
	return response{resp.StatusCode, resp.Header, string(body)}
}

// ledger sends every kind of write, and records those that were acknowledged.
type ledger struct {
	t      *testing.T
	nodes  []*testcluster.Node
	serial atomic.Int64
	// increments and swaps are the values that the counter and the register must have.
	increments, swaps atomic.Int64
	mu                struct {
		sync.Mutex
		// statuses has the status that a GET of each path must return.
		statuses map[string]int
		// undecided are writes that must take effect once. Each repeats its request, and reports whether it was answered.
		undecided []func() bool
	}
}

// newLedger creates the keyspace of the counter.
func newLedger(t *testing.T, nodes []*testcluster.Node) *ledger {
	l := &ledger{t: t, nodes: nodes}
	l.mu.statuses = make(map[string]int)
	l.mustAnswer(request{method: http.MethodPut, path: "/v1/keyspaces/sums", body: "{}"})
	rules := request{http.MethodPut, "/v1/keyspaces/sums/resolver", "n: sum", map[string]string{"Content-Type": "application/yaml"}}
	if r := l.mustAnswer(rules); r.status != http.StatusOK {
		t.Fatalf("upload: %d %s", r.status, r.body)
	}
	return l
}

func (l *ledger) send(q request) response { return send(l.nodes[rand.IntN(len(l.nodes))], q) }

// mustAnswer repeats a request until it has a definite answer.
func (l *ledger) mustAnswer(q request) (r response) {
	testcluster.Eventually(l.t, q.method+" "+q.path, func() error {
		if r = l.send(q); !r.isDefinite() {
			return fmt.Errorf("%d %s", r.status, r.body)
		}
		return nil
	})
	return r
}

func (l *ledger) expect(path string, status int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.statuses[path] = status
}

// valueOf returns the value of a key. One in sixteen is large, so that the nodes write tables.
func valueOf(path string) string {
	seed := sha256.Sum256([]byte(path))
	value := make([]byte, 20+4*int(seed[1]))
	if seed[0] < 16 {
		value = make([]byte, 100_000)
	}
	_, _ = rand.NewChaCha8(seed).Read(value) // never fails
	return hex.EncodeToString(value)
}

// start runs a writer of each kind until stop is called.
func (l *ledger) start() (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var writers sync.WaitGroup
	for _, write := range []func(){l.putOrDelete, l.putOrDelete, l.putBatch, l.increment, l.change, l.swap, l.swap} {
		writers.Go(func() {
			for jobs.Pause(ctx, writerPause) {
				write()
			}
		})
	}
	writers.Go(l.createKeyspace)
	return func() {
		cancel()
		writers.Wait()
	}
}

// awaitWrites waits until the writers have begun that many more writes.
func (l *ledger) awaitWrites(count int64) {
	want := l.serial.Load() + count
	testcluster.Eventually(l.t, "the writers make progress", func() error {
		if got := l.serial.Load(); got < want {
			return fmt.Errorf("%d writes are missing", want-got)
		}
		return nil
	})
}

func (l *ledger) putOrDelete() {
	path := fmt.Sprint("/v1/kv/default/key-", l.serial.Add(1))
	put := l.send(request{method: http.MethodPut, path: path, body: valueOf(path)})
	if put.status != http.StatusNoContent {
		return
	}
	if rand.IntN(5) > 0 {
		l.expect(path, http.StatusOK)
		return
	}
	withContext := map[string]string{"X-Dynamo-Context": put.header.Get("X-Dynamo-Context")}
	if l.send(request{method: http.MethodDelete, path: path, header: withContext}).status == http.StatusNoContent {
		l.expect(path, http.StatusNotFound)
	}
}

func (l *ledger) putBatch() {
	var paths []string
	var lines strings.Builder
	for range 4 {
		key := fmt.Sprint("line-", l.serial.Add(1))
		path := "/v1/kv/default/" + key
		paths = append(paths, path)
		line, _ := json.Marshal(map[string]any{"op": "put", "key": key, "value_base64": []byte(valueOf(path))}) // never fails
		fmt.Fprintf(&lines, "%s\n", line)
	}
	r := l.send(request{http.MethodPost, "/v1/kv/default", lines.String(), map[string]string{"Content-Type": "application/x-ndjson"}})
	results := json.NewDecoder(strings.NewReader(r.body))
	for _, path := range paths {
		var result struct{ Status int }
		if results.Decode(&result) == nil && result.Status == http.StatusNoContent {
			l.expect(path, http.StatusOK)
		}
	}
}

func (l *ledger) createKeyspace() {
	path := fmt.Sprint("/v1/keyspaces/keyspace-", l.serial.Add(1))
	if l.send(request{method: http.MethodPut, path: path, body: "{}"}).status == http.StatusCreated {
		l.expect(path, http.StatusOK)
	}
}

func (l *ledger) increment() {
	l.sendOnce(request{http.MethodPost, counterPath, `{"add":{"n":1}}`, map[string]string{}}, &l.increments)
}

// change increments the counter by a read and a put.
func (l *ledger) change() {
	if r := l.send(request{method: http.MethodGet, path: counterPath}); r.status == http.StatusOK {
		withContext := map[string]string{"X-Dynamo-Context": r.header.Get("X-Dynamo-Context")}
		l.sendOnce(request{http.MethodPut, counterPath, fmt.Sprintf(`{"n":%d}`, r.number()+1), withContext}, &l.increments)
	}
}

// swap increments the register by a conditional write. If two swaps of one value won, the register would end below
// their number.
func (l *ledger) swap() {
	r := l.send(request{method: http.MethodGet, path: registerPath})
	body := fmt.Sprintf(`{"n":%d}`, r.number()+1)
	switch r.status {
	case http.StatusOK:
		l.sendOnce(request{http.MethodPut, registerPath, body, map[string]string{"If-Match": r.header.Get("ETag")}}, &l.swaps)
	case http.StatusNotFound:
		l.sendOnce(request{http.MethodPut, registerPath, body, map[string]string{"If-None-Match": "*"}}, &l.swaps)
	}
}

// sendOnce sends a write with an idempotency key, and counts its success. If it stays undecided, check repeats it.
func (l *ledger) sendOnce(q request, successes *atomic.Int64) {
	q.header["Idempotency-Key"] = fmt.Sprint("write-", l.serial.Add(1))
	try := func() (isAnswered bool) {
		r := l.send(q)
		if r.status == http.StatusNoContent {
			successes.Add(1)
		} else if r.isDefinite() && r.status != http.StatusPreconditionFailed {
			l.t.Errorf("%s %s: %d %s", q.method, q.path, r.status, r.body)
		}
		return r.isDefinite()
	}
	if !try() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.mu.undecided = append(l.mu.undecided, try)
	}
}

// check decides the open writes, and then reads everything. It returns the number of acknowledged writes.
func (l *ledger) check() (acknowledged int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, try := range l.mu.undecided {
		testcluster.Eventually(l.t, "a retry is answered", func() error {
			if !try() {
				return errUndecided
			}
			return nil
		})
	}
	retried := int64(len(l.mu.undecided))
	l.mu.undecided = nil
	for path, want := range l.mu.statuses {
		r := l.mustAnswer(request{method: http.MethodGet, path: path})
		hasValue := want == http.StatusOK && strings.HasPrefix(path, "/v1/kv/")
		if r.status != want || (hasValue && r.body != valueOf(path)) {
			l.t.Errorf("%s: got %d %.80s, want %d", path, r.status, r.body, want)
		}
	}
	for path, want := range map[string]int64{counterPath: l.increments.Load(), registerPath: l.swaps.Load()} {
		// A retried put may build on an unacknowledged version that only the stopped node has. Reads then leave
		// that put out and say so, until the node returns; see checkWholeCounter.
		r := l.mustAnswer(request{method: http.MethodGet, path: path})
		if r.number()+r.deferred() != want || r.deferred() > retried {
			l.t.Errorf("%s: got %d %s and %d deferred writes after %d acknowledged increments", path, r.status, r.body, r.deferred(), want)
		}
	}
	return len(l.mu.statuses) + int(l.increments.Load()+l.swaps.Load())
}

// checkWholeCounter checks that the counter has every increment, once all nodes are up.
func (l *ledger) checkWholeCounter() {
	r := l.mustAnswer(request{method: http.MethodGet, path: counterPath + "?r=all"})
	if want := l.increments.Load(); r.number() != want {
		l.t.Errorf("with all nodes up: got %d %s after %d acknowledged increments", r.status, r.body, want)
	}
}
