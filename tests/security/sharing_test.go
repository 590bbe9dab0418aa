package security

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
	"dynamo/tests/testissuer"
)

const sharingFile = `secret: a-secret-of-the-cluster-under-test
tokens:
  - {name: ops, token: ` + adminToken + `, role: admin}
  - {name: heavy, token: heavy-token, role: write}
  - {name: light, token: light-token, role: write}
keyspaces: [{name: notes, conflict: lww}]
issuers: [{name: app, key_file: grants.key, keyspaces: [notes]}]
`

func startWithLimits(t *testing.T, limits map[string]string) *cluster {
	c := newCluster(t, 1, sharingFile)
	c.Token = adminToken
	c.Limits = limits
	c.WriteFile()
	c.write("grants.key", issuerKey+"\n")
	c.Start()
	c.WaitReady()
	return c
}

// rawClient sends requests over one connection, which stays open until the test ends.
type rawClient struct {
	net.Conn
	reader *bufio.Reader
}

func (c *cluster) dial() rawClient {
	c.t.Helper()
	conn, err := net.Dial("tcp", c.Node("n1").HTTP)
	assert.OK(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	assert.OK(c.t, conn.SetDeadline(time.Now().Add(5*testcluster.Timeout)))
	return rawClient{conn, bufio.NewReader(conn)}
}

// open sends a request without a body, and reads the header of the response.
func (r rawClient) open(token, request string, headers ...string) (*http.Response, error) {
	headers = append(headers, "Host: localhost", "Content-Length: 0", "Authorization: Bearer "+token)
	if _, err := fmt.Fprintf(r, "%s HTTP/1.1\r\n%s\r\n\r\n", request, strings.Join(headers, "\r\n")); err != nil {
		return nil, err
	}
	return http.ReadResponse(r.reader, nil)
}

// send is like open, but reads the body too. It returns a failure as a response with status 0.
func (r rawClient) send(token, request string, headers ...string) response {
	resp, err := r.open(token, request, headers...)
	if err != nil {
		return response{body: err.Error()}
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return response{body: err.Error()}
	}
	return response{resp.StatusCode, resp.Header, string(body)}
}

func wantStatus(t *testing.T, description string, r response, status int) {
	t.Helper()
	if r.status != status {
		t.Fatalf("%s: status %d, want %d: %s", description, r.status, status, r.body)
	}
}

// wantAdmitted also accepts the errors that a stalled disk can cause after a request has been admitted.
func wantAdmitted(t *testing.T, r response, status int) {
	t.Helper()
	if r.status != http.StatusServiceUnavailable || strings.Contains(r.body, `"overloaded"`) {
		wantStatus(t, "the light user", r, status)
	}
}

// The node has no queue, so a request that finds no slot is refused at once, however fast the machine is.
func TestLightUserBesideAFlood(t *testing.T) {
	c := startWithLimits(t, map[string]string{"max_inflight_requests": "2", "max_queued_requests": "0"})
	light := c.dial()
	for _, key := range []string{"hot", "own"} {
		c.await(call{via: "n1", token: "light-token", request: "PUT /v1/kv/notes/" + key, header: map[string]string{"If-None-Match": "*"}}, 204)
	}

	ctx, stop := context.WithCancel(t.Context())
	var flood sync.WaitGroup
	defer flood.Wait()
	defer stop()
	var noRequestSlot, noQueueSlot atomic.Int64
	for i := range 12 {
		client := c.dial()
		flood.Go(func() {
			for ctx.Err() == nil {
				var r response
				if i%2 == 0 {
					r = client.send("heavy-token", "PUT /v1/kv/notes/hot", "If-Match: *")
				} else {
					r = client.send("heavy-token", fmt.Sprint("PUT /v1/kv/notes/k", i))
				}
				switch {
				case strings.Contains(r.body, "waiting for busy keys"):
					noQueueSlot.Add(1)
				case r.status == http.StatusServiceUnavailable:
					noRequestSlot.Add(1)
				case r.status != http.StatusNoContent:
					t.Errorf("the flood got status %d: %s", r.status, r.body)
					stop()
				}
			}
		})
	}

	// Go on until the flood has run into both limits. The deadline of the connection ends a flood that never does.
	for round := 0; ctx.Err() == nil; round++ {
		if round >= 20 && noRequestSlot.Load() > 0 && noQueueSlot.Load() > 0 {
			break
		}
		wantAdmitted(t, light.send("light-token", "GET /v1/kv/notes/own"), 200)
		wantAdmitted(t, light.send("light-token", "PUT /v1/kv/notes/own", "If-Match: *"), 204)
	}
}

func TestConnectionsAndWatchesAreShared(t *testing.T) {
	const connections, watchers = 24, 4
	c := startWithLimits(t, map[string]string{"max_connections": fmt.Sprint(connections), "max_watchers": fmt.Sprint(watchers)})
	grant := testissuer.PrefixGrant("notes", "read", "")
	c.await(call{via: "n1", token: "light-token", request: "GET /v1/watch/notes"}, 200)
	testcluster.Eventually(t, "the first watch ends", func() error {
		if n := c.Metric("n1", "dynamo_watchers"); n != 0 {
			return fmt.Errorf("%v watchers", n)
		}
		return nil
	})

	// One subject takes all watches. Another subject and a static token take one each from it.
	ended := make(chan struct{}, watchers)
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait) // after the connections are closed
	watch := func(token string, status int) *http.Response {
		t.Helper()
		resp, err := c.dial().open(token, "GET /v1/watch/notes")
		assert.OK(t, err)
		wantStatus(t, "watch", response{status: resp.StatusCode}, status)
		return resp
	}
	for range watchers {
		stream := watch(sign("greedy", grant), 200)
		readers.Go(func() {
			_, _ = io.Copy(io.Discard, stream.Body)
			ended <- struct{}{}
		})
	}
	watch(sign("greedy", grant), 503)
	watch(sign("modest", grant), 200)
	watch("light-token", 200)
	<-ended
	<-ended
	waitForOutput(t, c.Node("n1").Process, 0, "issuer app/greedy")

	// One token leaks connections until it is refused.
	for leaked := 0; c.dial().send("heavy-token", "GET /v1/kv/notes/k").status != http.StatusServiceUnavailable; leaked++ {
		if leaked > connections {
			t.Fatalf("%d connections were admitted", leaked)
		}
	}
	for _, path := range []string{"/healthz", "/readyz", "/metrics", "/v1/cluster"} {
		wantStatus(t, path, c.dial().send(adminToken, "GET "+path), 200)
	}
	wantStatus(t, "another token", c.dial().send("light-token", "GET /v1/kv/notes/k"), 404)
	waitForOutput(t, c.Node("n1").Process, 0, "token heavy/notes")
}

func TestWatchedKeysAreShared(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "96MiB")
	const shareBytes = 96 << 20 / 3
	c := startWithLimits(t, nil)
	c.await(call{via: "n1", token: "light-token", request: "GET /v1/watch/notes"}, 200)
	awaitWatchers := func(want int) {
		t.Helper()
		testcluster.Eventually(t, "the number of watchers", func() error {
			if n := c.Metric("n1", "dynamo_watchers"); n != float64(want) {
				return fmt.Errorf("%v watchers, want %d", n, want)
			}
			return nil
		})
	}
	grant := testissuer.PrefixGrant("notes", "read", "")
	var conns []rawClient
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait) // after the connections are closed
	ended := make(chan string, 1000)
	// watch reports whether the watch is admitted.
	watch := func(subject string, keys int) bool {
		t.Helper()
		var query strings.Builder
		for i := range keys {
			fmt.Fprintf(&query, "key=%04d-%03d&", len(conns), i)
		}
		conn := c.dial()
		conns = append(conns, conn)
		resp, err := conn.open(sign(subject, grant), "GET /v1/watch/notes?"+query.String())
		assert.OK(t, err)
		if resp.StatusCode != http.StatusOK {
			wantStatus(t, "watch", response{status: resp.StatusCode}, 503)
			return false
		}
		readers.Go(func() {
			_, _ = io.Copy(io.Discard, resp.Body)
			ended <- subject
		})
		return true
	}
	fill := func() (open int) {
		t.Helper()
		const least, most = shareBytes / 300_000, shareBytes / 200_000
		for open <= most && watch("greedy", 1000) {
			open++
		}
		if open < least || open > most {
			t.Fatalf("%d watches of 1,000 keys were admitted, want %d to %d", open, least, most)
		}
		return open
	}
	open := fill()
	waitForOutput(t, c.Node("n1").Process, 0, "the memory for watched keys is full (32 MiB")
	awaitWatchers(open)

	// The watch of a prefix lists no keys. Another subject takes the room of one watch.
	if !watch("greedy", 0) || !watch("modest", 1000) {
		t.Fatal("a watch within its share was refused")
	}
	if subject := <-ended; subject != "greedy" {
		t.Errorf("a watch of %s has ended", subject)
	}
	awaitWatchers(open + 1)
	waitForOutput(t, c.Node("n1").Process, 0, "memory for watched keys is full: ended a watch")

	for _, conn := range conns {
		assert.OK(t, conn.Close())
	}
	awaitWatchers(0)
	if again := fill(); again != open {
		t.Errorf("%d watches fit after all were closed, and %d before", again, open)
	}
}
