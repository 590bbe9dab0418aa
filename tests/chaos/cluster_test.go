package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// Keyspace names. sets has a union resolver, plain returns siblings and newest is last-write-wins.
const (
	sets   = "sets"
	plain  = "plain"
	newest = "default"
)

const replication = 3

// builder holds the binary that the tests of this package share.
var builder testcluster.Builder

func TestMain(m *testing.M) {
	flag.Parse()
	if *raceFlag {
		builder.Flags = []string{"-race"}
	}
	defer builder.Remove()
	m.Run()
}

// binaryToTest returns the binary named by -chaos.binary, or builds one.
func binaryToTest(t testing.TB) string {
	t.Helper()
	if *binaryFlag != "" {
		return *binaryFlag
	}
	return builder.Binary(t)
}

// measuring reports whether a flag asked for a benchmark run, which needs an idle machine. Only
// such a run checks how long repairs take.
func measuring() bool { return *scenarioFlag || *distanceFlag }

// checkTimeout is the request timeout of the reads that check a healed cluster.
const checkTimeout = 20 * time.Second

// server is a node and its client. Only the nemesis starts, stops and pauses it.
type server struct {
	*testcluster.Node
	client *client.Client
	// once makes one attempt for each call, as the history of a storm assumes.
	once   *client.Client
	paused bool
	// outside is set while the node is not a member.
	outside atomic.Bool
}

// cluster is a cluster of real processes on a network that can be partitioned.
type cluster struct {
	*testcluster.Cluster
	servers []*server
	network network
	caFile  string // empty without TLS

	mu struct {
		sync.Mutex
		slowestStart time.Duration // longest time from start to readiness
	}
}

func newCluster(t testing.TB, binary, dir string, n int) *cluster {
	t.Helper()
	c := &cluster{}
	c.network = newNetwork(t, c, n)
	c.populate(t, binary, dir)
	return c
}

// populate creates a server for each address of the network and writes the cluster file.
func (c *cluster) populate(t testing.TB, binary, dir string) {
	t.Helper()
	module := filepath.Join(dir, "union.wasm")
	assert.OK(t, os.WriteFile(module, unionModule(), 0o600))
	const yaml = `insecure: true
keyspaces:
  - {name: %s, conflict: resolver, resolver: '%s'}
  - {name: %s, conflict: siblings}
`
	c.Cluster = testcluster.New(t, testcluster.Config{
		Binary:          binary,
		Name:            fmt.Sprint("chaos-", os.Getpid()),
		Dir:             dir,
		DefaultTimeouts: measuring(),
		YAML:            fmt.Sprintf(yaml, sets, module, plain),
	})
	for i, a := range c.network.addresses() {
		s := &server{Node: &testcluster.Node{ID: fmt.Sprint("n", i+1), Zone: c.network.zone(i), HTTP: a[0], Peer: a[1], Gossip: a[2]}}
		s.Command = func(name string, args ...string) *exec.Cmd { return c.network.command(s, name, args...) }
		c.Add(s.Node)
		c.servers = append(c.servers, s)
	}
	if *tlsFlag {
		c.caFile = c.EnableTLS()
	}
	for _, s := range c.servers {
		s.client = c.Client(s.ID)
		once, err := client.New(client.Options{Endpoints: []string{s.URL()}, Token: c.Token, TLS: c.TLS, RetryTimeout: -1})
		assert.OK(t, err)
		s.once = once
	}
}

func (c *cluster) server(id string) *server {
	return c.servers[slices.IndexFunc(c.servers, func(s *server) bool { return s.ID == id })]
}

// start starts a process and waits until it is ready.
func (c *cluster) start(ctx context.Context, s *server) error {
	began := time.Now()
	s.paused = false
	if err := s.Start(); err != nil {
		return err
	}
	if err := s.WaitLive(ctx); err != nil {
		return err
	}
	if err := c.network.reapplyCuts(ctx, s); err != nil {
		return err
	}
	if err := s.WaitReady(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.slowestStart = max(c.mu.slowestStart, time.Since(began))
	return nil
}

// getText returns the response body for a path outside /v1.
func (s *server) getText(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, testcluster.Timeout)
	defer cancel()
	r, err := s.client.Do(ctx, client.Request{Method: http.MethodGet, Path: path})
	if err != nil {
		return "", err
	}
	return string(r.Body), nil
}

func (c *cluster) pause(s *server) error {
	s.paused = true
	return s.Signal(syscall.SIGSTOP)
}

func (c *cluster) resume(s *server) error {
	s.paused = false
	return s.Signal(syscall.SIGCONT)
}

// startAll starts the members that are not running.
func (c *cluster) startAll(ctx context.Context) error {
	var wg sync.WaitGroup
	errs := make([]error, len(c.servers))
	for i, s := range c.members() {
		if !s.Running() {
			wg.Go(func() { errs[i] = c.start(ctx, s) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// command runs the dynamo binary.
func (c *cluster) command(ctx context.Context, args ...string) (stdout []byte, stderr string, err error) {
	var log bytes.Buffer
	cmd := exec.CommandContext(ctx, c.Binary, args...)
	cmd.Stderr = &log
	if stdout, err = cmd.Output(); err != nil {
		err = fmt.Errorf("dynamo %s: %w: %s", args[0], err, &log)
	}
	return stdout, log.String(), err
}

func (c *cluster) close() {
	c.Close()
	c.network.close()
}

// sumMetric sums the samples of a metric. If label is not empty, only samples with that label count.
func (s *server) sumMetric(ctx context.Context, name, label string) (float64, error) {
	body, err := s.getText(ctx, "/metrics")
	if err != nil {
		return 0, err
	}
	sum, _, err := testcluster.SumSamples(body, name+"{"+label+"}")
	return sum, err
}

// checkNoHints returns an error if any node still stores hints.
func (c *cluster) checkNoHints(ctx context.Context) error { return c.checkZero(ctx, "dynamo_hints") }

// checkZero returns an error unless a gauge is 0 on all members.
func (c *cluster) checkZero(ctx context.Context, gauge string) error {
	for _, s := range c.members() {
		n, err := s.sumMetric(ctx, gauge, "")
		if err != nil {
			return fmt.Errorf("%s: %w", s.ID, err)
		}
		if n > 0 {
			return fmt.Errorf("%s has %s %.0f, want 0", s.ID, gauge, n)
		}
	}
	return nil
}

// explanation is the part of the response to GET /v1/explain that the tests use.
type explanation struct {
	Replicas []struct {
		Node, Role string
		Reachable  bool
		Context    json.RawMessage
		Versions   []struct {
			Dots, Live json.RawMessage
			Time       time.Time
			Deleted    bool
			Size       int
			SHA256     string
		}
	}
	raw []byte
}

func (c *cluster) explain(ctx context.Context, keyspace, key string) (explanation, error) {
	var e explanation
	ctx, cancel := context.WithTimeout(ctx, testcluster.Timeout)
	defer cancel()
	members := c.members()
	r, err := members[len(key)%len(members)].client.Do(ctx, client.Request{
		Method: http.MethodGet, Path: client.Path("explain", keyspace, key), Query: url.Values{"timeout": {checkTimeout.String()}},
	})
	if err != nil {
		return e, err
	}
	e.raw = r.Body
	return e, json.Unmarshal(r.Body, &e)
}

// equal returns an error unless all primaries store the same versions and context.
func (e explanation) equal() error {
	var first string
	primaries := 0
	for _, r := range e.Replicas {
		if r.Role != "primary" {
			return fmt.Errorf("%s has role %s, want primary", r.Node, r.Role)
		}
		if !r.Reachable {
			return fmt.Errorf("%s is unreachable", r.Node)
		}
		b, err := json.Marshal([]any{r.Context, r.Versions})
		if err != nil {
			return err
		}
		primaries++
		if primaries == 1 {
			first = string(b)
		}
		if string(b) != first {
			return fmt.Errorf("%s holds %s, %s holds %s", e.Replicas[0].Node, first, r.Node, b)
		}
	}
	if primaries != replication {
		return fmt.Errorf("got %d primaries, want %d", primaries, replication)
	}
	return nil
}

func (e explanation) primaries() []string {
	var out []string
	for _, r := range e.Replicas {
		if r.Role == "primary" {
			out = append(out, r.Node)
		}
	}
	return out
}

// keyName is a key in its keyspace.
type keyName struct{ keyspace, key string }

// replicasEqual returns an error unless all replicas are identical. It compares partition checksums,
// or individual keys if the nodes do not expose checksums.
func (c *cluster) replicasEqual(ctx context.Context, keys []keyName) error {
	err := c.sumsEqual(ctx)
	if !isStatus(err, http.StatusNotFound) {
		return err
	}
	return parallel(keys, func(k keyName) error {
		e, err := c.explain(ctx, k.keyspace, k.key)
		if err == nil {
			err = e.equal()
		}
		if err != nil {
			return fmt.Errorf("%s/%s: %w", k.keyspace, k.key, err)
		}
		return nil
	})
}

func isStatus(err error, status int) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Status == status
}

// partitionSum summarizes one node's replica of a partition.
type partitionSum struct {
	Keyspace  string
	Partition int
	Count     int
	Sum       string
	// Sound is false while the checksum may be inaccurate.
	Sound bool
}

func (c *cluster) sumsEqual(ctx context.Context) error {
	type id struct {
		keyspace  string
		partition int
	}
	held := map[id]map[string]partitionSum{}
	for _, s := range c.members() {
		var body struct {
			Partitions []partitionSum
		}
		ctx, cancel := context.WithTimeout(ctx, testcluster.Timeout)
		err := s.client.JSON(ctx, client.Request{Method: http.MethodGet, Path: client.Path("debug", "partitions")}, &body)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", s.ID, err)
		}
		for _, p := range body.Partitions {
			k := id{p.Keyspace, p.Partition}
			if held[k] == nil {
				held[k] = map[string]partitionSum{}
			}
			held[k][s.ID] = p
		}
	}
	return compareSums(held)
}

func compareSums[K comparable](held map[K]map[string]partitionSum) error {
	if len(held) == 0 {
		return errors.New("no node has a partition")
	}
	for k, by := range held {
		var first partitionSum
		n := 0
		for id, p := range by {
			n++
			if n == 1 {
				first = p
			}
			if !p.Sound {
				return fmt.Errorf("partition %v: %s is not sure of its sum", k, id)
			}
			if p.Count != first.Count || p.Sum != first.Sum {
				return fmt.Errorf("partition %v: %s has %d keys with sum %s, another %d with %s", k, id, p.Count, p.Sum, first.Count, first.Sum)
			}
		}
		if n != replication && first.Count > 0 {
			return fmt.Errorf("partition %v: %d nodes have it", k, n)
		}
	}
	return nil
}

// parallel calls f for each item on a few goroutines. If any call fails, it returns one of the
// errors.
func parallel[T any](items []T, f func(T) error) error {
	const workers = 8
	var wg sync.WaitGroup
	errs := make([]error, workers)
	for w := range workers {
		wg.Go(func() {
			for i := w; i < len(items); i += workers {
				if errs[w] = f(items[i]); errs[w] != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
