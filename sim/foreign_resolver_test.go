package sim

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// tenants is a cluster in which the keyspace "theirs" has a resolver. The token "tenant" administers only the keyspaces
// "mine" and "copy", and "root" administers all.
type tenants struct {
	*Harness
	t *testing.T
	// foreign is the hash of that resolver.
	foreign string
}

func simulateTenants(t *testing.T, test func(t *testing.T, c tenants)) {
	o := newOptions(3, 1, keyspace("mine", config.PolicySiblings), keyspace("theirs", config.PolicySiblings))
	o.Config.Tokens = []config.Token{
		{Name: "tenant", Token: "tenant", Role: config.RoleAdmin, Keyspaces: []string{"mine", "copy"}},
		{Name: "root", Token: "root", Role: config.RoleAdmin},
	}
	simulate(t, o, func(t *testing.T, h *Harness) {
		up, err := h.Node("n1").Resolvers().Upload(h.Ctx, "theirs", schema.Upload{Module: selectModule(0), Check: schema.CheckOff})
		assert.OK(t, err)
		test(t, tenants{h, t, up.SHA256})
	})
}

// expect sends a request with a JSON body, checks the status, and returns the body of the response.
func (c tenants) expect(status int, token, method, url string, body any) string {
	c.t.Helper()
	var text []byte
	if body != nil {
		var err error
		text, err = json.Marshal(body)
		assert.OK(c.t, err)
	}
	req, err := http.NewRequestWithContext(c.Ctx, method, "http://"+url, bytes.NewReader(text))
	assert.OK(c.t, err)
	req.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
	resp, err := c.RoundTrip(req)
	assert.OK(c.t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status {
		c.t.Errorf("%s %s as %s: got %d %s, %v; want %d", method, url, token, resp.StatusCode, answer, err, status)
	}
	return string(answer)
}

func TestRestrictedTokenNamesOnlyItsOwnResolvers(t *testing.T) {
	simulateTenants(t, func(t *testing.T, c tenants) {
		use := func(status int, token, hash string) {
			t.Helper()
			const path = "n2/v1/keyspaces/mine/resolver/"
			siblings := schema.TryRequest{Siblings: []schema.TrySibling{{Value: []byte("a")}, {Value: []byte("b")}}}
			c.expect(status, token, "POST", path+"try?candidate="+hash, siblings)
			c.expect(status, token, "POST", path+"check?candidate="+hash, map[string][]string{"samples_base64": {}})
			c.expect(status, token, "POST", path+"shadow", map[string]string{"sha256": hash})
			c.expect(status, token, "POST", path+"promote?check=off", map[string]string{"sha256": hash})
			c.expect(status, token, "GET", "n2/v1/backup/mine/resolver?sha256="+strings.ToLower(hash), nil)
		}
		use(http.StatusNotFound, "tenant", c.foreign)
		use(http.StatusNotFound, "tenant", strings.ToUpper(c.foreign))

		own, err := c.Node("n1").Resolvers().Upload(c.Ctx, "mine", schema.Upload{Module: selectModule(1), Check: schema.CheckOff, Inactive: true})
		assert.OK(t, err)
		use(http.StatusOK, "tenant", own.SHA256) // as a candidate
		use(http.StatusOK, "root", c.foreign)
		use(http.StatusOK, "tenant", strings.ToUpper(own.SHA256)) // as an earlier version
	})
}

func TestRestrictedTokenRestoresOnlyItsOwnResolvers(t *testing.T) {
	simulateTenants(t, func(t *testing.T, c tenants) {
		hashOf := func(module []byte) string {
			id := resolver.Identity(module, nil)
			return hex.EncodeToString(id[:])
		}
		earlier, active := selectModule(1), selectModule(2)
		version := func(hash string) schema.BackupResolverVersion {
			return schema.BackupResolverVersion{SHA256: hash, Size: 1, ABI: "function"}
		}
		c.expect(http.StatusOK, "tenant", "POST", "n1/v1/restore/copy", schema.RestoreRequest{
			Step: schema.RestoreModule, ID: "r", Module: &schema.BackupModule{Code: earlier},
		})
		status := c.expect(http.StatusOK, "tenant", "POST", "n2/v1/restore/copy", schema.RestoreRequest{
			Step: schema.RestoreBegin, ID: "r", Module: &schema.BackupModule{Code: active},
			Keyspace: &schema.BackupKeyspace{
				Options:  json.RawMessage(`{"n":3,"r":2,"w":2,"conflict":"resolver"}`),
				Resolver: &schema.BackupResolver{SHA256: hashOf(active), Outcome: schema.CheckOff},
				History:  []schema.BackupResolverVersion{version(hashOf(active)), version(c.foreign), version(hashOf(earlier))},
			},
		})
		if !strings.Contains(status, "left out of the history") {
			t.Errorf("the restore answers %s, want a warning", status)
		}
		c.expect(http.StatusNotFound, "tenant", "GET", "n3/v1/backup/copy/resolver?sha256="+c.foreign, nil)
		c.expect(http.StatusOK, "tenant", "GET", "n3/v1/backup/copy/resolver?sha256="+hashOf(earlier), nil)
		if st, err := c.Node("n3").Resolvers().Status("copy"); err != nil || len(st.History) != 3 {
			t.Errorf("got the history %+v, %v; want the three own versions", st.History, err)
		}
	})
}
