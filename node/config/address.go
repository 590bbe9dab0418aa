package config

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// checkAddress validates a host:port that a node listens on and other nodes dial.
func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		if a, ok := errors.AsType[*net.AddrError](err); ok {
			return errors.New(a.Err) // without the address, which may come from a variable
		}
		return err
	}
	if p, err := strconv.ParseUint(port, 10, 16); err != nil || p == 0 || port[0] == '0' {
		return errors.New("the port must be a number from 1 to 65535")
	}
	if host == "" {
		return errors.New("the host is missing")
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return nil
	}
	if !isHostName(host) {
		return errors.New("the host is neither an IP address nor a host name")
	}
	return nil
}

// isHostName reports whether host is a DNS name (RFC 1123, plus the underscores that container
// networks use). It rejects a numeric last label, which indicates a malformed IP address.
func isHostName(host string) bool {
	if len(host) > 253 {
		return false
	}
	labels := strings.Split(strings.TrimSuffix(host, "."), ".")
	for _, l := range labels {
		if l == "" || len(l) > 63 || l[0] == '-' || l[len(l)-1] == '-' {
			return false
		}
		for i := range len(l) {
			if c := l[i]; !isAlphanumeric(c) && c != '-' && c != '_' {
				return false
			}
		}
	}
	_, err := strconv.ParseUint(labels[len(labels)-1], 10, 64)
	return err != nil
}

func isAlphanumeric(c byte) bool {
	return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
}

// CanonicalAddress normalizes an address, so that validation detects duplicates such as
// "localhost:1" and "127.0.0.1:1" before a listener fails.
func CanonicalAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if host == "localhost" {
		host = "127.0.0.1"
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	}
	return net.JoinHostPort(host, port)
}

// IsLoopback reports whether only this machine can reach the address.
func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(CanonicalAddress(address))
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}
