package upgrade_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
	"dynamo/tests/testissuer"
)

// The node that receives a request does everything for grants, so they work through it whatever the other
// nodes run, and keep a downgrade possible.
func TestGrantsInMixedCluster(t *testing.T) {
	const key = "0123456789abcdef0123456789abcdef"
	current, previous := builder.Binary(t), releaseBinary(t, release04)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{
		Binary: previous, Nodes: testcluster.Nodes(t, 3),
		Token: "ops-token", YAML: "tokens: [{name: ops, token: ops-token, role: admin}]\n",
	})}
	c.Start()
	c.WaitReady()
	c.createKeyspace()
	c.Stop("n1")
	c.YAML += "issuers: [{name: app, key: " + key + ", keyspaces: [stock]}]\n"
	c.WriteFile()
	c.Node("n1").Binary = current
	c.Start("n1")
	c.WaitReady()
	c.waitUntilComplete()

	connect := func(via, subject string) *client.Client {
		claims := testissuer.Claims("app", subject, time.Now().Add(time.Hour), testissuer.PrefixGrant("stock", "write", "shared/"))
		user, err := client.New(client.Options{Endpoints: []string{c.Node(via).URL()}, Token: testissuer.Shared(key).Sign(claims), FailFast: true})
		assert.OK(t, err)
		return user
	}
	ann, bob := connect("n1", "ann"), connect("n1", "bob")
	// Most of these keys have their queue on a node of release 0.4.
	for i := range 8 {
		target := fmt.Sprint("/v1/kv/stock/shared/", i)
		for _, user := range []*client.Client{bob, ann, ann} {
			testcluster.Eventually(t, "run an operation", func() error {
				return user.JSON(t.Context(), client.Request{
					Method: "POST", Path: target, Query: map[string][]string{"w": {"all"}}, Body: []byte(`{"add":{"count":1}}`),
					Header: map[string][]string{"Idempotency-Key": {strings.Repeat("x", 18*i) + "/1"}},
				}, nil)
			})
		}
		if got := string(c.await(200, "n2", "GET", target+"?r=all", "").Body); got != `{"count":2}` {
			t.Errorf("%s is %s, want one operation of each user", target, got)
		}
	}
	put := func(user *client.Client, key string) error {
		return user.JSON(t.Context(), client.Request{Method: "PUT", Path: "/v1/kv/stock/" + key, Body: []byte("not JSON")}, nil)
	}
	c.wantRefusal(put(ann, "shared/0"), 422, "cannot read the value")
	c.wantRefusal(put(ann, "private"), 403, "no grant")
	c.wantRefusal(put(connect("n2", "ann"), "shared/0"), 401, "not known")
	c.waitForFormat(4, 4)
}
