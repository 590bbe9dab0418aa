// Package testcerts creates certificates for tests.
package testcerts

import (
	"crypto/tls"
	"path/filepath"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
)

// Lifetime is how long node certificates are valid.
const Lifetime = 24 * time.Hour

// CA is a certificate authority in a temporary directory. Its methods fail the test on errors.
type CA struct {
	// File is the path of the CA's certificate.
	File string

	t         testing.TB
	now       func() time.Time
	authority *certs.Authority
}

// New creates a CA.
func New(t testing.TB, now func() time.Time) *CA {
	t.Helper()
	dir := t.TempDir()
	ca := &CA{File: filepath.Join(dir, "ca.pem"), t: t, now: now}
	var err error
	if ca.authority, err = certs.OpenAuthority(ca.File, filepath.Join(dir, "ca-key.pem"), "test", now()); err != nil {
		t.Fatal(err)
	}
	return ca
}

// Issue writes a certificate for a node at 127.0.0.1 to a new directory.
func (ca *CA) Issue(node string) certs.Options {
	ca.t.Helper()
	dir := ca.t.TempDir()
	r := certs.Request{
		Node: node, Hosts: []string{"127.0.0.1"}, Lifetime: Lifetime,
		Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"),
	}
	if _, err := ca.authority.Issue(r, ca.now()); err != nil {
		ca.t.Fatal(err)
	}
	return certs.Options{CA: ca.File, Cert: r.Cert, Key: r.Key, Node: node, Now: ca.now}
}

// Source issues a certificate and loads it.
func (ca *CA) Source(node string) *certs.Source {
	ca.t.Helper()
	s, err := certs.Load(ca.Issue(node))
	assert.OK(ca.t, err)
	return s
}

// ClientConfig returns a configuration that trusts the CA.
func (ca *CA) ClientConfig() *tls.Config {
	ca.t.Helper()
	config, err := certs.ClientConfig(ca.File)
	assert.OK(ca.t, err)
	return config
}
