package testcluster

import (
	"fmt"
	"strconv"
	"strings"

	"dynamo/client"
)

// Put writes a key through a node, and returns the context of the write.
func (c *Cluster) Put(id, keyspace, key, value string, o client.CallOptions) string {
	c.t.Helper()
	token, err := c.Client(id).Put(c.t.Context(), keyspace, key, []byte(value), o)
	if err != nil {
		c.t.Fatalf("put %s/%s via %s: %v", keyspace, key, id, err)
	}
	return token
}

// Get reads a key through a node.
func (c *Cluster) Get(id, keyspace, key string, o client.CallOptions) client.Value {
	c.t.Helper()
	v, err := c.Client(id).Get(c.t.Context(), keyspace, key, o)
	if err != nil {
		c.t.Fatalf("get %s/%s via %s: %v", keyspace, key, id, err)
	}
	return v
}

// GetMerged reads a key through a node, and retries while the response has siblings. A slow node
// reports ready before it has compiled its resolvers, and returns siblings until then.
func (c *Cluster) GetMerged(id, keyspace, key string) (v client.Value) {
	c.t.Helper()
	Eventually(c.t, fmt.Sprintf("merge %s/%s via %s", keyspace, key, id), func() error {
		v = c.Get(id, keyspace, key, client.CallOptions{})
		if len(v.Siblings) > 0 {
			return fmt.Errorf("%d siblings: %s %s", len(v.Siblings), v.ResolverError, v.ResolverMessage)
		}
		return nil
	})
	return v
}

// Metric returns the sum of a node's samples that match selector; see [SumSamples]. It fails the test if
// there is none, so that a misspelled name does not read as 0.
func (c *Cluster) Metric(id, selector string) float64 {
	c.t.Helper()
	resp, err := c.Client(id).Do(c.t.Context(), client.Request{Method: "GET", Path: "/metrics"})
	if err != nil {
		c.t.Fatalf("metrics of %s: %v", id, err)
	}
	sum, samples, err := SumSamples(string(resp.Body), selector)
	if err != nil {
		c.t.Fatalf("metrics of %s: %v", id, err)
	}
	if samples == 0 {
		c.t.Fatalf("%s has no metric %s", id, selector)
	}
	return sum
}

// TotalMetric is like Metric, but adds up all nodes.
func (c *Cluster) TotalMetric(selector string) (sum float64) {
	c.t.Helper()
	for _, n := range c.Nodes {
		sum += c.Metric(n.ID, selector)
	}
	return sum
}

// SumSamples returns the sum and the number of the samples on a page of metrics that match selector. A
// selector is the name of a metric, optionally with one label: dynamo_peer_bytes_total{direction="out"}.
func SumSamples(page, selector string) (sum float64, samples int, err error) {
	name, label, _ := strings.Cut(strings.TrimSuffix(selector, "}"), "{")
	for line := range strings.Lines(page) {
		hasName := strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{")
		hasLabel := label == "" || strings.Contains(line, "{"+label) || strings.Contains(line, ","+label)
		if !hasName || !hasLabel {
			continue
		}
		fields := strings.Fields(line)
		value, err := strconv.ParseFloat(fields[len(fields)-1], 64)
		if err != nil {
			return 0, 0, fmt.Errorf("sample %q: %w", line, err)
		}
		sum += value
		samples++
	}
	return sum, samples, nil
}
