package servecmd_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/internal/assert"
)

func writeIssuersFile(t *testing.T) string {
	return clitest.WriteFile(t, "cluster.yaml", `cluster: c
nodes: [{id: n1, http: 'localhost:1', peer: 'localhost:2', gossip: 'localhost:3', data: d}]
tokens: [{name: ops, token_file: not-needed, role: admin}]
secret_file: not-needed
issuers:
  - {name: app, issuer: "urn:app", audience: shop, key: 0123456789abcdef0123456789abcdef, keyspaces: [docs]}
  - {name: lost, key_file: missing.key, keyspaces: [docs]}
  - {name: login, jwks: "https://login.test/keys", audience: shop, keyspaces: [docs]}
`)
}

func TestTokenCreate(t *testing.T) {
	code, out, errs := clitest.Run(t, "token", "create", "-f", writeIssuersFile(t), "--issuer", "app", "--subject", "ann", "--ttl", "1d",
		"--grant", "docs:write:ann/*", "--grant", "docs:update:a:b,*c", "--grant", "docs:read:*")
	parts := strings.Split(out, ".")
	if code != 0 || len(parts) != 3 {
		t.Fatalf("exit %d: %s%s", code, out, errs)
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	assert.OK(t, err)
	var claims struct {
		Iss, Sub, Aud string
		Iat, Exp      int64
		Dynamo        []map[string]string
	}
	assert.OK(t, json.Unmarshal(payload, &claims))
	const want = "urn:app ann shop 24 [map[keyspace:docs prefix:ann/ role:write] map[key:a:b,*c keyspace:docs role:update] map[keyspace:docs prefix: role:read]]"
	hours := (claims.Exp - claims.Iat) / 3600
	if got := fmt.Sprintf("%s %s %s %d %v", claims.Iss, claims.Sub, claims.Aud, hours, claims.Dynamo); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestTokenCreateErrors(t *testing.T) {
	file := writeIssuersFile(t)
	for _, test := range []struct {
		flags string
		code  int
		want  string
	}{
		{"--grant docs:read:k", 2, "needs -f FILE, --issuer NAME"},
		{"--issuer app", 2, "needs --grant"},
		{"--issuer app --grant docs:read", 2, "expected KEYSPACE:ROLE:KEY"},
		{"--issuer app --grant docs:read:", 2, "* for all keys"},
		{"--issuer app --grant docs:admin:*", 2, "read, update or write"},
		{"--issuer app --grant docs:read:k --ttl 0", 2, "positive duration"},
		{"--issuer app --grant docs:read:k --ttl=-1h", 2, "positive duration"},
		{"--issuer app --grant carts:read:k", 1, "add it to the issuer's keyspaces"},
		{"--issuer ap --grant docs:read:k", 1, "its issuers are app, lost, login"},
		{"--issuer lost --grant docs:read:k", 1, "missing.key"},
		{"--issuer login --grant docs:read:k", 1, "get a token from its provider"},
	} {
		code, out, errs := clitest.Run(t, append([]string{"token", "create", "-f", file, "--subject", "ann"}, strings.Fields(test.flags)...)...)
		if code != test.code || out != "" || !strings.Contains(errs, test.want) {
			t.Errorf("%s: exit %d, want %d and %q:\n%s%s", test.flags, code, test.code, test.want, out, errs)
		}
	}
}
