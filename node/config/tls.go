package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// TLSMode says whether a port uses TLS.
type TLSMode int

// The TLS modes.
const (
	TLSOff     TLSMode = iota // plaintext only
	TLSAccept                 // TLS and plaintext, while a cluster moves to TLS
	TLSRequire                // TLS only
)

// String returns the mode as it is written in a cluster file.
func (m TLSMode) String() string {
	switch m {
	case TLSAccept:
		return "accept"
	case TLSRequire:
		return "require"
	}
	return "off"
}

// TLS is the tls section of a cluster file. The zero value disables TLS. In paths, "{id}" stands for
// a node's ID; see ForNode.
type TLS struct {
	// Peers is the mode of connections between nodes, and HTTP that of client connections.
	Peers, HTTP TLSMode
	// CA is the path of the CAs that issue node certificates.
	CA string
	// Cert and Key are the paths of a node's certificate chain and private key.
	Cert, Key string
	// HTTPCert and HTTPKey, if set, replace Cert and Key on the HTTP port.
	HTTPCert, HTTPKey string
	// ProxyOnly is the section "{http: off}": a proxy ends TLS, and the nodes have no certificates.
	ProxyOnly bool
}

// ErrPlaintext is wrapped by an error of [Cluster.CheckExposure].
var ErrPlaintext = errors.New("tokens and values would travel in the clear")

// checkStated returns an error if other machines can reach n, and the file does not say how their requests are encrypted.
func (t TLS) checkStated(n Node) error {
	address := n.Listening().HTTP
	if t != (TLS{}) || IsLoopback(address) {
		return nil
	}
	// In a running cluster, "tls: {dir: certs}" alone would cut off the first node that restarts.
	return fmt.Errorf(`node %s: http: %s is not a loopback address and the cluster has no tls: %w; run "dynamo certs", and set tls: {dir: certs}. `+
		`In a running cluster, first restart each node with tls: {dir: certs, peers: accept, http: accept}, and move the clients to https. `+
		`If a proxy ends TLS, set tls: {http: off}; if you trust the network, set insecure: true`, n.ID, address, ErrPlaintext)
}

// TLSInDir returns the settings of "tls: {dir: DIR}".
func TLSInDir(dir string) TLS {
	return TLS{
		Peers: TLSRequire,
		HTTP:  TLSRequire,
		CA:    filepath.Join(dir, "ca.pem"),
		Cert:  filepath.Join(dir, "{id}.pem"),
		Key:   filepath.Join(dir, "{id}-key.pem"),
	}
}

// ForNode returns t with the paths of one node.
func (t TLS) ForNode(id string) TLS {
	for _, path := range []*string{&t.CA, &t.Cert, &t.Key, &t.HTTPCert, &t.HTTPKey} {
		*path = strings.ReplaceAll(*path, "{id}", id)
	}
	return t
}

func (d *decoder) tls(top *fields) TLS {
	if top.value["tls"] == nil {
		return TLS{}
	}
	f := d.mapping(top.value["tls"], "tls", []string{"dir", "ca", "cert", "key", "http_cert", "http_key", "peers", "http"}, nil)
	path := func(key, fallback string) string {
		if !f.has(key) {
			return fallback
		}
		return d.absolute(f.file(key))
	}
	defaults := TLSInDir(path("dir", ""))
	t := TLS{
		Peers:    f.tlsMode("peers", "require", "accept"),
		HTTP:     f.tlsMode("http", "require", "on", "accept", "off"),
		CA:       path("ca", defaults.CA),
		Cert:     path("cert", defaults.Cert),
		Key:      path("key", defaults.Key),
		HTTPCert: path("http_cert", ""),
		HTTPKey:  path("http_key", ""),
	}
	switch {
	case t.HTTP == TLSOff && len(f.value) == 1:
		return TLS{ProxyOnly: true}
	case !f.has("dir") && (!f.has("ca") || !f.has("cert") || !f.has("key")):
		top.fail("tls", "behind a proxy that ends TLS, {http: off} alone needs no certificates", "expected dir, or all of ca, cert and key")
	case f.has("http_cert") != f.has("http_key"):
		top.fail("tls", "", "http_cert and http_key must be given together")
	case t.HTTPCert != "" && t.HTTP == TLSOff:
		f.fail("http_cert", "", "not used with http: off")
	}
	return t
}

func (f *fields) tlsMode(key string, allowed ...string) TLSMode {
	// Tools that follow YAML 1.1 rewrite on and off as booleans.
	if n := f.value[key]; key == "http" && n != nil && n.Tag == "!!bool" {
		if f.boolean(key) {
			return TLSRequire
		}
		return TLSOff
	}
	switch f.enum(key, "require", allowed) {
	case "off":
		return TLSOff
	case "accept":
		return TLSAccept
	}
	return TLSRequire
}
