package config

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

const (
	adminToken = "tokens: [{name: ops, token: t, role: admin}]\n"
	secretFile = "secret_file: secret\n"
	longKey    = "0123456789abcdef0123456789abcdef"
)

func TestIssuers(t *testing.T) {
	c, err := Parse(fileOf(1, adminToken+secretFile+`public_metrics: false
issuers:
  - {name: app, key_file: grants.key, keyspaces: [docs]}
  - {name: inline, key: [`+longKey+`], keyspaces: [docs]}
  - {name: file, jwks: keys.json, audience: shop, keyspaces: [docs]}
  - name: login
    issuer: https://login.example.com
    audience: shop
    jwks: https://login.example.com/keys
    grants:
      - {keyspace: carts, prefix: "{sub}/", role: write}
      - {keyspace: prices, prefix: "", role: read}
      - {keyspace: votes, key: "poll-{org}", role: update}`), Options{File: "/etc/f"})
	assert.OK(t, err)
	docs := []string{"docs"}
	want := []Issuer{
		{Name: "app", KeyFile: "/etc/grants.key", Keyspaces: docs},
		{Name: "inline", Keys: []string{longKey}, Keyspaces: docs},
		{Name: "file", Audience: "shop", JWKSFile: "/etc/keys.json", Keyspaces: docs},
		{Name: "login", Issuer: "https://login.example.com", Audience: "shop", JWKSURL: "https://login.example.com/keys", Grants: []Grant{
			{Keyspace: "carts", Key: "{sub}/", IsPrefix: true, Role: RoleWrite},
			{Keyspace: "prices", IsPrefix: true, Role: RoleRead},
			{Keyspace: "votes", Key: "poll-{org}", Role: RoleUpdate},
		}},
	}
	if !reflect.DeepEqual(c.Issuers, want) || c.PublicMetrics {
		t.Errorf("got %+v with public metrics %t\nwant %+v with private metrics", c.Issuers, c.PublicMetrics, want)
	}
}

func TestIssuerErrors(t *testing.T) {
	issuer := func(fields string) string { return adminToken + secretFile + "issuers: [{name: a, " + fields + "}]" }
	grant := func(fields string) string { return issuer("key_file: k, grants: [{keyspace: ks, " + fields + "}]") }
	for _, test := range []struct{ text, want string }{
		{secretFile + "issuers: [{name: a, key_file: k, keyspaces: [ks]}]", "issuers require tokens"},
		{adminToken + "issuers: [{name: a, key_file: k, keyspaces: [ks]}]", "issuers require a secret"},
		{adminToken + "insecure: true\nissuers: [{name: a, key_file: k, keyspaces: [ks]}]", "issuers require a secret"},
		{issuer("jwks: keys.json, keyspaces: [ks]"), `missing required key "audience"`},
		{issuer("jwks: 'https://login.example.com/keys', keyspaces: [ks]") + "\ninsecure: true", `missing required key "audience"`},
		{issuer("jwks: keys.json, audiance: shop, keyspaces: [ks]"), `did you mean "audience"`},
		{"public_metrics: false", "false requires tokens"},
		{"public_metrics: maybe", "expected true or false"},
		{"tokens: [{name: a, token: t, role: update}]", "is not allowed here"},
		{issuer("keyspaces: [ks]"), `"key_file", "key" or "jwks"`},
		{issuer("key_file: k"), "would allow nothing"},
		{issuer("key_file: k, keyspace: [ks]"), `did you mean "keyspaces"`},
		{issuer("key_file: k, jwks: j, keyspaces: [ks]"), "both given"},
		{issuer("key: topsecret, keyspaces: [ks]"), "at least 32 bytes"},
		{issuer("key: '-----BEGIN PUBLIC KEY----- MFkwEwYHKoZIzj0', keyspaces: [ks]"), "use jwks for public keys"},
		{issuer("key_file: k, audience: '', keyspaces: [ks]"), "the value is empty"},
		{issuer("jwks: 'http://login.example.com/keys', audience: shop, keyspaces: [ks]"), "use https"},
		{issuer("jwks: 'file:///keys', audience: shop, keyspaces: [ks]"), "expected an https URL"},
		{issuer("key_file: k, keyspaces: [ks]}, {name: b, issuer: a, key_file: k, keyspaces: [ks]"), "duplicate claim iss"},
		{grant("role: read"), `"prefix" or "key"`},
		{grant("role: read, prefix: a, key: b"), "both given"},
		{grant("role: read, key: ''"), "the value is empty"},
		{grant("role: admin, prefix: ''"), "is not allowed here"},
		{grant("role: read, prefix: '{sub}'"), `"/" must follow {sub}`},
		{grant("role: read, prefix: '{org}-{sub}/'"), `"/" must follow {org}`},
		{grant("role: read, prefix: '{sub/'"), "braces must enclose"},
		{grant("role: read, prefix: '{{sub}}/'"), "braces must enclose"},
		{grant("role: read, key: '{}'"), "braces must enclose"},
	} {
		_, err := Parse(fileOf(1, test.text), Options{})
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want only %q", test.text, err, test.want)
		} else if strings.Contains(err.Error(), "topsecret") {
			t.Errorf("the error reveals a key: %v", err)
		}
	}
	for _, host := range []string{"127.0.0.1:8080", "localhost", "[::1]:8080"} {
		_, err := Parse(fileOf(1, issuer("jwks: 'http://"+host+"/keys', audience: shop, keyspaces: [ks]")), Options{})
		assert.OK(t, err)
	}
}

func TestReadIssuerKeys(t *testing.T) {
	path := filepath.Join(t.TempDir(), "grants.key")
	c := &Cluster{Issuers: []Issuer{{Name: "app", KeyFile: path}}}
	assert.OK(t, os.WriteFile(path, []byte("\ufeffnew"+longKey+" \r\n\r\nold"+longKey), 0o600))
	read, err := c.ReadSecrets()
	assert.OK(t, err)
	if want := []string{"new" + longKey, "old" + longKey}; !slices.Equal(read.Issuers[0].Keys, want) {
		t.Errorf("keys = %q, want %q", read.Issuers[0].Keys, want)
	}
	if c.Issuers[0].Keys != nil {
		t.Error("ReadSecrets changed its receiver")
	}

	assert.OK(t, os.WriteFile(path, []byte(longKey[1:]), 0o600))
	if _, err := c.ReadSecrets(); err == nil || !strings.Contains(err.Error(), "grants.key:1: the key must have at least 32 bytes") {
		t.Errorf("a short key: %v, want an error with its line", err)
	}
}
