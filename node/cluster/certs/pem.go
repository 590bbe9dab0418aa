// Package certs issues, loads and verifies the TLS certificates of a cluster.
//
// The node and the dynamo command both import it, so it cannot be internal to either. It is not a
// supported API.
package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
)

// maxFileBytes is several times the size of an operating system's CA bundle.
const maxFileBytes = 2 << 20

// readFile reads a PEM file and strips its byte order mark.
func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if len(data) > maxFileBytes {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, maxFileBytes)
	}
	// Remove all byte order marks: a bundle of concatenated files may contain several.
	return bytes.ReplaceAll(data, []byte("\ufeff"), nil), err
}

// parseCertificates returns all certificates in data. Unlike crypto/tls, it rejects an incomplete
// block, so that a half-written bundle is not mistaken for a shorter one.
func parseCertificates(data []byte) ([]*x509.Certificate, error) {
	var list []*x509.Certificate
	blocks := 0
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		blocks++
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		list = append(list, cert)
	}
	switch {
	case blocks != bytes.Count(data, []byte("-----BEGIN")):
		return nil, errors.New("incomplete or malformed PEM block")
	case len(list) == 0:
		return nil, errors.New("no certificate in PEM format")
	}
	return list, nil
}

func readCertificates(path string) ([]*x509.Certificate, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	list, err := parseCertificates(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return list, nil
}

// parseKeyPair combines a chain, leaf first, with the leaf's private key.
func parseKeyPair(chain []*x509.Certificate, keyPEM []byte) (tls.Certificate, error) {
	if bytes.Contains(keyPEM, []byte("BEGIN ENCRYPTED")) || bytes.Contains(keyPEM, []byte("4,ENCRYPTED")) {
		return tls.Certificate{}, errors.New(`the private key has a passphrase; remove it with "openssl pkey"`)
	}
	return tls.X509KeyPair(encodeCertificates(chain...), keyPEM)
}

func encodeCertificates(list ...*x509.Certificate) []byte {
	var data []byte
	for _, cert := range list {
		data = append(data, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return data
}

func newPool(list []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range list {
		pool.AddCert(cert)
	}
	return pool
}

// ClientConfig returns a configuration that trusts only the CAs in the file at caPath.
func ClientConfig(caPath string) (*tls.Config, error) {
	roots, err := readCertificates(caPath)
	if err != nil {
		return nil, err
	}
	return &tls.Config{RootCAs: newPool(roots)}, nil
}

// PinnedConfig returns a client configuration that accepts only the first certificate in the file
// at certPath, regardless of its issuer and names.
func PinnedConfig(certPath string) (*tls.Config, error) {
	chain, err := readCertificates(certPath)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		InsecureSkipVerify: true, // replaced by VerifyConnection
		VerifyConnection: func(state tls.ConnectionState) error {
			if !state.PeerCertificates[0].Equal(chain[0]) {
				return fmt.Errorf("the server's certificate is not the one in %s", certPath)
			}
			return nil
		},
	}, nil
}
