package api

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// handedBack stands for the status of a call that has no response.
const handedBack = 0

func callText(method, target, body string, headers ...string) string {
	fields := strings.Join(append(headers, ""), "\r\n")
	return fmt.Sprintf("%s %s HTTP/1.1\r\nHost: x\r\n%sContent-Length: %d\r\n\r\n%s", method, target, fields, len(body), body)
}

// startWithin returns the header that lets writes start for d.
func (h *testServer) startWithin(d time.Duration) string {
	return fmt.Sprintf("%s: other=1, %s=%d", schema.HeaderStartBy, h.clock.name, h.clock.read()+d.Milliseconds())
}

// frameReader reads the response to a coalesced request.
type frameReader struct {
	t testing.TB
	*http.Response
	r *bufio.Reader
}

func (w *rawConn) sendCalls(calls []string, headers ...string) *rawConn {
	return w.send("%s", callText("POST", "/v1/kv/ks", strings.Join(calls, ""), append(headers, "Content-Type: "+schema.MediaCalls)...))
}

func (w *rawConn) frames() frameReader {
	w.t.Helper()
	resp, err := http.ReadResponse(w.r, nil)
	assert.OK(w.t, err)
	if resp.StatusCode != 200 || resp.Header.Get("Content-Type") != schema.MediaCalls {
		body, _ := io.ReadAll(resp.Body)
		w.t.Fatalf("got status %d: %s", resp.StatusCode, body)
	}
	return frameReader{w.t, resp, bufio.NewReader(resp.Body)}
}

func (f frameReader) next() (index int, _ testResponse) {
	f.t.Helper()
	var length int
	_, err := fmt.Fscanf(f.r, "%d %d\n", &index, &length)
	assert.OK(f.t, err)
	if length == 0 {
		return index, testResponse{Response: &http.Response{StatusCode: handedBack}}
	}
	message := make([]byte, length)
	_, err = io.ReadFull(f.r, message)
	assert.OK(f.t, err)
	return index, (&rawConn{t: f.t, r: bufio.NewReader(bytes.NewReader(message))}).read("GET")
}

// want reads the remaining frames, and compares their statuses by index.
func (f frameReader) want(statuses map[int]int) map[int]testResponse {
	f.t.Helper()
	got, responses := map[int]int{}, map[int]testResponse{}
	for range statuses {
		i, resp := f.next()
		got[i], responses[i] = resp.StatusCode, resp
	}
	if rest, err := io.ReadAll(f.r); !maps.Equal(got, statuses) || err != nil || len(rest) > 0 {
		f.t.Errorf("got the statuses %v, and then %q, %v; want %v", got, rest, err, statuses)
	}
	return responses
}

func keepOptions(*Options) {}

func TestCallsGetTheResponsesOfSingleRequests(t *testing.T) {
	onVirtualTime(t, keepOptions, func(t *testing.T, h *testServer, connect func() *rawConn) {
		w := connect()
		for _, key := range []string{"a", "siblings", "siblings"} {
			w.send("%s", callText("PUT", "/v1/kv/ks/"+key, "HTTP/1.1 200 OK\r\n\r\n")).read("PUT").want(t, 204)
		}
		id := "X-Request-Id: same"
		calls := []string{
			callText("GET", "/v1/kv/ks/a?r=all", "", id),
			callText("GET", "/v1/kv/ks/siblings", "", id, "Accept: application/json"),
			callText("GET", "/v1/kv/ks/missing", "", id),
			callText("GET", "/v1/kv/ks/a", "", id, "If-None-Match: *"),
			callText("GET", "/v1/kv/ks/a?typo=1", "", id),
			callText("GET", "/v1/kv/ks/%zz", "", id),
			callText("PUT", "/v1/kv/ks/a", "v", id, "X-Dynamo-Context: !"),
		}
		statuses := map[int]int{0: 200, 1: 300, 2: 404, 3: 304, 4: 400, 5: 400, 6: 400}
		for i, got := range w.sendCalls(calls, h.startWithin(time.Second)).frames().want(statuses) {
			want := connect().send("%s", calls[i]).read("GET")
			if got, want := fmt.Sprint(got.Header, string(got.body)), fmt.Sprint(want.Header, string(want.body)); got != want {
				t.Errorf("call %d: got %s, want %s", i, got, want)
			}
		}
	})
}

func TestCallsAreCountedAndLoggedInPlaceOfTheirRequest(t *testing.T) {
	h := start(t)
	calls := []string{callText("PUT", "/v1/kv/ks/a", "v"), callText("GET", "/v1/kv/ks/b", ""), callText("GET", "/v1/kv/ks/b?wait=1s", "")}
	dial(t, h.addr).sendCalls(calls, h.startWithin(time.Minute)).frames().want(map[int]int{0: 204, 1: 404, 2: handedBack})
	if log := h.log.String(); strings.Count(log, "msg=request ") != 2 || strings.Count(log, "route="+valuePattern) != 2 {
		t.Errorf("want a record for each of the first two calls, got:\n%s", log)
	}
	page := string(h.do(t, "GET", "/metrics", "").body)
	for _, sample := range []string{
		`requests_total{method="PUT",route="` + valuePattern + `",status="204"} 1`,
		`requests_total{method="GET",route="` + valuePattern + `",status="404"} 1`,
		`body_bytes_total{direction="in"} 1`, "coalesced_requests_total 1", "coalesced_calls_total 2", "calls_handed_back_total 1",
	} {
		if !strings.Contains(page, "\ndynamo_http_"+sample+"\n") {
			t.Errorf("the metrics lack %s", sample)
		}
	}
	if strings.Contains(page, `method="POST"`) {
		t.Error("the coalesced request is counted beside its calls")
	}
}

func TestEachCallIsAuthorized(t *testing.T) {
	h := start(t, func(o *Options) {
		o.Tokens = []config.Token{
			{Name: "eye", Token: "eye", Role: config.RoleRead},
			{Name: "other", Token: "other", Role: config.RoleWrite, Keyspaces: []string{"other"}},
		}
	})
	calls := []string{callText("GET", "/v1/kv/ks/a", ""), callText("PUT", "/v1/kv/ks/a", "v"), callText("DELETE", "/v1/kv/ks/a", "")}
	dial(t, h.addr).sendCalls(calls, h.startWithin(time.Minute), "Authorization: Bearer eye").frames().want(map[int]int{0: 404, 1: 403, 2: 403})
	dial(t, h.addr).sendCalls(calls).read("POST").problem(t, 401, "unauthorized")
	dial(t, h.addr).sendCalls(calls, "Authorization: Bearer other").read("POST").problem(t, 403, "forbidden")
	h.do(t, "POST", "/v1/kv/ks", emptyPutLine, "Authorization: Bearer eye").problem(t, 403, "forbidden")
}

func invalidCalls() map[string]string {
	return map[string]string{
		"other keyspace":   callText("GET", "/v1/kv/ks2/a", ""),
		"other route":      callText("GET", "/v1/cluster", ""),
		"nested":           callText("POST", "/v1/kv/ks", "", "Content-Type: "+schema.MediaCalls),
		"absolute target":  callText("GET", "http://x/v1/kv/ks/a", ""),
		"HEAD":             callText("HEAD", "/v1/kv/ks/a", ""),
		"own token":        callText("GET", "/v1/kv/ks/a", "", "Authorization: Bearer t"),
		"chunked":          "PUT /v1/kv/ks/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
		"two lengths":      callText("PUT", "/v1/kv/ks/a", "v", "Content-Length: 0"),
		"cut-off body":     strings.TrimSuffix(callText("PUT", "/v1/kv/ks/a", "vv"), "v"),
		"cut-off header":   "GET /v1/kv/ks/a HTTP/1.1\r\nHost: x\r\n",
		"very long header": callText("GET", "/v1/kv/ks/a", "", "A: "+strings.Repeat("a", config.DefaultLimits().MaxHeaderBytes)),
		"not HTTP":         emptyPutLine,
		"too many":         strings.Repeat(callText("GET", "/v1/kv/ks/a", ""), schema.MaxCalls),
	}
}

func TestInvalidCoalescedRequestRunsNoCall(t *testing.T) {
	h := start(t)
	h.kv.setBefore(func(_ context.Context, key []byte) error {
		t.Errorf("a call for %s has run", key)
		return nil
	})
	valid := callText("PUT", "/v1/kv/ks/first", "v")
	for name, text := range invalidCalls() {
		t.Run(name, func(t *testing.T) {
			dial(t, h.addr).sendCalls([]string{valid, text}, h.startWithin(time.Minute)).read("POST").problem(t, 400, "bad_request")
		})
	}
	dial(t, h.addr).sendCalls([]string{valid}, h.startWithin(0)+"x").read("POST").problem(t, 400, "bad_request")
	dial(t, h.addr).sendCalls([]string{valid, strings.Repeat(" ", schema.MaxCallsBytes)}).read("POST").problem(t, 413, "too_large")
}

func TestSlowCallDelaysNoOther(t *testing.T) {
	configure := func(o *Options) { o.Limits.ClientTimeout = time.Second }
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		h.kv.setBefore(func(_ context.Context, key []byte) error {
			d, err := time.ParseDuration(string(key))
			<-time.After(d)
			return err
		})
		calls := []string{callText("PUT", "/v1/kv/ks/20s?timeout=30s", "v"), callText("GET", "/v1/kv/ks/1s", ""), callText("PUT", "/v1/kv/ks/0s", "v")}
		began, w := time.Now(), connect()
		f := w.sendCalls(calls, h.startWithin(time.Second)).frames()
		for _, want := range []struct {
			index int
			after time.Duration
		}{{2, framesDelay}, {1, time.Second + framesDelay}, {0, 20 * time.Second}} {
			if index, _ := f.next(); index != want.index || time.Since(began) != want.after {
				t.Errorf("got call %d after %v, want %d after %v", index, time.Since(began), want.index, want.after)
			}
		}
		f.want(nil)
		w.send("%s", callText("GET", "/v1/kv/ks/0s", "")).read("GET").want(t, 200)
	})
}

func TestCallsThatAreHandedBack(t *testing.T) {
	var hasResumed atomic.Bool
	configure := func(o *Options) { o.ResumedWithin = func(time.Duration) bool { return hasResumed.Load() } }
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		w := connect()
		w.send("%s", callText("PUT", "/v1/kv/ks/large", strings.Repeat("v", maxCallResponseBytes+1))).read("PUT").want(t, 204)
		unsuitable := []string{
			callText("GET", "/v1/kv/ks/large", ""), callText("GET", "/v1/kv/ks/a?wait=1m", ""), callText("PUT", "/v1/kv/ks/a?return=value", "v"),
		}
		w.sendCalls(unsuitable, h.startWithin(time.Second)).frames().want(map[int]int{0: handedBack, 1: handedBack, 2: handedBack})

		calls := []string{callText("GET", "/v1/kv/ks/a", ""), callText("PUT", "/v1/kv/ks/a", "v"), callText("DELETE", "/v1/kv/ks/large", "")}
		onlyTheRead := map[int]int{0: 404, 1: handedBack, 2: handedBack}
		late := h.startWithin(time.Second)
		<-time.After(time.Second)
		w.sendCalls(calls, late).frames().want(onlyTheRead)
		w.sendCalls(calls).frames().want(onlyTheRead)
		w.sendCalls(calls, schema.HeaderStartBy+": other=99999999").frames().want(onlyTheRead)
		hasResumed.Store(true)
		w.sendCalls(calls, h.startWithin(time.Second)).frames().want(onlyTheRead)
		if len(h.kv.objects) != 1 {
			t.Errorf("got %d keys, want only the large one", len(h.kv.objects))
		}
		w.send("%s", callText("GET", "/v1/kv/ks/large", "")).read("GET").want(t, 200)
	})
}

func TestCallsAreLimited(t *testing.T) {
	configure := func(o *Options) {
		o.Limits.MaxConnections, o.Limits.MaxInflightRequests, o.Limits.MaxQueuedRequests = 4, 1, 0
	}
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		h.kv.setBefore(func(context.Context, []byte) error {
			<-time.After(time.Second)
			return nil
		})
		read := callText("GET", "/v1/kv/ks/a", "")
		first := connect().sendCalls([]string{read, read, read}).frames()
		for range 2 {
			_, resp := first.next()
			resp.problem(t, 503, "overloaded")
		}
		connect().sendCalls([]string{read, read}).frames().want(map[int]int{0: handedBack, 1: handedBack})

		// The call that has the slot outlasts its connection, and keeps the room until it ends.
		w := connect()
		_, resp := first.next()
		resp.want(t, 404)
		first.want(nil)
		w.sendCalls([]string{read, read}).frames().next()
		assert.OK(t, w.Close())
		<-time.After(2 * time.Second)
		if held, _ := h.slots.calls.Load(); held != 0 || h.budget.Reserved() != 0 {
			t.Errorf("%d calls and %d bytes are still reserved", held, h.budget.Reserved())
		}
	})
}

// hangingDisk hangs once its channel is closed.
type hangingDisk chan struct{}

func (d hangingDisk) Hung() error {
	select {
	case <-d:
		return &problem.Error{Code: problem.NotReady, Detail: "the disk hangs", Retryable: true}
	default:
		return nil
	}
}

func (hangingDisk) Withdrawn() error               { return nil }
func (d hangingDisk) BecomesSlow() <-chan struct{} { return d }

func TestBlockedCallIsAnsweredWhileTheDiskHangs(t *testing.T) {
	var disk hangingDisk
	configure := func(o *Options) {
		disk = make(hangingDisk)
		o.Disk = disk
	}
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		h.kv.setBefore(func(_ context.Context, key []byte) error {
			if string(key) == "blocked" {
				close(disk)
				<-time.After(10 * time.Second)
			}
			return nil
		})
		calls := []string{callText("PUT", "/v1/kv/ks/blocked?timeout=1s", "v"), callText("GET", "/v1/kv/ks/a", "")}
		began := time.Now()
		responses := connect().sendCalls(calls, h.startWithin(time.Second)).frames().want(map[int]int{0: 503, 1: 404})
		if p := responses[0].problem(t, 503, "not_ready"); p["maybe_stored"] != true || time.Since(began) > time.Second+3*overdueInterval {
			t.Errorf("got %v after %v, want maybe_stored soon after the timeout", p, time.Since(began))
		}
		<-time.After(10 * time.Second)
	})
}

func TestRequestWithoutCallsPausesInItsResponse(t *testing.T) {
	onVirtualTime(t, keepOptions, func(t *testing.T, h *testServer, connect func() *rawConn) {
		<-time.After(time.Second)
		began := time.Now()
		f := connect().sendCalls(nil).frames()
		_, err := f.r.ReadByte()
		if clock := f.Header.Get(schema.HeaderClock); err != nil || time.Since(began) != 0 || clock != h.clock.name+"=1000" {
			t.Errorf("got the first byte after %v, with the clock %s and the error %v", time.Since(began), clock, err)
		}
		if _, err := f.r.ReadByte(); !errors.Is(err, io.EOF) || time.Since(began) != schema.EmptyCallsPause {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func FuzzParseCalls(f *testing.F) {
	valid := callText("PUT", "/v1/kv/ks/a?w=1", "value", "If-Match: *") + callText("GET", "/v1/kv/ks/b", "")
	f.Add([]byte(valid))
	for _, text := range invalidCalls() {
		if len(text) < 1<<10 {
			f.Add([]byte(valid + text))
		}
	}
	s := start(f).Server
	f.Fuzz(func(t *testing.T, body []byte) {
		outer := &request{server: s, http: new(fasthttp.RequestCtx), keyspace: "ks", body: body}
		calls, err := outer.parseCalls()
		if err != nil {
			return
		}
		size := 0
		for _, x := range calls {
			x.group = &callGroup{outer: outer}
			size += len(x.header.RequestURI()) + x.source.Len()
			if x.parseHeaders() == nil && (x.resource.pattern != valuePattern || x.keyspace != "ks" || x.framing.length != x.source.Len()) {
				t.Errorf("accepted %s with %d of %d bytes", x.header.RequestURI(), x.source.Len(), x.framing.length)
			}
		}
		if len(calls) > schema.MaxCalls || size > len(body) {
			t.Errorf("got %d calls with %d bytes out of %d", len(calls), size, len(body))
		}
	})
}
