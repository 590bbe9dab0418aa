package security

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/plugins/js"
	"dynamo/tests/testcluster"
)

const (
	stagingToken = "staging-token"
	// The missing keyspace of the issuer causes a warning in the state of the cluster.
	twoKeyspacesFile = `secret: a-secret-of-the-cluster-under-test
tokens:
  - {name: ops, token: ` + adminToken + `, role: admin}
  - {name: staging, token: ` + stagingToken + `, role: admin, keyspaces: [staging]}
keyspaces: [{name: staging}, {name: production}]
issuers: [{name: app, key_file: grants.key, keyspaces: [production2]}]
`
	// talkativeScript remembers, prints and throws its values. The law check finds that it loses changes.
	talkativeScript = `const seen = []
export function merge3(base = { n: 0 }, older, newer) {
  seen.push(older, newer)
  console.log(JSON.stringify(seen))
  if (newer.fail) throw new Error(JSON.stringify(seen))
  return { ...older, ...newer, n: older.n + newer.n - base.n }
}
export const samples = [{ n: 1 }, { n: 2 }]`
)

// Two keyspaces have one module. Whatever production does with it must be invisible to staging's token.
func TestSharedModuleRevealsNothingOfAnotherKeyspace(t *testing.T) {
	if _, err := js.Engine(); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	c := newCluster(t, 1, twoKeyspacesFile)
	c.Token = adminToken
	c.write("grants.key", issuerKey)
	c.Start()
	c.WaitReady()
	admin := func(request, body string, status int) response {
		return c.await(call{via: "n1", token: adminToken, request: request, body: body}, status)
	}
	conflict := func(key, fields string, status int) {
		path := "/v1/kv/" + key + "?timeout=30s"
		admin("PUT "+path, `{"n":1`+fields+`}`, 204)
		for i, read := range []response{admin("GET "+path, "", 200), admin("GET "+path, "", 200)} {
			header := map[string]string{"X-Dynamo-Context": read.header.Get("X-Dynamo-Context")}
			c.await(call{via: "n1", token: adminToken, request: "PUT " + path, body: fmt.Sprintf(`{"n":%d%s}`, i+2, fields), header: header}, 204)
		}
		admin("GET "+path, "", status)
	}
	status := func(keyspace, token string) response {
		return c.expect(call{via: "n1", token: token, request: "GET /v1/keyspaces/" + keyspace + "/resolver"}, 200)
	}
	var upload schema.ResolverUpload
	for _, keyspace := range []string{"staging", "production"} {
		header := map[string]string{"Content-Type": "text/javascript"}
		resp := c.await(call{via: "n1", token: adminToken, request: "PUT /v1/keyspaces/" + keyspace + "/resolver", body: talkativeScript, header: header}, 200)
		assert.OK(t, json.Unmarshal([]byte(resp.body), &upload))
	}
	if got := admin("GET /v1/cluster", "", 200).body; !strings.Contains(got, "production2") {
		t.Errorf("the administrator gets no warning: %s", got)
	}

	checkProduction := func(samples ...[]byte) {
		body := jsonLine(map[string]any{"samples_base64": append([][]byte{}, samples...)})
		// On a busy machine, a check can run out of time before it quotes a value.
		testcluster.Eventually(t, "a check that quotes the secret", func() error {
			admin("POST /v1/keyspaces/production/resolver/check", body, 200)
			if got := status("production", adminToken).body; !hasSecret(got) {
				return fmt.Errorf("got %.500s", got)
			}
			return nil
		})
		checkNoSecret(t, "the status of staging's resolver", status("staging", stagingToken).body)
	}
	secretFields := fmt.Sprintf(`,"mail":%q,%[1]q:"x"`, secret)
	checkProduction([]byte(`{"n":5` + secretFields + `}`))
	conflict("production/k", secretFields, 200)
	checkProduction()
	conflict("production/"+secret, secretFields+`,"fail":true`, 300)

	var staging schema.ResolverStatus
	assert.OK(t, json.Unmarshal([]byte(status("staging", stagingToken).body), &staging))
	if staging.Purposes["merge"].Calls > 0 || staging.Errors["guest_error"] > 0 || staging.Paths != nil || staging.Certificate == nil {
		t.Errorf("got the calls %v, errors %v and paths %v; want no merges, and a certificate", staging.Purposes, staging.Errors, staging.Paths)
	}
	if staging.Node != "n1" {
		t.Errorf("the counts are those of node %q, want n1", staging.Node)
	}
	conflict("staging/k", "", 200)
	tryEveryRoute(c, upload.SHA256)
}

// tryEveryRoute sends each request of the OpenAPI document with staging's token, for both keyspaces.
func tryEveryRoute(c *cluster, module string) {
	var document struct {
		Paths map[string]map[string]json.RawMessage
	}
	assert.OK(c.t, json.Unmarshal([]byte(c.expect(call{via: "n1", token: adminToken, request: "GET /v1/openapi.json"}, 200).body), &document))
	const resolver = "/v1/keyspaces/{keyspace}/resolver"
	bodies := map[string]string{
		"POST " + resolver + "/check":    `{"samples_base64":[]}`,
		"POST " + resolver + "/try":      `{"key":"k","stored":true}`,
		"POST " + resolver + "/shadow":   `{"sha256":"` + module + `"}`,
		"POST " + resolver + "/promote":  `{"sha256":"` + module + `"}`,
		"POST " + resolver + "/rollback": `{"version":1}`,
	}
	// The second round of GET reads the reports of what POST has started.
	for _, method := range []string{"GET", "POST", "GET", "PUT", "PATCH", "DELETE"} {
		for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
			if document.Paths[path][strings.ToLower(method)] == nil {
				continue
			}
			route := method + " " + path
			callFor := func(keyspace string) call {
				request := strings.NewReplacer("{keyspace}", keyspace, "{key}", "k").Replace(route)
				return call{via: "n1", token: stagingToken, request: request, body: bodies[route]}
			}
			if strings.Contains(path, "{keyspace}") {
				checkNoSecret(c.t, route, c.expect(callFor("production"), 403).body)
			}
			resp := c.send(c.t, callFor("staging"))
			if bodies[route] != "" && resp.status != 200 {
				resp = c.await(callFor("staging"), 200)
			}
			delete(bodies, route)
			text := fmt.Sprint(resp.header, resp.body)
			checkNoSecret(c.t, route, text)
			if strings.Contains(text, "production") {
				c.t.Errorf("%s names the other keyspace: %s", route, text)
			}
		}
	}
	if len(bodies) > 0 {
		c.t.Errorf("these routes were not tried: %v", bodies)
	}
}
