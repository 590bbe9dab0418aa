package upgrade_test

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// Release 0.2 knows neither Mint nor ReadMany. With five nodes, every batch needs both.
func TestBatchesInMixedCluster(t *testing.T) {
	const keys = 60
	current := builder.Binary(t)
	previous, nodes := releaseBinary(t, release02), testcluster.Nodes(t, 5)
	nodes[0].Binary, nodes[1].Binary = current, current
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{
		Binary: previous, Nodes: nodes, YAML: "keyspaces:\n  - {name: notes, conflict: siblings}\n",
	})}
	c.Start()
	c.WaitReady()
	batch := func(via, fields string, status int) error {
		var body []byte
		for i := range keys {
			body = fmt.Appendf(body, `{"key":"k%d",%s}`+"\n", i, fields)
		}
		resp, err := c.Client(via).Do(t.Context(), client.Request{
			Method: "POST", Path: "/v1/kv/notes", Query: map[string][]string{"r": {"all"}, "sloppy": {"false"}},
			Header: http.Header{"Content-Type": {"application/x-ndjson"}}, Body: body,
		})
		if err == nil && bytes.Count(resp.Body, fmt.Appendf(nil, `"status":%d`, status)) != keys {
			err = fmt.Errorf("%s via %s: want status %d in all lines of\n%s", fields, via, status, resp.Body)
		}
		return err
	}
	for _, id := range c.IDs() {
		testcluster.Eventually(t, "all replicas answer reads", func() error { return batch(id, `"op":"get"`, 404) })
	}
	for _, via := range [][2]string{{"n1", "n3"}, {"n4", "n2"}} {
		assert.OK(c.t, batch(via[0], `"op":"put","value_base64":"QQ=="`, 204))
		assert.OK(c.t, batch(via[1], `"op":"get"`, 200))
		assert.OK(c.t, batch(via[1], `"op":"delete"`, 204))
		assert.OK(c.t, batch(via[0], `"op":"get"`, 404))
	}
}
