package upgrade_test

import (
	"context"
	"strings"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// moveWatch resumes one watch of two keys through each of the nodes in turn, and edits a large value
// meanwhile. No release may cause a reset.
func (c *cluster) moveWatch(nodes ...string) {
	const keyspace, key = "watched", "doc/a"
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*testcluster.Timeout)
	defer cancel()
	writer := c.Client(nodes[0])
	_, err := writer.CreateKeyspace(ctx, keyspace, schema.KeyspaceChange{Conflict: new("lww")})
	assert.OK(c.t, err)
	value := strings.Repeat("0123456789", 1000)
	edit := func() {
		value += "x"
		for _, k := range []string{key + "/other", key} {
			testcluster.Eventually(c.t, "a write of a watched key", func() error {
				_, err := writer.Put(ctx, keyspace, k, []byte(value), client.CallOptions{Replace: true})
				return err
			})
		}
	}
	o := client.WatchOptions{Keys: []string{key, "doc/b"}, Values: true, Snapshot: true}
	for _, node := range nodes {
		testcluster.Eventually(c.t, "the new keyspace", func() error {
			_, err := c.Client(node).Get(ctx, keyspace, key, client.CallOptions{})
			return err
		})
		edit()
		edits := 1
		for e, err := range c.Client(node).Watch(ctx, keyspace, o) {
			assert.OK(c.t, err)
			isOtherKey := e.Type == client.EventChange && e.Key != key
			if e.Type == client.EventReset || isOtherKey {
				c.t.Fatalf("the watch through %s got the event %s: %.200s", node, e.Type, e.Data)
			}
			if string(e.Value.Bytes) != value {
				continue
			}
			if edits >= 3 && e.Cursor != "" {
				o.Since = e.Cursor
				break
			}
			edit()
			edits++
		}
	}
}
