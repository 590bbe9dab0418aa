package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

func TestSecuritySettings(t *testing.T) {
	c, err := Parse(fileOf(1, `secret: [a, b]
tokens: [{name: ops, token: [c, d], role: admin}]
tls: {dir: certs, key: "/keys/{id}", peers: accept, http: false}
cors_origins: ["HTTPS://App.example.com:443/", "http://[::1]:3000"]`), Options{File: "/etc/f"})
	assert.OK(t, err)
	want := TLS{Peers: TLSAccept, HTTP: TLSOff, CA: "/etc/certs/ca.pem", Cert: "/etc/certs/n1.pem", Key: "/keys/n1"}
	if got := c.TLS.ForNode("n1"); got != want {
		t.Errorf("TLS = %+v, want %+v", got, want)
	}
	if got := fmt.Sprint(c.Secret, c.OtherSecrets, c.Tokens[0].Values(), c.CORSOrigins); got != "a[b] [c d] [https://app.example.com http://[::1]:3000]" {
		t.Errorf("got %s", got)
	}
}

func TestSecuritySettingErrors(t *testing.T) {
	for text, want := range map[string]string{
		"secret: []":                       "expected 1 to 8",
		"secret: [a, '']":                  "secret[1]: the secret is empty",
		"secret: a\nsecret_file: b":        "both given",
		"tokens: [{name: a, role: read}]":  `"token" or "token_file"`,
		"tls: true":                        "expected a mapping",
		"tls: {cert: a}":                   "expected dir, or all of",
		"tls: {}":                          "expected dir, or all of",
		"tls: {http: accept}":              "expected dir, or all of",
		"tls: {http: off, peers: require}": "expected dir, or all of",
		"tls: {dir: a, peers: off}":        "expected require or accept",
		"tls: {dir: a, http_cert: b}":      "given together",
		"cors_origins: ['*']":              "expected an origin",
		"cors_origins: ['http://a/b']":     "expected an origin",
		"allowed_hosts: ['a:1']":           "without a scheme or port",
	} {
		if _, err := Parse(fileOf(1, text), Options{}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want only %q", text, err, want)
		}
	}
}

func TestReadSecrets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	c := &Cluster{Tokens: []Token{{Name: "ops", File: path}, {Name: "shop", Token: "taken"}}}
	for _, tc := range []struct{ text, want string }{
		{"\ufeffnew \r\n\r\nold", "[new old]"},
		{"\n", "has 0 values"},
		{"a b", "token:1: the token has characters"},
		{"new\n#old", "comments are not supported"},
		{"\xff\xfea\x00", "not UTF-8"},
		{strings.Repeat("A", 64) + "\nAA==", "wrapped value"},
		{"new\ntaken", "tokens ops and shop have the same value"},
	} {
		assert.OK(t, os.WriteFile(path, []byte(tc.text), 0o600))
		read, err := c.ReadSecrets()
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(read.Tokens[0].Values())
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%q: got %s, want %s", tc.text, got, tc.want)
		}
	}
	if c.Tokens[0].Token != "" {
		t.Error("ReadSecrets changed its receiver")
	}
}

func TestShortSecretIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	for _, tc := range []struct {
		secrets []string
		want    error
	}{
		{[]string{longKey}, nil},
		{[]string{longKey, "short"}, nil},
		{[]string{longKey[1:]}, ErrShortSecret},
		{[]string{"short", longKey}, ErrShortSecret},
		{[]string{strings.Repeat("é", 31)}, ErrShortSecret},
	} {
		assert.OK(t, os.WriteFile(path, []byte(strings.Join(tc.secrets, "\n")), 0o600))
		for _, setting := range []string{"secret: [" + strings.Join(tc.secrets, ", ") + "]", "secret_file: " + path} {
			c, err := Parse(fileOf(1, setting+"\ninsecure: true"), Options{})
			assert.OK(t, err)
			if _, err := c.ReadSecrets(); !errors.Is(err, tc.want) || strings.Contains(fmt.Sprint(err), tc.secrets[0]+" ") {
				t.Errorf("%s with %q: got %v, want %v", setting, tc.secrets, err, tc.want)
			}
		}
	}
}

func TestExposedHTTPNeedsTLS(t *testing.T) {
	const public, loopback = "192.0.2.1:1", "127.0.0.1:1"
	for _, tc := range []struct {
		setting string
		node    Node
		want    error
	}{
		{"", Node{HTTP: public}, ErrPlaintext},
		{"", Node{HTTP: "db1.example:1"}, ErrPlaintext},
		{"", Node{HTTP: loopback, Listen: Addresses{HTTP: "0.0.0.0:1"}}, ErrPlaintext},
		{"", Node{HTTP: public, Listen: Addresses{HTTP: loopback}}, nil},
		{"", Node{HTTP: loopback, Peer: public, Gossip: public}, nil}, // the secret encrypts these
		{"insecure: true", Node{HTTP: public}, nil},
		{"tls: {dir: certs}", Node{HTTP: public}, nil},
		{"tls: {dir: certs, peers: accept, http: accept}", Node{HTTP: public}, nil},
		{"tls: {dir: certs, http: off}", Node{HTTP: public}, nil},
		{"tls: {http: off}", Node{HTTP: public}, nil},
		{"tls: {http: false}", Node{HTTP: public}, nil},
	} {
		c, err := Parse(fileOf(1, adminToken+secretFile+tc.setting), Options{})
		assert.OK(t, err)
		if err := c.CheckExposure(tc.node); !errors.Is(err, tc.want) {
			t.Errorf("%q with %+v: got %v, want %v", tc.setting, tc.node, err, tc.want)
		}
	}
}

func TestProxyDoesNotReplaceAuthentication(t *testing.T) {
	c, err := Parse(fileOf(1, "tls: {http: off}"), Options{})
	assert.OK(t, err)
	if err := c.CheckExposure(Node{HTTP: "192.0.2.1:1"}); !errors.Is(err, ErrExposed) || c.TLS != (TLS{ProxyOnly: true}) {
		t.Errorf("got %v with %+v, want ErrExposed and no certificates", err, c.TLS)
	}
}
