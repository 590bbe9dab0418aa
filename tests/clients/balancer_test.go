package clients

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// balancer is one address for several nodes. Like a Kubernetes Service, it balances connections, not requests.
type balancer struct {
	url string
	// targets are the addresses of the next connections. The last one gets all further ones.
	targets atomic.Pointer[[]string]
}

func startBalancer(t *testing.T, target string) *balancer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	assert.OK(t, err)
	b := &balancer{url: "http://" + listener.Addr().String()}
	b.targets.Store(&[]string{target})
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			targets := *b.targets.Load()
			if len(targets) > 1 {
				b.targets.Store(new(targets[1:]))
			}
			running.Go(func() { forward(t, conn, targets[0]) })
		}
	})
	return b
}

// forward copies in both directions until one side closes its connection, or the test ends.
func forward(t *testing.T, conn net.Conn, target string) {
	var copying sync.WaitGroup
	defer copying.Wait()
	defer conn.Close()
	node, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer node.Close()
	ended := make(chan struct{}, 2)
	for _, ends := range [][2]net.Conn{{conn, node}, {node, conn}} {
		copying.Go(func() {
			_, _ = io.Copy(ends[0], ends[1])
			ended <- struct{}{}
		})
	}
	select {
	case <-ended:
	case <-t.Context().Done():
	}
}

// TestOneAddress starts with all connections and watches on n4, which then fails. The balancer notices that
// late, and gives n4 three more connections. The clients and nodes have their default timeouts. The unit
// tests of each client check the duration of such calls, on virtual time.
func TestOneAddress(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	for name, fail := range map[string]func(*testing.T, *testcluster.Cluster){
		"silent":   func(t *testing.T, c *testcluster.Cluster) { assert.OK(t, c.Node("n4").Pause()) },
		"isolated": isolate,
		"left":     decommission,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 4), DefaultTimeouts: true})
			defer c.Node("n4").Kill()
			withEachClient(t, func() { fail(t, c) }, func(t *testing.T, language string, awaitFailure func()) {
				runBehindBalancer(t, c, language, awaitFailure)
			})
		})
	}
}

// TestOneAddressWith64Callers has the failures of TestOneAddress, while all calls to n4 are coalesced.
func TestOneAddressWith64Callers(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := startCluster(t, testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 4), DefaultTimeouts: true})
	n4 := c.Node("n4")
	for _, step := range []struct {
		name       string
		fail, heal func()
	}{
		{"silent", func() { assert.OK(t, n4.Pause()) }, func() { assert.OK(t, n4.Signal(syscall.SIGCONT)) }},
		{"isolated", func() { isolate(t, c) }, func() { assert.OK(t, cutOff(t.Context(), c, func(int) bool { return false })) }},
		{"left", func() { decommission(t, c) }, func() {}},
	} {
		t.Log(step.name)
		c.WaitReady()
		b, jsBalancer := startBalancer(t, n4.HTTP), startBalancer(t, n4.HTTP)
		checkJS := startJSCallers(t, c, step.name, jsBalancer.url)
		callers := c.StartCallers(step.name, b.url)
		c.AwaitCoalescing("n4")
		step.fail()
		b.targets.Store(&[]string{n4.HTTP, n4.HTTP, c.Node("n1").HTTP})
		jsBalancer.targets.Store(&[]string{n4.HTTP, n4.HTTP, c.Node("n2").HTTP})
		c.AwaitCoalescing("n1")
		if *jsFlag != "" {
			c.AwaitCoalescing("n2")
		}
		step.heal()
		callers.Check()
		checkJS()
	}
}

func isolate(t *testing.T, c *testcluster.Cluster) {
	cut := client.Request{Method: http.MethodPut, Path: client.Path("debug", "cut"), Body: []byte(`{"nodes":["n1","n2","n3"]}`)}
	assert.OK(t, c.Client("n4").JSON(t.Context(), cut, nil))
}

func decommission(t *testing.T, c *testcluster.Cluster) {
	leave := client.Request{Method: http.MethodPost, Path: client.Path("cluster", "leave"), Body: []byte(`{"id":"n4"}`)}
	assert.OK(t, c.Client("n1").JSON(t.Context(), leave, nil))
	testcluster.Eventually(t, "the removal of n4", func() error {
		if resp, err := c.Client("n4").Do(t.Context(), client.Request{Path: "/readyz"}); err == nil {
			return fmt.Errorf("n4 is %s", resp.Body)
		}
		return nil
	})
}

func runBehindBalancer(t *testing.T, c *testcluster.Cluster, language string, awaitFailure func()) {
	failing := c.Node("n4").HTTP
	b := startBalancer(t, failing)
	run := startDriver(t, language, []string{b.url})
	expect := func(fields, want string) time.Duration {
		started := time.Now()
		command := fmt.Sprintf(`{"ks":"%s-exact","key":"k",%s}`, language, fields)
		if err := checkResult(run(command), want); err != nil {
			t.Fatalf("%s: %v", command, err)
		}
		return time.Since(started)
	}
	const addThree = `"op":"apply","value":"{\"add\":{\"n\":1}}","times":3`
	expect(addThree, `{}`)
	expect(`"op":"watch","new":true,"until":{"k":"{\"n\":3}"}`, `{}`)

	// The batch has a client of its own, which has not noticed the failure from another call.
	batchBalancer := startBalancer(t, failing)
	runBatch := startDriver(t, language, []string{batchBalancer.url})
	batch := fmt.Sprintf(`{"ks":"%s-exact","op":"batch","items":[{"op":"apply","key":"k","value":"{\"add\":{\"n\":1}}"}]}`, language)

	awaitFailure()
	batchBalancer.targets.Store(&[]string{failing, failing, c.Node("n1").HTTP})
	b.targets.Store(&[]string{failing, failing, c.Node("n1").HTTP, failing, c.Node("n2").HTTP})
	slowest := max(
		expect(addThree, `{}`),
		expect(`"op":"get","times":3`, `{"value":"{\"n\":6}"}`),
		expect(`"op":"update"`, `{}`),
		expect(`"op":"batch","items":[{"op":"get","key":"k"}]`, `{"failed":false}`),
		expect(`"op":"scan"`, `{"entries":["k={\"n\":7}"]}`),
	)
	resumed := expect(`"op":"watch","until":{"k":"{\"n\":7}"}`, `{}`)
	t.Logf("the slowest call took %v, and the watch %v more", slowest, resumed)

	started := time.Now()
	assert.OK(t, checkResult(runBatch(batch), `{"failed":false}`))
	t.Logf("the batch took %v", time.Since(started))
	expect(`"op":"get"`, `{"value":"{\"n\":8}"}`)
}
