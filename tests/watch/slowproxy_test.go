package watch

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

// mockNodes answer at the addresses of a cluster that does not run. n2 can report that it is slow.
type mockNodes struct {
	isSlow atomic.Bool
	// held gets the ID of each node that has a request for /hold, which lasts until released is closed.
	held     chan string
	released chan struct{}
}

func (m *mockNodes) serve(t *testing.T, c cluster, id string, withTLS bool) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hold" {
			m.held <- id
			select {
			case <-m.released:
			case <-t.Context().Done():
			}
		}
		w.Header().Set(client.HeaderNode, id)
		if id == "n2" && m.isSlow.Load() {
			w.Header().Set("X-Dynamo-Slow", "true")
			if r.URL.Query().Get("quorum") == "majority" {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}
		_, _ = io.WriteString(w, id) // the reader reports a failure
	}))
	t.Cleanup(server.Close)
	assert.OK(t, server.Listener.Close())
	var err error
	server.Listener, err = net.Listen("tcp", c.Node(id).HTTP)
	assert.OK(t, err)
	if !withTLS {
		server.Start()
		return
	}
	certificate, err := tls.LoadX509KeyPair(filepath.Join(c.Dir, "certs", id+".pem"), filepath.Join(c.Dir, "certs", id+"-key.pem"))
	assert.OK(t, err)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	server.StartTLS()
}

func TestProxiesLeaveSlowNodeAndReturn(t *testing.T) {
	page := string(readFile(t, proxiesPage))
	for _, p := range printedProxies() {
		if p.heading == "nginx" {
			continue // it has no health checks
		}
		t.Run(p.heading, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			ca := c.EnableTLS()
			nodes := &mockNodes{held: make(chan string), released: make(chan struct{})}
			for _, id := range []string{"n1", "n2", "n3"} {
				nodes.serve(t, c, id, p.passesTLS)
			}
			address := ports.Free(t, 1)[0]
			section, settings := c.printedSettings(t, page, p.heading, address)
			startProxy(t, p.command, p.mainFile(section, settings, address))
			f := front{cluster: c, url: "https://" + address, ca: ca}
			f.connect(t)
			f.awaitUseOfN2(t, true)

			// Each node gets a request, so that none is preferred for having the fewest.
			var inProgress sync.WaitGroup
			for holders := map[string]bool{}; len(holders) < 3; holders[<-nodes.held] = true {
				inProgress.Go(func() {
					if _, err := f.get(t, "/hold"); err != nil && !p.passesTLS {
						t.Errorf("a request in progress has failed: %v", err)
					}
				})
			}
			nodes.isSlow.Store(true)
			f.awaitUseOfN2(t, false)
			close(nodes.released)
			inProgress.Wait()
			nodes.isSlow.Store(false)
			f.awaitUseOfN2(t, true)
		})
	}
}

// awaitUseOfN2 sends enough requests to meet each node, even if the proxy chooses at random.
func (f *front) awaitUseOfN2(t *testing.T, want bool) {
	testcluster.Eventually(t, fmt.Sprint("n2 gets requests: ", want), func() error {
		var nodes []string
		for range 40 {
			resp, err := f.get(t, "/v1/kv/latest/k")
			if err != nil {
				return err
			}
			nodes = append(nodes, resp.Header.Get(client.HeaderNode))
		}
		if answered := strings.Join(nodes, " "); strings.Contains(answered, "n2") != want {
			return errors.New("the responses came from " + answered)
		}
		return nil
	})
}
