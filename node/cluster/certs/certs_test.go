package certs

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
)

func read(t testing.TB, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	assert.OK(t, err)
	return data
}

func optionsIn(dir string) Options {
	return Options{CA: filepath.Join(dir, "ca"), Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), Node: "n1", Now: time.Now}
}

// issue writes a certificate to dir, creating a CA there if necessary.
func issue(t testing.TB, dir, node string, lifetime time.Duration) (Options, *Authority) {
	t.Helper()
	o := optionsIn(dir)
	ca, err := OpenAuthority(o.CA, o.CA+"-key", "test", time.Now())
	assert.OK(t, err)
	_, err = ca.Issue(Request{Node: node, Lifetime: lifetime, Cert: o.Cert, Key: o.Key}, time.Now())
	assert.OK(t, err)
	return o, ca
}

func TestReloadKeepsValidFiles(t *testing.T) {
	other, _ := issue(t, t.TempDir(), "n1", time.Hour)
	write := func(path string, parts ...[]byte) { assert.OK(t, os.WriteFile(path, slices.Concat(parts...), 0o600)) }
	for want, damage := range map[string]func(Options){
		"no such file":          func(o Options) { assert.OK(t, os.Remove(o.Key)) },
		"no certificate":        func(o Options) { write(o.Cert) },
		"cert: incomplete":      func(o Options) { write(o.Cert, read(t, o.Cert)[:100]) },
		"ca: incomplete":        func(o Options) { write(o.CA, read(t, o.CA), read(t, other.CA)[:100]) },
		"does not match":        func(o Options) { write(o.Key, read(t, other.Key)) },
		"passphrase":            func(o Options) { write(o.Key, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY"})) },
		"not a trusted CA":      func(o Options) { write(o.CA, read(t, other.CA)) },
		"larger than":           func(o Options) { write(o.CA, make([]byte, maxFileBytes+1)) },
		"expired at":            func(o Options) { issue(t, filepath.Dir(o.CA), "n1", -time.Hour) },
		"does not name node n1": func(o Options) { issue(t, filepath.Dir(o.CA), "n2", time.Hour) },
	} {
		o, _ := issue(t, t.TempDir(), "n1", time.Hour)
		s, err := Load(o)
		assert.OK(t, err)
		before := s.current.Load()
		damage(o)
		if _, err := s.Reload(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Reload: %v, want %q", err, want)
		}
		if s.current.Load() != before {
			t.Errorf("%s: the certificate was replaced", want)
		}
	}
}

// Kubernetes updates a mounted secret by replacing the symlink "..data".
func TestReloadFollowsSymlinkSwap(t *testing.T) {
	mount := t.TempDir()
	publish := func(lifetime time.Duration) {
		dir := t.TempDir()
		issue(t, dir, "n1", lifetime)
		assert.OK(t, os.Symlink(dir, filepath.Join(mount, "..tmp")))
		assert.OK(t, os.Rename(filepath.Join(mount, "..tmp"), filepath.Join(mount, "..data")))
	}
	for _, name := range []string{"ca", "cert", "key"} {
		assert.OK(t, os.Symlink(filepath.Join("..data", name), filepath.Join(mount, name)))
	}
	publish(time.Hour)
	s, err := Load(optionsIn(mount))
	assert.OK(t, err)
	publish(48 * time.Hour)
	for _, want := range []bool{true, false} {
		if changed, err := s.Reload(); changed != want || err != nil || time.Until(s.Expiry()) < 24*time.Hour {
			t.Errorf("Reload = %t, %v, want %t; expiry %v", changed, err, want, s.Expiry())
		}
	}
}

func TestPKCS1InCombinedWindowsFile(t *testing.T) {
	o, ca := issue(t, t.TempDir(), "n1", time.Hour)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	assert.OK(t, err)
	template := &x509.Certificate{DNSNames: []string{"n1"}, NotBefore: ca.Cert.NotBefore, NotAfter: ca.Cert.NotAfter.Add(time.Hour)}
	_, err = ca.signAndWrite(template, key, o.Cert, o.Key)
	assert.OK(t, err)
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	combined := slices.Concat([]byte("\ufeff"), keyPEM, []byte("subject=n1\n"), read(t, o.Cert))
	assert.OK(t, os.WriteFile(o.Cert, bytes.ReplaceAll(combined, []byte("\n"), []byte("\r\n")), 0o600))
	o.Key = o.Cert
	s, err := Load(o)
	assert.OK(t, err)
	if !s.Expiry().Equal(ca.Cert.NotAfter) {
		t.Errorf("Expiry = %v, want the CA's earlier %v", s.Expiry(), ca.Cert.NotAfter)
	}
}

func TestOpenAuthority(t *testing.T) {
	o, first := issue(t, t.TempDir(), "n1", time.Hour)
	other, _ := issue(t, t.TempDir(), "n1", time.Hour)
	assert.OK(t, os.WriteFile(o.CA, append(read(t, other.CA), read(t, o.CA)...), 0o600))
	if _, again := issue(t, filepath.Dir(o.CA), "n1", time.Hour); again.Created || !again.Cert.Equal(first.Cert) {
		t.Error("the CA was not found in the bundle")
	}
	assert.OK(t, os.Remove(o.CA+"-key"))
	if _, err := OpenAuthority(o.CA, o.CA+"-key", "test", time.Now()); err == nil {
		t.Error("a CA without its key was replaced")
	}
}

func TestCheckName(t *testing.T) {
	cert := &x509.Certificate{
		DNSNames:    []string{"n1", "db1.example.com", "localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv4(192, 0, 2, 1)},
	}
	assert.OK(t, CheckName(cert, "n1", ""))
	for address, want := range map[string]bool{
		"DB1.example.com:1": true, "192.0.2.1:1": true,
		"db2.example.com:1": false, "127.0.0.1:1": false, "localhost:1": false, "": false,
	} {
		if err := CheckName(cert, "n2", address); (err == nil) != want {
			t.Errorf("n2 at %q: %v", address, err)
		}
	}
}

func FuzzParseCertificates(f *testing.F) {
	o, _ := issue(f, f.TempDir(), "n1", time.Hour)
	f.Add(append(read(f, o.Cert), read(f, o.CA)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		if list, err := parseCertificates(data); (err == nil) != (len(list) > 0) {
			t.Errorf("%d certificates, error %v", len(list), err)
		}
	})
}
