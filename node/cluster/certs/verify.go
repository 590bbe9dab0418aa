package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

func checkValidity(cert *x509.Certificate, now time.Time) error {
	switch {
	case now.After(cert.NotAfter):
		return fmt.Errorf("certificate expired at %s", cert.NotAfter.Format(time.RFC3339))
	case now.Before(cert.NotBefore):
		return fmt.Errorf("certificate is not valid before %s; check the clock", cert.NotBefore.Format(time.RFC3339))
	}
	return nil
}

// verifyNodeChain checks that a non-empty chain leads to one of roots and allows both client and
// server authentication. It returns the time at which the last path to a root expires.
func verifyNodeChain(chain []*x509.Certificate, roots *x509.CertPool, now time.Time) (expiry time.Time, err error) {
	leaf := chain[0]
	if err := checkValidity(leaf, now); err != nil {
		return expiry, err
	}
	options := x509.VerifyOptions{Roots: roots, Intermediates: newPool(chain[1:]), CurrentTime: now}
	var paths [][]*x509.Certificate
	// Verify accepts any one of the listed usages, so each needs its own call.
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		options.KeyUsages = []x509.ExtKeyUsage{usage}
		if paths, err = leaf.Verify(options); err != nil {
			return expiry, explainVerifyError(err, leaf, now)
		}
	}
	for _, path := range paths {
		first := slices.MinFunc(path, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(expiry) {
			expiry = first.NotAfter
		}
	}
	return expiry, nil
}

func explainVerifyError(err error, leaf *x509.Certificate, now time.Time) error {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("issuer %q is not a trusted CA, or an intermediate certificate is missing: %w", leaf.Issuer, err)
	}
	switch invalid, ok := errors.AsType[x509.CertificateInvalidError](err); {
	case ok && invalid.Reason == x509.IncompatibleUsage:
		return errors.New("a node certificate needs the extended key usages serverAuth and clientAuth")
	case ok && invalid.Reason == x509.Expired:
		return fmt.Errorf("CA %q: %w", invalid.Cert.Subject, checkValidity(invalid.Cert, now))
	}
	return err
}

// CheckName checks that cert names a node: by its ID, as common name or DNS name, or by the host of
// its peer address. Loopback hosts do not count, because every node has them.
func CheckName(cert *x509.Certificate, node, address string) error {
	if cert.Subject.CommonName == node || slices.Contains(cert.DNSNames, node) {
		return nil
	}
	host, _, err := net.SplitHostPort(address)
	if err == nil && !isLocal(host) && cert.VerifyHostname(host) == nil {
		return nil
	}
	return fmt.Errorf("certificate does not name node %s: it is for %s", node, names(cert))
}

func isLocal(host string) bool {
	ip := net.ParseIP(host)
	return ip.IsLoopback() || ip.IsUnspecified() || strings.EqualFold(strings.TrimSuffix(host, "."), "localhost")
}

// names lists the names of a certificate for a message.
func names(cert *x509.Certificate) string {
	list := slices.Clone(cert.DNSNames)
	if name := cert.Subject.CommonName; name != "" && !slices.Contains(list, name) {
		list = append(list, name)
	}
	for _, ip := range cert.IPAddresses {
		list = append(list, ip.String())
	}
	return strings.Join(list, ", ")
}
