package clients

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/tests/testcluster"
)

// shortTimeout is the drivers' timeout for commands with "via".
const shortTimeout = 500 * time.Millisecond

// proxy gives one client an endpoint for each node, and injects faults. Until n1 is killed, the
// other endpoints answer not_ready, so that the client is certain to be using n1.
type proxy struct {
	endpoints []string
	faults    chan string
	skipReads atomic.Bool // exempts reads from faults
	killing   atomic.Bool // keeps retries from succeeding before the kill
	killed    atomic.Bool
	awaitKill func()
	// needsStrict refuses the requests without sloppy=false.
	needsStrict atomic.Bool
	// expired has the tokens that get 401. The drivers' token functions append "#" and a number.
	expired sync.Map
}

func startProxy(t *testing.T, c *testcluster.Cluster, awaitKill func()) *proxy {
	p := &proxy{faults: make(chan string, 16), awaitKill: awaitKill}
	for _, n := range c.Nodes {
		node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.HTTP})
		node.ErrorLog = log.New(io.Discard, "", 0)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			bufferBody(r)
			if (n.ID != "n1" && !p.killed.Load()) || (n.ID == "n1" && p.killing.Load()) {
				refuse(w, http.StatusServiceUnavailable, "not_ready")
				return
			}
			if r.URL.Path == "/readyz" {
				node.ServeHTTP(w, r)
				return
			}
			if via, rest, _ := strings.Cut(r.URL.Path[1:], "/"); via != "v1" {
				r.URL.Path = "/" + rest
				delay(via, node, w, r)
				return
			}
			if _, expired := p.expired.Load(r.Header.Get("Authorization")); expired {
				refuse(w, http.StatusUnauthorized, "unauthorized")
				return
			}
			if p.needsStrict.Load() && r.URL.Query().Get("sloppy") != "false" {
				refuse(w, http.StatusBadRequest, "bad_request")
				return
			}
			p.inject(p.nextFault(r), node, w, r)
		}))
		t.Cleanup(server.Close)
		p.endpoints = append(p.endpoints, server.URL)
	}
	return p
}

// bufferBody reads a request's body into memory. The server closes the original one when the response begins. If
// httputil.ReverseProxy has not seen its end by then, it cuts the response off.
func bufferBody(r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the node refuses a short one
	r.Body = io.NopCloser(bytes.NewReader(body))
}

// delay serves the paths of command.Via. They are not faults, because on a busy machine a request can
// time out before it has taken its fault.
func delay(via string, node http.Handler, w http.ResponseWriter, r *http.Request) {
	if via == "slow" {
		<-time.After(2 * shortTimeout)
		node.ServeHTTP(w, r)
		return
	}
	if via == "stall" {
		w.Header().Set("X-Dynamo-Node", "n1")
		fmt.Fprintln(w, `{"status":204}`)
		_ = http.NewResponseController(w).Flush()
	}
	<-r.Context().Done()
}

func (p *proxy) nextFault(r *http.Request) (fault string) {
	if r.Method != http.MethodGet || !p.skipReads.Load() {
		select {
		case fault = <-p.faults:
		default:
		}
	}
	return fault
}

func (p *proxy) inject(fault string, node http.Handler, w http.ResponseWriter, r *http.Request) {
	if fault == "expired" {
		p.expired.Store(r.Header.Get("Authorization"), true)
		refuse(w, http.StatusUnauthorized, "unauthorized")
		return
	}
	authorization, _, _ := strings.Cut(r.Header.Get("Authorization"), "#")
	r.Header.Set("Authorization", authorization)
	switch fault {
	case "", "pass":
		node.ServeHTTP(w, r)
	case "lose", "502", "kill": // the node stores the write, but the client does not learn that
		p.killing.Store(fault == "kill")
		node.ServeHTTP(httptest.NewRecorder(), r.WithContext(context.WithoutCancel(r.Context())))
		if fault == "502" {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		if fault == "kill" {
			p.awaitKill()
			p.killed.Store(true)
			_ = r.Context().Value(http.ServerContextKey).(*http.Server).Close()
		}
		panic(http.ErrAbortHandler)
	case "cut": // the node runs a batch, but the response ends after the first result
		response := httptest.NewRecorder()
		node.ServeHTTP(response, r)
		first, _, _ := strings.Cut(response.Body.String(), "\n")
		w.Header().Set("X-Dynamo-Node", "n1")
		fmt.Fprintln(w, first)
	case "lose-first-line": // the first line of a batch fails, and the response is lost
		body, _ := io.ReadAll(r.Body)
		_, rest, _ := strings.Cut(string(body), "\n")
		changed := "{}\n" + rest
		r.Body, r.ContentLength = io.NopCloser(strings.NewReader(changed)), int64(len(changed))
		p.inject("lose", node, w, r)
	case "first-line-503": // the node runs a batch, but reports its first line as undecided
		response := httptest.NewRecorder()
		node.ServeHTTP(response, r)
		_, rest, _ := strings.Cut(response.Body.String(), "\n")
		w.Header().Set("X-Dynamo-Node", "n1")
		fmt.Fprint(w, `{"status":503,"code":"quorum_unmet","detail":"","maybe_stored":true}`, "\n", rest)
	case "first", "retry", "hour-old": // the request must have no age, a small one, or that of an hour
		if got := describeAge(r); got != fault {
			refuse(w, http.StatusBadRequest, "unexpected age: "+got)
			return
		}
		node.ServeHTTP(w, r)
	case "too-late":
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusConflict)
		fmt.Fprint(w, `{"status":409,"code":"retry_too_late","detail":"","maybe_stored":true}`)
	case "bad_context", "bad_request":
		refuse(w, http.StatusBadRequest, fault)
	case "429":
		w.WriteHeader(http.StatusTooManyRequests)
	case "majority-read":
		w.Header().Set("X-Dynamo-Quorum", "majority")
		fallthrough
	case "partial-read":
		w.Header().Set("X-Dynamo-Inexact", "partial")
		node.ServeHTTP(w, r)
	case "partial-line":
		w.Header().Set("X-Dynamo-Node", "n1")
		fmt.Fprintln(w, `{"status":404,"code":"not_found","detail":"","inexact":"partial"}`)
	case "partial-keys":
		response := httptest.NewRecorder()
		r.Header.Del("Accept-Encoding")
		node.ServeHTTP(response, r)
		w.Header().Set("X-Dynamo-Node", "n1")
		fmt.Fprint(w, strings.Replace(response.Body.String(), "{", `{"inexact":"partial",`, 1))
	case "partial-page":
		w.Header().Set("X-Dynamo-Node", "n1")
		fmt.Fprint(w, `{"keys":[],"next":null,"inexact":"partial"}`)
	case "proxy-413":
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	case "replacement":
		if r.Header.Get("X-Dynamo-Replace") != "true" {
			refuse(w, http.StatusBadRequest, "not a replacement")
			return
		}
		node.ServeHTTP(w, r)
	case "keep-sent":
		if r.Header.Get("X-Dynamo-Keep-Sent") != "true" {
			refuse(w, http.StatusBadRequest, "the attributes are not declared as sent")
			return
		}
		node.ServeHTTP(w, r)
	case "unconditional":
		if hasCondition(r) || r.Header.Get("X-Dynamo-Replace") != "" {
			refuse(w, http.StatusBadRequest, "not a plain write")
			return
		}
		node.ServeHTTP(w, r)
	case "with-condition", "without-condition":
		if hasCondition(r) != (fault == "with-condition") {
			refuse(w, http.StatusBadRequest, "not a write "+fault)
			return
		}
		node.ServeHTTP(w, r)
	case "quorum-read":
		if r.URL.Query().Get("r") != "quorum" {
			refuse(w, http.StatusBadRequest, "not a read of a majority")
			return
		}
		node.ServeHTTP(w, r)
	case "deleted", "deleted-lose": // another client deletes the key first
		other := httptest.NewRequestWithContext(r.Context(), http.MethodDelete, r.RequestURI, nil)
		other.Host = r.Host
		other.Header.Set("Authorization", authorization)
		node.ServeHTTP(httptest.NewRecorder(), other)
		_, then, _ := strings.Cut(fault, "-")
		p.inject(then, node, w, r)
	case "413":
		refuse(w, http.StatusRequestEntityTooLarge, "too_large")
	case "line-errors":
		w.Header().Set("X-Dynamo-Node", "n1")
		fmt.Fprintln(w, `{"status":503,"code":"quorum_unmet","detail":"","maybe_stored":true}`)
		fmt.Fprintln(w, `{"status":503,"code":"not_ready","detail":"","maybe_stored":false}`)
	case "marked-read":
		w.Header().Set("X-Dynamo-Inexact", "future-reason")
		w.Header().Set("X-Dynamo-Deferred", "2")
		node.ServeHTTP(w, r)
	case "marked-write": // also the response to an operation whose value is unknown
		w.Header().Set("X-Dynamo-Node", "n1")
		w.Header().Set("X-Dynamo-Inexact", "partial")
		w.Header().Set("X-Dynamo-Deferred", "1")
		w.WriteHeader(http.StatusNoContent)
	case "quorum_unmet", "overloaded", "not_ready":
		refuse(w, http.StatusServiceUnavailable, fault)
	case "disk_full":
		refuse(w, http.StatusInsufficientStorage, fault)
	case "changed": // another client changes the key first
		other := httptest.NewRequestWithContext(r.Context(), http.MethodPost, r.RequestURI, strings.NewReader(`{"add":{"n":7}}`))
		other.Host = r.Host
		other.Header.Set("Authorization", authorization)
		node.ServeHTTP(httptest.NewRecorder(), other)
		node.ServeHTTP(w, r)
	case "needs-context":
		if r.Header.Get("X-Dynamo-Context") == "" {
			refuse(w, http.StatusPreconditionRequired, "context_required")
			return
		}
		node.ServeHTTP(w, r)
	case "stale":
		refuse(w, http.StatusConflict, "stale_context")
	case "unvoted-412": // an earlier attempt may be the cause
		refuse(w, http.StatusPreconditionFailed, "precondition_failed")
	case "replay": // the first attempt's value is gone
		w.Header().Set("X-Dynamo-Node", "n1")
		w.Header().Set("Idempotent-Replayed", "true")
		w.WriteHeader(http.StatusNoContent)
	case "strip-meta": // as nginx does with some names
		maps.DeleteFunc(r.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "X-Dynamo-Meta-") })
		node.ServeHTTP(w, r)
	case "internal":
		refuse(w, http.StatusInternalServerError, "internal")
	case "login-page":
		fmt.Fprint(w, "<!doctype html><title>Sign in</title>")
	case "foreign-json": // as from a proxy's maintenance route
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"ok":true}`)
	case "foreign-204":
		w.WriteHeader(http.StatusNoContent)
	case "forbidden":
		refuse(w, http.StatusForbidden, fault)
	case "404":
		http.NotFound(w, r)
	case "wrong-path":
		r.URL.Path = "/v1" + r.URL.Path
		node.ServeHTTP(w, r)
	case "redirect":
		http.Redirect(w, r, r.RequestURI, http.StatusSeeOther)
	case "partial-snapshot", "reset":
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, ": comment\n\nevent: change\n", `data: {"key":"gone","etag":"x","deleted":false,"siblings":1,"value_base64":""}`, "\n\n")
		if fault == "reset" {
			fmt.Fprint(w, "event: ready\nid: old\ndata: {}\n\nevent: reset\nid:\ndata: {\"reason\":\"test\"}\n\n")
		}
	default:
		injectIntoWatch(fault, node, w, r)
	}
}

func hasCondition(r *http.Request) bool {
	return r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != ""
}

func describeAge(r *http.Request) string {
	header := r.Header.Get("X-Dynamo-Retry-Age")
	seconds, err := strconv.ParseUint(header, 10, 32)
	switch {
	case header == "":
		return "first"
	case err == nil && seconds < 600:
		return "retry"
	case err == nil && seconds >= 3600 && seconds < 4200:
		return "hour-old"
	}
	return header
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"status":%d,"code":%q,"detail":"injected"}`, status, code)
}
