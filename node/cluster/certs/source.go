package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Options configure a Source.
type Options struct {
	// Cert and Key are the paths of a certificate chain, leaf first, and of its private key.
	Cert, Key string
	// CA is the path of the trusted CAs. If it is set, the certificate must be one that peers would
	// accept from Node at Address. It is empty for a certificate that serves only HTTPS.
	CA            string
	Node, Address string
	Now           func() time.Time
}

// Source holds the most recent valid contents of a set of certificate files. It is safe for
// concurrent use.
type Source struct {
	opts     Options
	reloadMu sync.Mutex
	current  atomic.Pointer[credentials]
}

// credentials are immutable.
type credentials struct {
	files   [][]byte // certificate, key and optional CA file
	pair    tls.Certificate
	roots   *x509.CertPool
	expiry  time.Time
	version uint64
}

// Load reads and validates the files.
func Load(o Options) (*Source, error) {
	s := &Source{opts: o}
	if _, err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Reload reads the files again. After an error the previous contents stay in use. It compares
// contents, because modification times are unreliable when files are copied or swapped by symlink.
func (s *Source) Reload() (changed bool, err error) {
	s.reloadMu.Lock()
	defer s.reloadMu.Unlock()
	paths := []string{s.opts.Cert, s.opts.Key}
	if s.opts.CA != "" {
		paths = append(paths, s.opts.CA)
	}
	files := make([][]byte, len(paths))
	for i, path := range paths {
		if files[i], err = readFile(path); err != nil {
			return false, err
		}
	}
	if c := s.current.Load(); c != nil && slices.EqualFunc(c.files, files, bytes.Equal) {
		return false, nil
	}
	c, err := s.parse(files)
	if err != nil {
		return false, err
	}
	if old := s.current.Load(); old != nil {
		c.version = old.version + 1
	}
	s.current.Store(c)
	return true, nil
}

func (s *Source) parse(files [][]byte) (*credentials, error) {
	o, now := s.opts, s.opts.Now()
	chain, err := parseCertificates(files[0])
	if err == nil {
		err = checkValidity(chain[0], now)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.Cert, err)
	}
	c := &credentials{files: files, expiry: chain[0].NotAfter}
	if c.pair, err = parseKeyPair(chain, files[1]); err != nil {
		return nil, fmt.Errorf("%s and %s: %w", o.Cert, o.Key, err)
	}
	if o.CA == "" {
		return c, nil
	}
	roots, err := parseCertificates(files[2])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.CA, err)
	}
	c.roots = newPool(roots)
	if c.expiry, err = verifyNodeChain(chain, c.roots, now); err == nil {
		err = CheckName(chain[0], o.Node, o.Address)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.Cert, err)
	}
	return c, nil
}

// Expiry returns when the certificate in use expires, or a CA that it depends on if that is sooner.
func (s *Source) Expiry() time.Time { return s.current.Load().expiry }

// Version grows whenever changed files are put into use.
func (s *Source) Version() uint64 { return s.current.Load().version }

// VerifyPeer checks a peer's certificate chain against the current CAs.
func (s *Source) VerifyPeer(chain []*x509.Certificate) error {
	_, err := verifyNodeChain(chain, s.current.Load().roots, s.opts.Now())
	return err
}

// HTTPConfig returns a server configuration that follows reloads.
func (s *Source) HTTPConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"http/1.1", "http/1.0"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &s.current.Load().pair, nil
		},
	}
}

// PeerConfig returns the configuration for either end of one connection between nodes. It verifies
// the peer's chain. The caller must call CheckName once it knows which node the peer claims to be.
func (s *Source) PeerConfig() *tls.Config {
	c := s.current.Load()
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		Certificates:                []tls.Certificate{c.pair},
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
		// The built-in verification needs a host name, which a node ID is not. VerifyConnection
		// replaces it on both ends.
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if _, err := verifyNodeChain(state.PeerCertificates, c.roots, s.opts.Now()); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
			}
			return nil
		},
	}
}

// ExplainAlert returns the likely cause if err is a TLS alert from the other side, and "" otherwise.
// An alert itself often says no more than "bad certificate".
func (s *Source) ExplainAlert(err error) string {
	op, ok := errors.AsType[*net.OpError](err)
	// OpenSSL sends its alert unencrypted when it rejects a TLS 1.3 server's certificate, and
	// crypto/tls reports that as a bad record.
	if !ok || (op.Op != "remote error" && op.Error() != "local error: tls: bad record MAC") {
		return ""
	}
	leaf := s.current.Load().pair.Leaf
	if err := checkValidity(leaf, s.opts.Now()); err != nil {
		return fmt.Sprintf("%v: this node's %v", op.Err, err)
	}
	return fmt.Sprintf("%v: this node's certificate is for %s; check that the other side expects one of these names and trusts the CA %q",
		op.Err, names(leaf), leaf.Issuer)
}
