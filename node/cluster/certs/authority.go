package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"dynamo/internal/fileowner"
)

const (
	caLifetime = 10 * 365 * 24 * time.Hour
	// backdate makes a new certificate valid on machines whose clocks are behind.
	backdate = 24 * time.Hour
)

// Authority is a CA that issues node certificates.
type Authority struct {
	Cert *x509.Certificate
	// Created is true if OpenAuthority created the CA.
	Created bool
	key     crypto.PrivateKey
}

// OpenAuthority loads a CA, or creates one if neither file exists. The file at certPath may be a
// bundle; the CA is the certificate that matches the key.
func OpenAuthority(certPath, keyPath, cluster string, now time.Time) (*Authority, error) {
	bundle, certErr := readCertificates(certPath)
	keyPEM, keyErr := readFile(keyPath)
	if errors.Is(certErr, fs.ErrNotExist) && errors.Is(keyErr, fs.ErrNotExist) {
		return createAuthority(certPath, keyPath, cluster, now)
	}
	err := errors.Join(certErr, keyErr)
	if err != nil {
		return nil, fmt.Errorf("cannot use the existing CA: %w", err)
	}
	for i, cert := range bundle {
		pair, pairErr := parseKeyPair(bundle[i:i+1], keyPEM)
		switch {
		case pairErr != nil:
			if err == nil {
				err = pairErr
			}
		case !cert.IsCA:
			err = errors.New("the certificate is not a CA")
		default:
			if err = checkValidity(cert, now); err == nil {
				return &Authority{Cert: cert, key: pair.PrivateKey}, nil
			}
		}
	}
	return nil, fmt.Errorf("cannot use the CA in %s and %s: %w", certPath, keyPath, err)
}

func createAuthority(certPath, keyPath, cluster string, now time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	public, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		// The suffix distinguishes a CA from its replacement in bundles and messages.
		Subject:               pkix.Name{Organization: []string{cluster}, CommonName: fmt.Sprintf("dynamo CA %x", public[len(public)-4:])},
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.Add(caLifetime),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	a := &Authority{Cert: template, Created: true, key: key}
	if a.Cert, err = a.signAndWrite(template, key, certPath, keyPath); err != nil {
		return nil, err
	}
	return a, nil
}

// Request describes a node certificate.
type Request struct {
	Node string
	// Hosts are the DNS names and IP addresses at which the node is reached.
	Hosts []string
	// Lifetime is shortened if the CA expires sooner.
	Lifetime time.Duration
	// Cert and Key are the paths to write.
	Cert, Key string
}

// Issue creates a private key and a certificate, and replaces each of their files atomically. The
// files keep their owner and permissions.
func (a *Authority) Issue(r Request, now time.Time) (*x509.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{Organization: a.Cert.Subject.Organization, CommonName: r.Node},
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.Add(min(r.Lifetime, a.Cert.NotAfter.Sub(now))),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	seen := map[string]bool{}
	for _, host := range append([]string{r.Node}, r.Hosts...) {
		switch ip, err := netip.ParseAddr(host); {
		case seen[host] || ip.IsUnspecified():
		case err == nil:
			template.IPAddresses = append(template.IPAddresses, ip.AsSlice())
		default:
			template.DNSNames = append(template.DNSNames, strings.TrimSuffix(host, "."))
		}
		seen[host] = true
	}
	return a.signAndWrite(template, key, r.Cert, r.Key)
}

func (a *Authority) signAndWrite(template *x509.Certificate, key crypto.Signer, certPath, keyPath string) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, a.Cert, key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	// Write both files before replacing either, so that a failure leaves a matching pair.
	newKey, err := writeReplacement(keyPath, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600)
	if err != nil {
		return nil, err
	}
	defer os.Remove(newKey)
	newCert, err := writeReplacement(certPath, encodeCertificates(cert), 0o644)
	if err != nil {
		return nil, err
	}
	defer os.Remove(newCert)
	if err := os.Rename(newKey, keyPath); err != nil {
		return nil, err
	}
	return cert, os.Rename(newCert, certPath)
}

// writeReplacement writes a temporary file beside path, and returns its name. It has the owner and the
// permissions of the file at path, or else mode.
func writeReplacement(path string, data []byte, mode fs.FileMode) (string, error) {
	f, err := os.CreateTemp(filepath.Dir(path), ".tmp-")
	if err != nil {
		return "", err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Chmod(mode), fileowner.Inherit(f, path), f.Sync(), f.Close()); err != nil {
		return "", errors.Join(fmt.Errorf("write %s: %w", path, err), os.Remove(f.Name()))
	}
	return f.Name(), nil
}

// CanonicalHost returns the spelling of a DNS name or an IP address that ReadHosts uses.
func CanonicalHost(host string) string {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().WithZone("").String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// ReadHosts returns the DNS names and IP addresses of the first certificate in a file.
func ReadHosts(path string) (hosts []string, _ error) {
	chain, err := readCertificates(path)
	if err != nil {
		return nil, err
	}
	for _, name := range chain[0].DNSNames {
		hosts = append(hosts, CanonicalHost(name))
	}
	for _, ip := range chain[0].IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts, nil
}
