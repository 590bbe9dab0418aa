package upgrade_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// Only n1 is upgraded, so the queues of most keys are on nodes of the previous release.
func TestGuardedEditsInMixedCluster(t *testing.T) {
	const keys, addTea = 20, `{"add":{"tea":1}}`
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{
		Binary: previousBinary(t), Nodes: testcluster.Nodes(t, 3),
		YAML: "keyspaces:\n  - {name: carts, conflict: resolver, resolver: 'builtin:cart', ancestors: true}\n",
	})}
	c.Node("n1").Binary = builder.Binary(t)
	c.Start()
	c.WaitReady()
	c.await(204, "n1", "POST", "/v1/kv/carts/ready?w=all", addTea)
	ctx, cancel := context.WithTimeout(t.Context(), 5*testcluster.Timeout)
	defer cancel()
	upgraded := c.Client("n1")
	var cursor string
	for e, err := range upgraded.Watch(ctx, "carts", client.WatchOptions{Prefix: "k"}) {
		assert.OK(t, err)
		cursor = e.Cursor
		if cursor != "" {
			break
		}
	}

	// forAll runs an item for each key in one batch, and checks each error.
	forAll := func(via string, item client.BatchItem, isExpected func(error) bool) {
		t.Helper()
		items := make([]client.BatchItem, keys)
		for i := range items {
			items[i], items[i].Key = item, fmt.Sprint("k", i)
		}
		results, _ := c.Client(via).Batch(ctx, "carts", items, client.BatchOptions{Strict: true}) // each result has its error
		for i, r := range results {
			if !isExpected(r.Err) {
				t.Fatalf("%+v via %s: got %v", items[i], via, r.Err)
			}
		}
	}
	editEach := func(status int) {
		t.Helper()
		for i := range keys {
			target := fmt.Sprintf("/v1/kv/carts/k%d?sloppy=false", i)
			c.await(status, "n1", "POST", target, addTea, "X-Dynamo-If-Gone", "refuse", "Idempotency-Key", fmt.Sprint("edit", status))
		}
	}
	succeeds := func(err error) bool { return err == nil }
	// A busy machine can make an earlier attempt time out, after which IsPreconditionFailed would be false.
	failsWith := func(text string) func(error) bool {
		return func(err error) bool { return err != nil && strings.Contains(err.Error(), text) }
	}
	refused := failsWith("precondition_failed")
	create := client.BatchItem{Op: client.BatchApply, Value: []byte(addTea), IfNoneMatch: true}
	edit := client.BatchItem{Op: client.BatchApply, Value: []byte(addTea), IfExists: true}

	forAll("n1", edit, refused)
	forAll("n1", create, succeeds)
	forAll("n1", create, refused)
	forAll("n1", edit, succeeds)
	editEach(204)
	for i := range keys {
		if r := c.await(200, "n2", "GET", fmt.Sprintf("/v1/kv/carts/k%d?sloppy=false", i), ""); !strings.Contains(string(r.Body), `"tea":3}`) {
			t.Errorf("k%d: got %s, want 3 of tea", i, r.Body)
		}
	}
	forAll("n1", client.BatchItem{Op: client.BatchDelete, IfMatch: "*"}, succeeds)
	forAll("n1", edit, refused)
	editEach(412)
	editEach(204) // retries of the earlier edits

	isDeleted := map[string]bool{}
	for e, err := range upgraded.Watch(ctx, "carts", client.WatchOptions{Prefix: "k", Since: cursor}) {
		assert.OK(t, err)
		if e.Type == client.EventChange {
			isDeleted[e.Key] = !e.Value.Found
		}
		if e.CaughtUp {
			break
		}
	}
	for i := range keys {
		if !isDeleted[fmt.Sprint("k", i)] {
			t.Errorf("the watch has caught up without the delete of k%d", i)
		}
	}
}
