// Package clustertest runs simulated clusters for tests of commands. Use it inside synctest.Test.
package clustertest

import (
	"cmp"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/config"
	"dynamo/plugins"
	"dynamo/sim"
	"dynamo/sim/recorded"
)

// Cluster is a running simulated cluster. Its methods use node n1 and fail the test on errors.
type Cluster struct {
	*sim.Cluster
	t *testing.T
	h *sim.Harness
}

// Start starts a cluster. Clusters in one test need different seeds, which determine their disk ids.
func Start(t *testing.T, seed uint64, file *config.Cluster) *Cluster {
	t.Helper()
	return StartWith(t, sim.Options{Config: file, Seed: seed})
}

// StartWith is like Start, with further options. It sets those for time and resolvers.
func StartWith(t *testing.T, o sim.Options) *Cluster {
	t.Helper()
	return start(t, o, nil)
}

// Continue starts the cluster of a recording from its disks. Virtual time must have passed the recording's end.
func Continue(t *testing.T, r *recorded.Recording) *Cluster {
	t.Helper()
	file, err := config.Parse(r.Files[recorded.ClusterFile], config.Options{File: recorded.ClusterFile})
	assert.OK(t, err)
	return start(t, sim.Options{Config: file, Seed: 1}, r.Files)
}

// start starts a cluster whose disks have the given files.
func start(t *testing.T, o sim.Options, files map[string][]byte) *Cluster {
	t.Helper()
	o.Config.Limits.ResolverTimeout = time.Minute
	o.Logger, o.Now = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)), time.Now
	o.ModuleCache, o.LawRounds, o.Builtins = testenv.ModuleCache(), 1, plugins.Module
	h := sim.NewHarness(t.Context(), t, sim.New(o))
	t.Cleanup(h.Close)
	h.PlantFiles(o.Config, files)
	h.StartAll()
	h.Wait(5 * time.Second) // new nodes count as recovering until they have met
	return &Cluster{h.Cluster, t, h}
}

// Must fails the test if err is not nil.
func (c *Cluster) Must(err error) {
	c.t.Helper()
	c.h.Must(err)
}

// Client returns a client of one node.
func (c *Cluster) Client(id string) *client.Client { return c.clientOver(c.Cluster, id) }

func (c *Cluster) clientOver(transport http.RoundTripper, ids ...string) *client.Client {
	o := client.Options{HTTP: &http.Client{Transport: transport}, RetryTimeout: 5 * time.Second, AttemptTimeout: 45 * time.Second}
	for _, id := range ids {
		o.Endpoints = append(o.Endpoints, "http://"+id)
	}
	cl, err := client.New(o)
	c.Must(err)
	return cl
}

// Interceptor is a function that implements http.RoundTripper.
type Interceptor func(*http.Request) (*http.Response, error)

// RoundTrip calls f.
func (f Interceptor) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// Retrying returns a client of n1 and the other given nodes. Its requests go to intercept, or to the
// cluster if that is nil.
func (c *Cluster) Retrying(intercept Interceptor, others ...string) *client.Client {
	if intercept == nil {
		intercept = c.RoundTrip
	}
	return c.clientOver(intercept, append([]string{"n1"}, others...)...)
}

// Do sends a request with a JSON body and returns the response body.
func (c *Cluster) Do(method, path, body string) string {
	c.t.Helper()
	resp, err := c.Client("n1").Do(c.t.Context(), client.Request{
		Method: method, Path: path, Body: []byte(body), Header: http.Header{"Content-Type": {"application/json"}},
	})
	c.Must(err)
	return string(resp.Body)
}

// CreateKeyspace creates a keyspace with a conflict policy. The policy "sum" stands for exact
// merges that add up the field n.
func (c *Cluster) CreateKeyspace(name, policy string) {
	c.t.Helper()
	if policy != "sum" {
		c.Do("PUT", client.Path("keyspaces", name), `{"conflict":"`+policy+`"}`)
		return
	}
	c.Do("PUT", client.Path("keyspaces", name), `{"conflict":"siblings","ancestors":true}`)
	c.Do("PUT", client.Path("keyspaces", name, "resolver"), `{"n":"sum"}`)
}

// Get reads a key.
func (c *Cluster) Get(keyspace, key string) client.Value {
	c.t.Helper()
	v, err := c.Client("n1").Get(c.t.Context(), keyspace, key, client.CallOptions{})
	c.Must(err)
	return v
}

// Set replaces the value of a key. Several values are concurrent writes.
func (c *Cluster) Set(keyspace, key string, values ...string) {
	c.t.Helper()
	o := client.CallOptions{Context: c.Get(keyspace, key).Context}
	for _, v := range values {
		_, err := c.Client("n1").Put(c.t.Context(), keyspace, key, []byte(v), o)
		c.Must(err)
	}
}

// Dump returns all keys with their values. Siblings are sorted and joined with "|".
func (c *Cluster) Dump(keyspace string) map[string]string {
	c.t.Helper()
	dump := make(map[string]string)
	for after := ""; ; {
		page, err := c.Client("n1").List(c.t.Context(), keyspace, "", after, 1000)
		c.Must(err)
		for _, key := range page.Keys {
			v := c.Get(keyspace, key)
			var siblings []string
			for _, s := range v.Siblings {
				siblings = append(siblings, string(s.Value))
			}
			slices.Sort(siblings)
			dump[key] = string(v.Bytes) + strings.Join(siblings, "|")
		}
		after = page.Next
		if after == "" {
			return dump
		}
	}
}

// Expect compares a keyspace with a dump.
func (c *Cluster) Expect(keyspace string, want map[string]string) {
	c.t.Helper()
	got := c.Dump(keyspace)
	for key, value := range want {
		if v, ok := got[key]; !ok || v != value {
			c.t.Errorf("%s/%q = %.80q (found: %t), want %.80q", keyspace, key, v, ok, value)
		}
		delete(got, key)
	}
	if len(got) > 0 {
		c.t.Errorf("%s has unexpected keys: %.80q", keyspace, got)
	}
}
