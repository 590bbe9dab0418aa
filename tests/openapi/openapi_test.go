// Package openapi checks /v1/openapi.json against the requests and responses of a real cluster.
package openapi

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

func TestEveryOperation(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	nodes := testcluster.Nodes(t, 5)
	c := testcluster.New(t, testcluster.Config{Binary: builder.Binary(t), Nodes: nodes[:4]})
	c.Start()
	c.WaitReady()
	v := newValidator(t, c)
	callValues(v)
	callResolvers(v)
	callKeyspaces(v)
	callCluster(v, c, nodes[4])
	for path, item := range v.document.Paths.Map() {
		for method, op := range item.Operations() {
			if !v.succeeded[op.OperationID] {
				t.Errorf("the test has no successful request for %s %s", method, path)
			}
		}
	}
}

const plainText = "Content-Type: text/plain"

func callValues(v *validator) {
	v.call(201, `PUT /v1/keyspaces/plain {"conflict":"siblings","r":2,"ttl":3600}`, "If-None-Match: *")
	v.call(404, "GET /v1/kv/plain/a")
	v.call(204, "PUT /v1/kv/plain/a?w=all&timeout=30s one", plainText, "X-Dynamo-TTL: 1h")
	v.call(200, "GET /v1/kv/plain/a?r=local&wait=1s")
	v.call(304, "GET /v1/kv/plain/a", "If-None-Match: *")
	v.call(412, "PUT /v1/kv/plain/a two", plainText, "If-None-Match: *")
	v.call(400, "PUT /v1/kv/plain/a two", plainText, "X-Dynamo-Context: invalid")
	v.call(300, "PUT /v1/kv/plain/a?return=value two", plainText)
	v.call(300, "GET /v1/kv/plain/a?resolve=false&sloppy=false", "Accept: application/json")
	v.call(300, "GET /v1/kv/plain/a?sibling_format=json")
	const batch = `{"op":"put","key_base64":"/w==","value_base64":"","ttl":"1h","meta":{"a":"b"}}
		{"op":"get","key_base64":"/w=="}
		{"op":"get","key":"a"}
		{"op":"get","key":"missing"}`
	v.checkLines("BatchLine", "", []byte(batch))
	v.checkLines("BatchResult", "", v.call(200, "POST /v1/kv/plain "+batch, "Content-Type: application/x-ndjson"))
	v.call(200, "POST /v1/kv/plain GET /v1/kv/plain/a HTTP/1.1\r\nHost: x\r\n\r\n", "Content-Type: application/vnd.dynamo.calls", "X-Dynamo-Start-By: a=1")
	v.checkLines("ChangeEvent", "data: ", v.call(200, "GET /v1/watch/plain?snapshot=true&values=true"))
	v.checkLines("ChangeEvent", "data: ", v.call(200, "POST /v1/watch/plain?snapshot=true&values=true"))
	for _, query := range []string{"limit=1", "values=true", "meta=true", "prefix=x&after=x"} {
		v.call(200, "GET /v1/kv/plain?"+query)
	}
	v.call(200, "GET /v1/conflicts/plain?unmerged=true")
	v.call(200, "GET /v1/explain/plain/a")
	v.call(204, "DELETE /v1/kv/plain/a")
}

func callResolvers(v *validator) {
	const path = " /v1/keyspaces/exact/resolver"
	v.call(201, "PUT /v1/keyspaces/exact")
	v.call(204, `PUT /v1/kv/exact/forked {"count":1}`)
	v.call(204, `PUT /v1/kv/exact/forked {"count":5}`)
	v.call(200, "GET"+path)
	v.call(422, "PUT"+path+" invalid", "Content-Type: application/wasm")
	v.call(200, "PUT"+path+" count: sum", "Content-Type: application/yaml", "If-None-Match: *")
	v.call(200, "GET"+path+"/source?version=1")
	v.call(412, "DELETE"+path, `If-Match: "no"`)
	v.call(200, `POST /v1/kv/exact/a?return=value {"add":{"count":1}}`, "Idempotency-Key: test/1")
	v.call(204, `POST /v1/kv/exact/a {"base_base64":null,"value_base64":"e30="}`, "Content-Type: application/vnd.dynamo.change+json")
	v.call(204, `PATCH /v1/kv/exact/a {"name":"x","note":null}`, "Content-Type: application/merge-patch+json")

	var candidate struct{ SHA256 string }
	assert.OK(v.t, json.Unmarshal(v.call(200, "PUT"+path+`?activate=false&check=warn {"count":"max"}`), &candidate))
	selection := fmt.Sprintf(` {"sha256":%q}`, candidate.SHA256)
	v.call(200, "POST"+path+"/shadow"+selection)
	v.call(428, `PUT /v1/kv/exact/a {"count":5}`)
	v.call(300, "GET /v1/kv/exact/forked") // its siblings are from before the rules, and have no base
	v.call(200, "GET /v1/explain/exact/forked")
	v.call(200, "GET /v1/explain/exact/a")
	callHistory(v)
	v.call(200, "GET"+path+"/shadow")
	v.call(200, "GET"+path)
	v.call(200, "GET"+path, "Accept: application/wasm")
	v.call(204, "DELETE"+path+"/shadow")
	v.call(200, "POST"+path+"/promote"+selection)
	v.call(200, "POST"+path+`/rollback {"version":1}`)
	v.call(200, "POST"+path+`/try {"siblings":[{"value_base64":"e30="},{"deleted":true}]}`)
	v.call(200, "POST"+path+`/try {"key":"a","stored":true}`)
	v.call(200, "POST /v1/keyspaces/exact/decode \x01\x01\x01\x00\x04\x01\x01t\x03tea\x00", "Content-Type: application/octet-stream")
	v.call(200, "POST"+path+`/check {"samples_base64":["e30="]}`)
	v.call(200, "POST"+path+"/release")
	v.call(204, "DELETE"+path, "If-Match: *")
	v.call(412, "DELETE"+path, "If-Match: *")
}

func callHistory(v *validator) {
	const path = " /v1/history/exact/past"
	v.call(204, `PUT /v1/kv/exact/past?w=all {"count":1}`)
	v.call(200, "GET"+path+"?since=-1h&limit=10")
	v.call(200, "GET"+path+"?at=0s")
	v.call(404, "GET /v1/history/exact/never?at=0s&sibling_format=json")
	v.call(410, "GET"+path+"?at=-48h")
	v.call(200, "GET /v1/history/exact?since=-1h&prefix=p")
	v.call(200, "POST"+path+"?dry_run=true&revert_to="+time.Now().Add(-time.Hour).UTC().Format(time.RFC3339))
	v.call(200, "POST"+path+"?dry_run=true&redo_since=1")
	v.call(204, "DELETE"+path)
}

func callKeyspaces(v *validator) {
	v.call(200, `PUT /v1/keyspaces/plain {"w":"local","ttl":"2h"}`)
	v.call(200, "GET /v1/keyspaces?stats=true")
	v.call(200, "GET /v1/keyspaces/plain")
	v.call(204, "DELETE /v1/keyspaces/plain")
	v.call(404, "GET /v1/keyspaces/plain")
	v.call(200, "GET /v1/trash")
	v.call(200, "POST /v1/keyspaces/plain/undelete")
}

func callCluster(v *validator, c *testcluster.Cluster, spare *testcluster.Node) {
	for _, target := range []string{
		"/healthz", "/readyz", "/metrics", "/v1/whoami", "/v1/openapi.json",
		"/v1/cluster", "/v1/cluster/can-stop?node=n1", "/v1/cluster/ring", "/v1/cluster/ring?keyspace=default&key=a",
	} {
		v.call(200, "GET "+target)
	}
	v.call(204, "POST /v1/cluster/accept-loss")
	node := fmt.Sprintf(`"node":{"id":%q,"http":%q,"peer":%q,"gossip":%q}`, spare.ID, spare.HTTP, spare.Peer, spare.Gossip)
	v.call(200, `POST /v1/cluster/leave?preview=true {"id":"n4"}`)
	v.call(200, `POST /v1/cluster/replace?preview=true {"old":"n4",`+node+"}")
	v.call(202, "POST /v1/cluster/join {"+node+"}")
	v.call(200, "GET /v1/cluster/transfers")
	v.call(202, `POST /v1/cluster/cancel {"id":"n5"}`)

	c.Stop("n4")
	v.call(200, "GET /v1/cluster/health")
	v.call(200, "GET /v1/cluster/usage")
	const remove, member = "/v1/cluster/remove?preview=true&accept_data_loss=true", `{"id":"n4"}`
	testcluster.Eventually(v.t, "n4 can be removed", func() error {
		return c.Client("n1").JSON(v.t.Context(), client.Request{Method: "POST", Path: remove, Body: []byte(member)}, nil)
	})
	v.call(200, "POST "+remove+" "+member)
}
