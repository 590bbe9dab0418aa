// Package overload measures a node that gets more requests than it can serve. Run it with
// "make bench-overload". Start reading at TestOverload.
package overload

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var (
	phaseFlag  = flag.Duration("overload.phase", 0, "`duration` of each load, such as 10s; the run takes six times as long")
	bytesFlag  = flag.Int("overload.bytes", 32<<10, "`size` of the documents that the flood changes; a larger one lowers the capacity")
	procsFlag  = flag.Int("overload.procs", 1, "GOMAXPROCS of the node")
	binaryFlag = flag.String("overload.binary", "", "absolute `path` of the binary to measure (default: build this tree)")
)

const (
	// Each user has a token, and a keyspace of the same name with this many keys.
	keys = 256
	// lightRate is the light user's number of requests per second, and lightBytes the size of its documents.
	lightRate  = 100
	lightBytes = 256
	// capacityClients is the number of requests in progress while the capacity is measured.
	capacityClients = 16
)

const tokens = `tokens:
  - {name: ops, token: ops-token, role: admin}
  - {name: flood, token: flood-token, role: write, keyspaces: [flood]}
  - {name: light, token: light-token, role: write, keyspaces: [light]}
`

// TestOverload prints goodput and latency at multiples of a node's capacity, and their effect on another user.
//
// The generator shares the machine with the node, and could not send ten times as many cheap requests as the
// node serves. So the node gets one core, and each request of the flood is a small patch of a large document.
func TestOverload(t *testing.T) {
	if *phaseFlag <= 0 {
		t.Skip("run with make bench-overload")
	}
	c := startNode(t)
	createKeyspace(t, c, "flood", *bytesFlag)
	createKeyspace(t, c, "light", lightBytes)
	address := c.Nodes[0].HTTP
	flood := &user{address: address, request: func(n int) []byte { return patchRequest(address, "flood", n) }}
	light := &user{address: address, request: func(n int) []byte {
		if n%2 == 0 {
			return patchRequest(address, "light", n/2)
		}
		return getRequest(address, "light", n/2)
	}}

	capacity := measureCapacity(t, flood, light)
	phases := schedule(capacity)
	first, last := phases[0], phases[len(phases)-1]
	var users sync.WaitGroup
	users.Go(func() { flood.openLoop(phases, 1) })
	users.Go(func() { light.openLoop([]phase{{rate: lightRate, start: first.start, end: last.end}}, 2) })
	users.Wait()
	floodSamples := flood.finish()

	w := os.Stdout
	printf(w, "One node with GOMAXPROCS=%d and default limits shares %d cores with the generator.\n", *procsFlag, runtime.NumCPU())
	printf(w, "The flood patches one field in %d JSON documents of %d bytes, with builtin:json-merge.\n", keys, *bytesFlag)
	printf(w, "Capacity: %.0f requests per second, from %d clients in a closed loop, beside the light user.\n", capacity, capacityClients)
	printf(w, "Goodput counts successes within %v. Latencies are those of successes, from the time at which they were due.\n\n", deadline)
	printFlood(w, floodSamples, phases)
	usual := quantile(summarize(floodSamples, phases[1]).latencies, 0.5)
	if took, ok := recoveryTime(floodSamples, last, usual); ok {
		printf(w, "\nRecovery: from %v after the flood, no request failed, and the median latency was back below twice that at 0.5×.\n", took)
	} else {
		printf(w, "\nRecovery: none within %v.\n", last.end.Sub(last.start))
	}
	printf(w, "\nA light user with its own token sends %d requests per second: GETs and patches of %d bytes, in turn.\n\n", lightRate, lightBytes)
	printLight(w, light.finish(), phases)
}

// schedule returns the phases of the flood, which follow each other without a pause.
func schedule(capacity float64) []phase {
	var phases []phase
	start := time.Now()
	add := func(name string, factor float64, duration time.Duration) {
		end := start.Add(duration)
		phases = append(phases, phase{name: name, rate: factor * capacity, start: start, end: end})
		start = end
	}
	add("none", 0, *phaseFlag)
	add("0.5×", 0.5, *phaseFlag/2)
	add("1×", 1, *phaseFlag)
	add("3×", 3, *phaseFlag)
	add("10×", 10, *phaseFlag)
	add("0.5× afterwards", 0.5, *phaseFlag)
	return phases
}

// measureCapacity returns the number of requests per second of flood that the node serves beside light.
func measureCapacity(t *testing.T, flood, light *user) float64 {
	warm := time.Now().Add(*phaseFlag / 5)
	p := phase{start: warm, end: warm.Add(*phaseFlag / 2)}
	var users sync.WaitGroup
	users.Go(func() { flood.closedLoop(capacityClients, p.end) })
	users.Go(func() { light.openLoop([]phase{{rate: lightRate, start: time.Now(), end: p.end}}, 3) })
	users.Wait()
	light.finish()
	s := summarize(flood.finish(), p)
	if s.requests == 0 || s.outcomes[succeeded] < s.requests {
		t.Fatalf("%d of %d requests succeeded before any overload; lower -overload.bytes, or use an idle machine", s.outcomes[succeeded], s.requests)
	}
	return s.goodput
}

func startNode(t *testing.T) *testcluster.Cluster {
	binary := *binaryFlag
	if binary == "" {
		builder := &testcluster.Builder{}
		t.Cleanup(builder.Remove)
		binary = builder.Binary(t)
	}
	nodes := testcluster.Nodes(t, 1)
	nodes[0].Command = func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(name, args...)
		cmd.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", *procsFlag))
		return cmd
	}
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: nodes, DefaultTimeouts: true, YAML: tokens, Token: "ops-token"})
	c.Start()
	c.WaitReady()
	return c
}

// createKeyspace creates a keyspace with the resolver builtin:json-merge, and fills it with documents of a size.
func createKeyspace(t *testing.T, c *testcluster.Cluster, name string, bytes int) {
	for _, r := range []client.Request{
		{Method: http.MethodPut, Path: client.Path("keyspaces", name)},
		{Method: http.MethodPut, Path: client.Path("keyspaces", name, "resolver"), Query: map[string][]string{"builtin": {"json-merge"}}},
	} {
		assert.OK(t, c.Client().JSON(t.Context(), r, nil))
	}
	var document strings.Builder
	document.WriteString(`{"n":0`)
	for i := 0; document.Len() < bytes; i++ {
		fmt.Fprintf(&document, `,"field%05d":%d`, i, i)
	}
	document.WriteString("}")
	for i := range keys {
		c.Put("n1", name, fmt.Sprint(i), document.String(), client.CallOptions{ContentType: "application/json"})
	}
}

const requestHead = "%s /v1/kv/%s/%d HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %[2]s-token\r\n"

func getRequest(host, keyspace string, n int) []byte {
	return fmt.Appendf(nil, requestHead+"\r\n", http.MethodGet, keyspace, n%keys, host)
}

func patchRequest(host, keyspace string, n int) []byte {
	body := fmt.Sprintf(`{"n":%d}`, n)
	head := fmt.Appendf(nil, requestHead, http.MethodPatch, keyspace, n%keys, host)
	return fmt.Appendf(head, "Content-Type: application/merge-patch+json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}
