package sizes_test

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins"
	"dynamo/plugins/js"
	"dynamo/sim"
	"dynamo/tests/sizes/shapes"
)

const (
	keyspaceURL = "/v1/keyspaces/app"
	batchURL    = "/v1/kv/app"
)

// testNode is a node in this process, so that its allocations can be counted. It has the keyspace app. Its time is
// virtual: no request times out on a busy machine, and no background job runs during a measurement.
type testNode struct {
	t *testing.T
	*sim.Harness
	keys int
}

func withNode(t *testing.T, test func(*testNode)) {
	synctest.Test(t, func(t *testing.T) {
		file := sim.Config(1, 16)
		file.Limits.ResolverTimeout = time.Minute
		h := sim.NewHarness(t.Context(), t, sim.New(sim.Options{
			Config: file, Seed: 1, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
			ModuleCache: testenv.ModuleCache(), LawRounds: 1, Builtins: plugins.Module, JavaScript: js.Engine,
		}))
		defer h.Close()
		h.StartAll()
		n := &testNode{t: t, Harness: h}
		assert.OK(t, n.send("PUT", keyspaceURL, `{"conflict":"siblings","ancestors":true}`))
		test(n)
	})
}

// call sends a request, by default with a JSON body. header has names and values in turn. The error for a status
// from 400 to 499 is a shapes.Refusal.
func (n *testNode) call(method, target, body string, header ...string) (http.Header, []byte, error) {
	req, err := http.NewRequestWithContext(n.t.Context(), method, "http://n1"+target, strings.NewReader(body))
	assert.OK(n.t, err)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := n.Cluster.RoundTrip(req)
	assert.OK(n.t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode >= http.StatusInternalServerError:
		err = fmt.Errorf("%s %s: %s", method, target, answer)
	case resp.StatusCode >= http.StatusBadRequest:
		err = shapes.Refusal(answer)
	}
	return resp.Header, answer, err
}

func (n *testNode) send(method, target, body string, header ...string) error {
	_, _, err := n.call(method, target, body, header...)
	return err
}

// sending returns a function that calls send.
func (n *testNode) sending(method, target, body string, header ...string) func() error {
	return func() error { return n.send(method, target, body, header...) }
}

func (n *testNode) upload(mediaType, source string) error {
	return n.send("PUT", keyspaceURL+"/resolver", source, "Content-Type", mediaType)
}

// newKey returns the URL of a key without a value, below /v1/kv. It deletes the previous one, so that jobs which look at
// stored values see only one shape.
func (n *testNode) newKey() string {
	previous := fmt.Sprint("/app/k", n.keys)
	assert.OK(n.t, n.send("DELETE", "/v1/kv"+previous, "", "X-Dynamo-Context", n.context(previous)))
	n.keys++
	return fmt.Sprint("/app/k", n.keys)
}

// context returns the context of a read, whatever its status.
func (n *testNode) context(key string) string {
	header, _, _ := n.call("HEAD", "/v1/kv"+key+"?resolve=false", "")
	return header.Get("X-Dynamo-Context")
}

// writeConflict stores the first of the values, and then the others as concurrent changes of it.
func (n *testNode) writeConflict(key string, values []string) error {
	if err := n.send("PUT", "/v1/kv"+key, values[0]); err != nil {
		return err
	}
	contexts := []string{n.context(key), n.context(key)}
	for i, value := range values[1:] {
		if err := n.send("PUT", "/v1/kv"+key, value, "X-Dynamo-Context", contexts[i]); err != nil {
			return err
		}
	}
	return nil
}
