package chaos

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

const (
	scenarioValueBytes = 1024
	scenarioClients    = 48
	// catchUpLimit bounds the time to convergence after nodes were down, and refillLimit after a
	// node lost its disk.
	catchUpLimit = 30 * time.Second
	refillLimit  = 60 * time.Second
)

// TestScenarios measures recovery from outages. It uses few keys unless -chaos.scenarios is set.
func TestScenarios(t *testing.T) {
	t.Parallel()
	keys := 500
	if *scenarioFlag {
		keys = *keysFlag
	}
	binary := binaryToTest(t)
	t.Logf("%d keys", keys)
	for name, play := range map[string]func(*scenario){
		"two nodes are down during writes": (*scenario).twoNodesDown,
		"a node loses its disk":            (*scenario).oneNodeWiped,
	} {
		t.Run(name, func(t *testing.T) {
			if !*scenarioFlag {
				t.Parallel() // the small runs do not saturate the machine
			}
			dir, err := os.MkdirTemp("", "dynamo-scenario-")
			assert.OK(t, err)
			c := newCluster(t, binary, dir, 5)
			defer func() {
				c.close()
				if t.Failed() {
					t.Logf("data and logs of the nodes are in %s", dir)
					return
				}
				if err := os.RemoveAll(dir); err != nil {
					t.Error(err)
				}
			}()
			assert.OK(t, c.startAll(t.Context()))
			play(&scenario{t: t, c: c, keys: keys})
		})
	}
}

type scenario struct {
	t    *testing.T
	c    *cluster
	keys int
}

func (s *scenario) key(i int) string { return fmt.Sprintf("key-%07d", i) }

// value returns a deterministic, incompressible value for key i.
func (s *scenario) value(i int) []byte {
	r := rand.New(rand.NewPCG(1, uint64(i)))
	var b []byte
	for len(b) < scenarioValueBytes {
		b = binary.LittleEndian.AppendUint64(b, r.Uint64())
	}
	return b
}

// write writes each key once with W=2 from concurrent clients. Any error fails the test.
func (s *scenario) write(ctx context.Context) {
	s.t.Helper()
	var endpoints []string
	for _, n := range s.c.servers {
		endpoints = append(endpoints, n.URL())
	}
	began := time.Now()
	var wg sync.WaitGroup
	var failed struct {
		sync.Mutex
		errs []error
	}
	for w := range scenarioClients {
		wg.Go(func() {
			c, err := client.New(client.Options{Endpoints: endpoints, TLS: s.c.TLS, FailFast: true})
			if err != nil {
				s.t.Error(err)
				return
			}
			for i := w; i < s.keys; i += scenarioClients {
				ctx, cancel := context.WithTimeout(ctx, testcluster.Timeout)
				_, err := c.Put(ctx, plain, s.key(i), s.value(i), client.CallOptions{W: "2"})
				cancel()
				if err != nil {
					failed.Lock()
					failed.errs = append(failed.errs, fmt.Errorf("%s: %w", s.key(i), err))
					failed.Unlock()
				}
			}
		})
	}
	wg.Wait()
	took := time.Since(began)
	s.t.Logf("%d writes of %d bytes at W=2 by %d clients in %.1f s (%.0f/s), %d failed", s.keys, scenarioValueBytes, scenarioClients,
		took.Seconds(), float64(s.keys)/took.Seconds(), len(failed.errs))
	for i, err := range failed.errs {
		if i < 5 {
			s.t.Error(err)
		}
	}
}

func (s *scenario) names() []keyName {
	var out []keyName
	for i := range s.keys {
		out = append(out, keyName{plain, s.key(i)})
	}
	return out
}

// waitConverged waits until all replicas are equal and no hints remain. It triggers no read repair.
func (s *scenario) waitConverged(ctx context.Context, since time.Time, limit time.Duration, what string) {
	s.t.Helper()
	// Wait past the limit, so that a failure can report the actual time.
	err := testcluster.Poll(ctx, 5*limit, func(ctx context.Context) error {
		if err := s.c.replicasEqual(ctx, s.names()); err != nil {
			return err
		}
		return s.c.checkNoHints(ctx)
	})
	took := time.Since(since)
	if err != nil {
		s.t.Fatalf("%s: replicas did not converge: %v", what, err)
	}
	s.t.Logf("%s: all replicas are equal after %.1f s", what, took.Seconds())
	if measuring() && took > limit {
		s.t.Errorf("%s: convergence took %v, want at most %v", what, took, limit)
	}
}

// verify reads a sample of the keys through each of their primaries with R=1.
func (s *scenario) verify(ctx context.Context) {
	s.t.Helper()
	var sample []int
	for i := 0; i < s.keys; i += max(1, s.keys/2000) {
		sample = append(sample, i)
	}
	assert.OK(s.t, parallel(sample, func(i int) error {
		e, err := s.c.explain(ctx, plain, s.key(i))
		if err != nil {
			return err
		}
		if err := e.equal(); err != nil {
			return fmt.Errorf("%s: %w", s.key(i), err)
		}
		for _, id := range e.primaries() {
			v, err := s.c.server(id).once.Get(ctx, plain, s.key(i), client.CallOptions{R: "1"})
			if err != nil {
				return fmt.Errorf("%s via %s: %w", s.key(i), id, err)
			}
			if !bytes.Equal(v.Bytes, s.value(i)) {
				return fmt.Errorf("%s via %s: got a wrong value (%d bytes, %d siblings)", s.key(i), id, len(v.Bytes), len(v.Siblings))
			}
		}
		return nil
	}))
}

func (s *scenario) twoNodesDown() {
	ctx := s.t.Context()
	down := []*server{s.c.servers[1], s.c.servers[3]}
	for _, n := range down {
		n.Kill()
	}
	s.write(ctx)
	began := time.Now()
	assert.OK(s.t, s.c.startAll(ctx))
	s.t.Logf("both nodes are ready after %.1f s", time.Since(began).Seconds())
	s.waitConverged(ctx, began, catchUpLimit, "after the return of two nodes")
	s.verify(ctx)
}

func (s *scenario) oneNodeWiped() {
	ctx := s.t.Context()
	s.write(ctx)
	s.waitConverged(ctx, time.Now(), catchUpLimit, "after the load")
	lost := s.c.servers[2]
	lost.Kill()
	assert.OK(s.t, os.RemoveAll(lost.DataDir))
	began := time.Now()
	assert.OK(s.t, s.c.start(ctx, lost))
	s.t.Logf("the node is ready after %.1f s", time.Since(began).Seconds())
	s.waitConverged(ctx, began, refillLimit, "after the loss of a disk")
	s.verify(ctx)
}
