package security

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
	"dynamo/tests/testcluster"
)

// TestRotationUnderLoad follows docs/security.md: five nodes move to TLS, change their secret, and
// replace the CA and all certificates. No request may fail.
func TestRotationUnderLoad(t *testing.T) {
	const base = `secret_file: secret
tokens: [{name: ops, token: ops-token, role: admin}]
keyspaces: [{name: counters, conflict: siblings}]
`
	const oldSecret, newSecret = "the-old-secret-of-the-test-cluster", "the-new-secret-of-the-test-cluster"
	c := newCluster(t, 5, base)
	c.Token = "ops-token"
	c.write("secret", oldSecret+"\n")
	c.Start()
	c.WaitReady()
	load := startWorkload(c)
	defer load.stop()

	t.Log("move to TLS")
	c.run(true, "new CA", "dynamo certs -f cluster.yaml certs")
	c.run(true, "new CA", "dynamo certs -f cluster.yaml next")
	c.write("old-ca.pem", c.read("certs/ca.pem"))
	c.write("both.pem", c.read("certs/ca.pem")+c.read("next/ca.pem"))
	c.YAML = base + "tls: {dir: certs, peers: accept, http: accept}\n"
	c.WriteFile()
	load.restart(c.IDs()...)
	var err error
	c.TLS, err = certs.ClientConfig(filepath.Join(c.Dir, "both.pem"))
	assert.OK(c.t, err)
	load.use(c.IDs()...)
	c.YAML = base + "tls: {dir: certs}\n"
	c.WriteFile()
	load.restart(c.IDs()...)

	t.Log("change the secret")
	// Under lww, a context serves one write, so each step has a key of its own.
	keys, oldContexts := []string{"a", "b", "c"}, make([]string, 3)
	for i, key := range keys {
		oldContexts[i], err = c.Client("n1").Put(t.Context(), "default", key, nil, client.CallOptions{})
		assert.OK(c.t, err)
	}
	for i, secrets := range []string{oldSecret + "\n" + newSecret, newSecret + "\n" + oldSecret, newSecret} {
		c.logsAfter("secret_changed=true", func() { c.write("secret", secrets) }, c.Nodes...)
		load.progress()
		load.restart("n5") // so that there are handshakes with the reloaded secrets
		_, err := c.Client("n2").Put(t.Context(), "default", keys[i], nil, client.CallOptions{Context: oldContexts[i]})
		if secrets != newSecret {
			assert.OK(c.t, err)
		} else if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != "bad_context" {
			t.Errorf("context of the removed secret: %v, want bad_context", err)
		}
	}

	t.Log("replace the CA")
	const reloaded = "TLS certificate reloaded"
	c.logsAfter(reloaded, func() { c.write("certs/ca.pem", c.read("both.pem")) }, c.Nodes...)
	for i, n := range c.Nodes {
		c.logsAfter(reloaded, func() {
			for _, name := range []string{n.ID + ".pem", n.ID + "-key.pem"} {
				c.write("certs/"+name, c.read("next/"+name))
			}
		}, n)
		if i == 2 {
			load.restart("n1") // connects to nodes of both CAs
		}
	}
	c.logsAfter(reloaded, func() { c.write("certs/ca.pem", c.read("next/ca.pem")) }, c.Nodes...)
	load.restart("n2")

	for _, n := range c.Nodes {
		c.run(true, "is ready", "dynamo health --timeout 1m --ca next/ca.pem --endpoint "+n.URL())
		c.run(false, "unknown authority", "dynamo health --timeout 1m --ca old-ca.pem --endpoint "+n.URL())
		c.run(false, "use https://", "dynamo health --timeout 1m --endpoint http://"+n.HTTP)
	}
}

// workload increments one counter per worker. Requests rotate over the nodes and are never retried.
// As with a load balancer, a node is taken out of the rotation before it restarts.
type workload struct {
	*cluster
	stop       func()
	increments atomic.Int64
	// mu is held for reading during each increment.
	mu      sync.RWMutex
	clients []*client.Client
}

func startWorkload(c *cluster) *workload {
	w := &workload{cluster: c}
	w.use(c.IDs()...)
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	for worker := range 8 {
		wg.Go(func() {
			pace := time.Tick(25 * time.Millisecond)
			for n := 0; ctx.Err() == nil; n++ {
				if err := w.increment(fmt.Sprint("counter-", worker), n); err != nil {
					c.t.Errorf("worker %d, increment %d: %v", worker, n, err)
					return
				}
				w.increments.Add(1)
				<-pace
			}
		})
	}
	w.stop = func() {
		cancel()
		wg.Wait()
		c.t.Logf("%d requests", 2*w.increments.Load())
	}
	return w
}

// increment reads through one node and writes through another, so contexts move between nodes.
// Quorums are strict, so every read must return the previous write.
func (w *workload) increment(key string, want int) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	r := client.Request{Path: client.Path("kv", "counters", key), Query: map[string][]string{"sloppy": {"false"}}}
	if want > 0 {
		resp, err := w.clients[want%len(w.clients)].Do(w.t.Context(), r)
		if err != nil {
			return err
		}
		if string(resp.Body) != strconv.Itoa(want) {
			return fmt.Errorf("read %d %q", resp.Status, resp.Body)
		}
		r.Header = map[string][]string{client.HeaderContext: {resp.Header.Get(client.HeaderContext)}}
	}
	r.Method, r.Body = "PUT", []byte(strconv.Itoa(want+1))
	_, err := w.clients[(want+2)%len(w.clients)].Do(w.t.Context(), r)
	return err
}

// use sends all further requests to the given nodes.
func (w *workload) use(ids ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.clients = nil
	for _, id := range ids {
		w.clients = append(w.clients, w.Client(id))
	}
}

// progress waits for more requests to complete.
func (w *workload) progress() {
	w.t.Helper()
	target := w.increments.Load() + 50
	testcluster.Eventually(w.t, "progress", func() error {
		if w.t.Failed() {
			w.t.FailNow()
		}
		if w.increments.Load() < target {
			return errors.New("the workload is stuck")
		}
		return nil
	})
}

// restart restarts nodes one at a time, and waits after each until all nodes reach each other.
func (w *workload) restart(ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.use(slices.DeleteFunc(w.IDs(), func(other string) bool { return other == id })...)
		w.Stop(id)
		w.progress()
		w.Start(id)
		w.WaitReady(id)
		w.use(w.IDs()...)
		testcluster.Eventually(w.t, "reconnect after restarting "+id, func() error {
			for _, n := range w.Nodes {
				if got := int(w.Metric(n.ID, "dynamo_member_reachable")); got != len(w.Nodes) {
					return fmt.Errorf("%s reaches %d nodes", n.ID, got)
				}
			}
			return nil
		})
		w.progress()
	}
}
