package upgrade_test

import (
	"fmt"
	"net/http"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// The results of wantMergedDocument with the rules engine of release 0.3, and with the current one.
const (
	mergedBy03    = `{"count":3,"lines":["a","b","C"],"stock":{"milk":1,"tea":1}}`
	mergedByLater = `{"count":3,"lines":["A","b","C"],"stock":{"milk":1}}`
)

// uploadRules creates a keyspace if necessary, and uploads rules through a node. It returns once all
// nodes have compiled them.
func (c *cluster) uploadRules(via, keyspace string) {
	c.t.Helper()
	path := "/v1/keyspaces/" + keyspace
	var up schema.ResolverUpload
	testcluster.Eventually(c.t, "upload rules to "+keyspace, func() error {
		if err := c.Client(via).JSON(c.t.Context(), client.Request{Method: "PUT", Path: path, Body: []byte(`{"ancestors":true}`)}, nil); err != nil {
			return err
		}
		return c.Client(via).JSON(c.t.Context(), client.Request{
			Method: "PUT", Path: path + "/resolver", Body: []byte("count: sum\n"), Header: http.Header{"Content-Type": {"application/yaml"}},
		}, &up)
	})
	c.waitForMembers("the rules are loaded", func(info schema.ClusterInfo) bool {
		var status schema.ResolverStatus
		err := c.Client(info.Node).JSON(c.t.Context(), client.Request{Method: "GET", Path: path + "/resolver"}, &status)
		return err == nil && status.Loaded && status.Active != nil && status.Active.SHA256 == up.SHA256
	})
}

// wantMergedDocument makes concurrent changes that the releases merge differently, through two
// nodes, and checks the result on all of them. A keyspace stores the engine with its rules, so the
// result depends on the release that took the upload, not on the one that runs the merge.
func (c *cluster) wantMergedDocument(keyspace, key, want string) {
	c.t.Helper()
	put := func(id, value, token string) string {
		token, err := c.Client(id).Put(c.t.Context(), keyspace, key, []byte(value), client.CallOptions{Context: token, ContentType: "application/json", W: "all"})
		assert.OK(c.t, err)
		return token
	}
	base := put("n1", `{"count":0,"lines":["a","b","c"],"stock":{"tea":1}}`, "")
	put("n1", `{"count":1,"lines":["A","b","c"],"stock":null}`, base)
	put("n2", `{"count":2,"lines":["a","b","C"],"stock":{"milk":1,"tea":1}}`, base)
	for _, id := range c.IDs() {
		var got client.Value
		testcluster.Eventually(c.t, "the node merges", func() (err error) {
			if got, err = c.Client(id).Get(c.t.Context(), keyspace, key, client.CallOptions{R: "all"}); err == nil && got.ResolverError != "" {
				err = fmt.Errorf("resolver error %s", got.ResolverError)
			}
			return err
		})
		if string(got.Bytes) != want {
			c.t.Errorf("%s/%s via %s: got %s, want %s", keyspace, key, id, got.Bytes, want)
		}
	}
}
