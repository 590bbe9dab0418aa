package measure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// healthTimeout bounds the wait until all nodes have caught up, which takes long after a large import.
const healthTimeout = 10 * time.Minute

// incidentStore is a store whose processes can be interrupted. Node i is process i of its cluster.
type incidentStore interface {
	store
	nodes() *cluster
	// healthURL answers 200 if a node serves requests and has caught up with the others.
	healthURL(node int) string
}

// leaderStore is a store in which one node orders all writes.
type leaderStore interface {
	leader(ctx context.Context) (node int, err error)
}

func (s *dynamoStore) healthURL(node int) string {
	return "http://" + s.http[node] + "/readyz?quorum=true&synced=true"
}

func (s *etcdStore) healthURL(node int) string { return s.urls[node] + "/health" }
func (s *natsStore) healthURL(node int) string { return "http://" + s.monitors[node] + "/healthz" }

// awaitHealth waits until each node has caught up.
func awaitHealth(ctx context.Context, s incidentStore) error {
	for node := range s.nodes().nodeCount() {
		if err := s.nodes().awaitPage(ctx, healthTimeout, s.healthURL(node)); err != nil {
			return err
		}
	}
	return nil
}

// awaitPage waits until a URL answers 200.
func (c *cluster) awaitPage(ctx context.Context, timeout time.Duration, url string) error {
	return c.readyWithin(ctx, timeout, func(ctx context.Context) error {
		_, err := getPage(ctx, url)
		return err
	})
}

// leader waits until a member has been elected. Some may still be starting.
func (s *etcdStore) leader(ctx context.Context) (node int, err error) {
	err = s.ready(ctx, func(ctx context.Context) error {
		for node = range s.urls {
			isLeader, err := sumMetric(ctx, s.urls[node], "etcd_server_is_leader")
			if err != nil || isLeader == 1 {
				return err
			}
		}
		return errors.New("etcd has no leader")
	})
	return node, err
}

// leader returns that of the bucket's stream.
func (s *natsStore) leader(ctx context.Context) (node int, err error) {
	err = s.configure(ctx, func(ctx context.Context, js jetstream.JetStream) error {
		stream, err := js.Stream(ctx, "KV_"+natsBucket)
		if err != nil {
			return err
		}
		_, err = fmt.Sscanf(stream.CachedInfo().Cluster.Leader, "s%d", &node)
		return err
	})
	return node, err
}

// requestCounts has the number of client requests that each node has answered.
type requestCounts [maxNodes]int

// requestsSince subtracts earlier counts from the current ones. No node must have restarted in between.
func (s *dynamoStore) requestsSince(ctx context.Context, earlier requestCounts) (counts requestCounts, err error) {
	for node := range s.nodeCount() {
		total, err := sumMetric(ctx, "http://"+s.http[node], "dynamo_keyspace_requests_total")
		if err != nil {
			return counts, err
		}
		counts[node] = int(total) - earlier[node]
	}
	return counts, nil
}

// sumMetric adds up all series of one of a server's Prometheus metrics.
func sumMetric(ctx context.Context, server, name string) (sum float64, err error) {
	page, err := getPage(ctx, server+"/metrics")
	if err != nil {
		return 0, err
	}
	for line := range strings.SplitSeq(page, "\n") {
		if !strings.HasPrefix(line, name+" ") && !strings.HasPrefix(line, name+"{") {
			continue
		}
		value, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
		if err != nil {
			return 0, fmt.Errorf("metric %s: %w", name, err)
		}
		sum += value
	}
	return sum, nil
}

// getPage returns the body of a response with status 200.
func getPage(ctx context.Context, url string) (string, error) {
	const maxPageBytes = 16 << 20
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	request.Close = true // an idle connection could delay a graceful shutdown
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxPageBytes))
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %s", url, response.Status, lastLine(body))
	}
	return string(body), err
}
